import java.time.Duration;
import java.time.LocalTime;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** Does what load.py does with Java's clients, and also lists groups and transactions. */
public class Load {
    static final int WARM_UP = 40;
    static final List<Long> sent = new Vector<>();
    static final Map<Integer, Long> offsets = new HashMap<>();
    static final Map<String, Long> longest = new ConcurrentSkipListMap<>();
    static final Set<String> errors = new ConcurrentSkipListSet<>();
    static final Set<String> listingErrors = new ConcurrentSkipListSet<>();
    static volatile boolean started, stopped;
    static KafkaProducer<String, String> producer;
    static KafkaConsumer<String, String> consumer;

    public static void main(String[] args) throws Exception {
        String topic = args[0];
        Map<String, Object> config = new HashMap<>(Map.of("group.id", topic, "auto.offset.reset", "earliest"));
        Arrays.stream(args).skip(1).map(it -> it.split("=", 2)).forEach(it -> config.put(it[0], it[1]));
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        Admin admin = Admin.create(config);
        var tasks = new ArrayList<>(List.of(
            repeat(500, () -> list("listGroups", () -> admin.listGroups().all().get())),
            repeat(500, () -> list("listTransactions", () -> admin.listTransactions().all().get()))));
        for (int n = 0; n < WARM_UP; n++) send(topic);
        catchUp();
        started = true;
        System.out.println(offsets.size() == WARM_UP ? "started" : errors);
        tasks.add(repeat(50, () -> send(topic)));
        tasks.add(repeat(0, Load::poll));
        System.in.read();
        stopped = true;
        for (var task : tasks) task.get();
        producer.close();
        catchUp();
        consumer.close();
        String waits = longest.entrySet().stream()
            .map(it -> '"' + it.getKey() + "\": " + it.getValue()).collect(Collectors.joining(", "));
        System.out.printf(
            "{\"sent\": %d, \"read\": %d, \"errors\": \"%s\", \"listing_errors\": \"%s\", \"longest_ms\": {%s}}%n",
            sent.size(), offsets.size(), String.join("; ", errors), String.join("; ", listingErrors), waits);
    }

    static Future<Void> repeat(long pauseMs, Runnable step) {
        var task = new FutureTask<Void>(() -> {
            for (; !stopped; Thread.sleep(pauseMs)) step.run();
            return null;
        });
        var thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
        return task;
    }

    static void send(String topic) {
        long began = System.nanoTime();
        boolean counts = started;
        sent.add(began);
        producer.send(new ProducerRecord<>(topic, "" + (sent.size() - 1), "x"), (done, error) -> {
            if (error != null) errors.add(error.getClass().getSimpleName());
            if (counts) waited("producer", began);
        });
    }

    static void poll() {
        for (var record : consumer.poll(Duration.ofMillis(100))) {
            int number = Integer.parseInt(record.key());
            Long earlier = offsets.putIfAbsent(number, record.offset());
            if (earlier == null && started) waited("consumer", sent.get(number));
            if (earlier != null && earlier != record.offset()) errors.add("a record was written twice");
        }
    }

    static void catchUp() {
        long end = System.nanoTime() + TimeUnit.MINUTES.toNanos(2);
        while (offsets.size() < sent.size() && System.nanoTime() < end) poll();
    }

    static void list(String kind, Callable<?> listing) {
        long began = System.nanoTime();
        boolean counts = started;
        try {
            try {
                listing.call();
            } catch (ExecutionException error) {
                // Java 4.4 fails once when it meets a broker that is new to it. The second call counts into the wait.
                if (!error.getMessage().contains("Unexpected key set")) throw error;
                System.err.println(LocalTime.now() + " " + kind + " is repeated after " + error);
                Thread.sleep(500);
                listing.call();
            }
        } catch (Exception error) {
            System.err.println(LocalTime.now() + " " + kind + " " + error);
            listingErrors.add(kind);
        }
        if (counts) waited(kind, began);
    }

    static void waited(String kind, long began) {
        long wait = (System.nanoTime() - began) / 1_000_000;
        if (wait > Math.max(longest.getOrDefault(kind, 0L), 1000)) {
            System.err.println(LocalTime.now() + " " + kind + " " + wait + " ms");
        }
        longest.merge(kind, wait, Math::max);
    }
}
