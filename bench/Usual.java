import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of usual.py, with Java's defaults. Each line of input is a round, and is answered with a line of JSON:
 *
 * <pre>
 * keyed BOOTSTRAP SECONDS RATE TOPIC...         all topics at once; the figures are of the first
 * transactions BOOTSTRAP SECONDS CLIENTS TOPIC
 * close                                         closes the producers
 * </pre>
 */
public class Usual {
    private static final int RECORD_BYTES = 200;
    private static final long SECOND = 1_000_000_000L;
    private static final Duration PATIENCE = Duration.ofSeconds(60);
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();
    // They stay, so that a round does not pay for their connections.
    private static final Map<String, KafkaProducer<byte[], byte[]>> PRODUCERS = new ConcurrentHashMap<>();

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        try {
            for (String line; (line = input.readLine()) != null; ) {
                System.out.println(round(line.split(" ")));
            }
        } finally {
            THREADS.shutdownNow();
        }
    }

    private static String round(String[] words) throws Exception {
        if (words[0].equals("close")) {
            PRODUCERS.values().forEach(KafkaProducer::close);
            PRODUCERS.clear();
            return "{}";
        }
        int seconds = Integer.parseInt(words[2]), amount = Integer.parseInt(words[3]);
        if (words[0].equals("transactions")) {
            return transactions(words[1], words[4], amount, seconds);
        }
        var loads =
            Arrays.stream(words).skip(4).map(it -> THREADS.submit(() -> keyed(words[1], it, amount, seconds))).toList();
        for (var load : loads) {
            load.get();
        }
        return loads.get(0).get();
    }

    private static KafkaProducer<byte[], byte[]> producer(String bootstrap, String name, boolean isTransactional) {
        return PRODUCERS.computeIfAbsent(name, id -> {
            Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
            settings.put(isTransactional ? "transactional.id" : "client.id", id);
            var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
            if (isTransactional) {
                producer.initTransactions();
            }
            return producer;
        });
    }

    /** Measures from when each record was due until a consumer has it. */
    private static String keyed(String bootstrap, String topic, int rate, int seconds) throws Exception {
        var producer = producer(bootstrap, topic, false);
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var all = producer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
            consumer.assign(all);
            consumer.endOffsets(all, PATIENCE).forEach(consumer::seek);
            double requests = -metric(producer.metrics(), "request-total"), bytes = -metric(producer.metrics(), "byte-total");
            double fetches = -metric(consumer.metrics(), "fetch-total");
            long[] latencies = new long[rate * seconds];
            long began = System.nanoTime(), deadline = began + seconds * SECOND + PATIENCE.toNanos();
            var writer = THREADS.submit(() -> write(producer, topic, began, rate, latencies.length));
            for (int count = 0; count < latencies.length; ) {
                if (System.nanoTime() > deadline) {
                    throw new IllegalStateException(count + " of " + latencies.length + " records arrived");
                }
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    latencies[count++] = System.nanoTime() - ByteBuffer.wrap(record.value()).getLong();
                }
            }
            double took = (double) (System.nanoTime() - began) / SECOND;
            writer.get();
            Arrays.sort(latencies);
            double p50 = latencies[latencies.length / 2] / 1e6, p99 = latencies[latencies.length * 99 / 100] / 1e6;
            requests += metric(producer.metrics(), "request-total");
            bytes += metric(producer.metrics(), "byte-total");
            fetches += metric(consumer.metrics(), "fetch-total");
            double batches = bytes / metric(producer.metrics(), "batch-size-avg");
            return String.format(
                Locale.ROOT,
                "{\"seconds\": %f, \"p50_ms\": %f, \"p99_ms\": %f, \"requests\": %f, \"batches\": %f, \"fetches\": %f}",
                took, p50, p99, requests, batches, fetches);
        }
    }

    /** Of the whole client; 0 before its first use. */
    private static double metric(Map<MetricName, ? extends Metric> metrics, String name) {
        return metrics.values().stream()
            .filter(it -> it.metricName().name().equals(name) && !it.metricName().tags().containsKey("node-id"))
            .mapToDouble(it -> (Double) it.metricValue())
            .sum();
    }

    private static void write(KafkaProducer<byte[], byte[]> producer, String topic, long began, int rate, int count) {
        for (int number = 0; number < count; number++) {
            long due = began + number * SECOND / rate;
            while (System.nanoTime() < due) {
                LockSupport.parkNanos(SECOND / 1000);
            }
            byte[] value = ByteBuffer.allocate(RECORD_BYTES).putLong(due).array();
            producer.send(new ProducerRecord<>(topic, ("k" + number).getBytes(), value));
        }
    }

    /** Each client commits one transaction after the other, of one record to each partition. */
    private static String transactions(String bootstrap, String topic, int clients, int seconds) throws Exception {
        List<Future<Integer>> counts = new ArrayList<>();
        long began = System.nanoTime();
        for (int client = 0; client < clients; client++) {
            var producer = producer(bootstrap, topic + "-" + client, true);
            counts.add(THREADS.submit(() -> {
                int count = 0;
                do {
                    producer.beginTransaction();
                    for (var it : producer.partitionsFor(topic)) {
                        producer.send(new ProducerRecord<>(topic, it.partition(), null, new byte[RECORD_BYTES]));
                    }
                    // Otherwise a starved client can send EndTxn before the records.
                    producer.flush();
                    producer.commitTransaction();
                    count++;
                } while (System.nanoTime() < began + seconds * SECOND);
                return count;
            }));
        }
        int sum = 0;
        for (var count : counts) {
            sum += count.get();
        }
        double took = (double) (System.nanoTime() - began) / SECOND;
        return String.format(Locale.ROOT, "{\"seconds\": %f, \"transactions\": %d}", took, sum);
    }
}
