// One Java consumer of many partitions, of which few get records; for bench/wide.py.
//
// Each line of the standard input is a round: BOOTSTRAP TOPIC RECORDS_A_SECOND SECONDS. The answer is a line of JSON.
// The clients of a topic stay from round to round, and are silent in between. All brokers meet the same warm JVM.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.LongDeserializer;
import org.apache.kafka.common.serialization.LongSerializer;

public class Wide {
    private static final int BUSY_PARTITIONS = 8;
    private static final long SECOND = 1_000_000_000L;
    private static final Duration PATIENCE = Duration.ofSeconds(60);

    private final String topic;
    private final KafkaConsumer<Long, Long> consumer;
    private final KafkaProducer<Long, Long> producer;

    public static void main(String[] arguments) throws Exception {
        Map<String, Wide> byTopic = new HashMap<>();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            Wide wide = byTopic.computeIfAbsent(words[1], topic -> new Wide(words[0], topic));
            System.out.println(wide.round(Integer.parseInt(words[2]), Integer.parseInt(words[3])));
        }
        System.exit(0);
    }

    private Wide(String bootstrap, String topic) {
        this.topic = topic;
        consumer = new KafkaConsumer<>(
            Map.of("bootstrap.servers", bootstrap), new LongDeserializer(), new LongDeserializer());
        producer = new KafkaProducer<>(
            Map.of("bootstrap.servers", bootstrap, "linger.ms", 0), new LongSerializer(), new LongSerializer());
        List<TopicPartition> all =
            consumer.partitionsFor(topic).stream().map(it -> new TopicPartition(topic, it.partition())).toList();
        consumer.assign(all);
        consumer.endOffsets(all, PATIENCE).forEach(consumer::seek);
        producer.partitionsFor(topic);
    }

    private String round(int rate, int seconds) {
        long[] latencies = new long[rate * seconds];
        double sent = metric("outgoing-byte-total"), received = metric("incoming-byte-total");
        double requests = metric("request-total");
        long began = System.nanoTime(), deadline = began + seconds * SECOND + PATIENCE.toNanos();
        var writer = CompletableFuture.runAsync(() -> write(began, rate, latencies.length));
        for (int count = 0; count < latencies.length; ) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException(count + " of " + latencies.length + " records arrived");
            }
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                latencies[count++] = System.nanoTime() - record.value();
            }
        }
        double took = (double) (System.nanoTime() - began) / SECOND;
        writer.join();
        Arrays.sort(latencies);
        return String.format(
            Locale.ROOT,
            "{\"seconds\": %f, \"requests\": %f, \"sent\": %f, \"received\": %f, \"p50_ms\": %f, \"p99_ms\": %f}",
            took,
            metric("request-total") - requests,
            metric("outgoing-byte-total") - sent,
            metric("incoming-byte-total") - received,
            latencies[latencies.length / 2] / 1e6,
            latencies[latencies.length * 99 / 100] / 1e6);
    }

    /** A record's value is the time when it was due, so a stall counts for every record that it holds up. */
    private void write(long began, int rate, int count) {
        for (int number = 0; number < count; number++) {
            long due = began + number * SECOND / rate;
            while (System.nanoTime() < due) {
                LockSupport.parkNanos(due - System.nanoTime());
            }
            producer.send(new ProducerRecord<>(topic, number % BUSY_PARTITIONS, 0L, due));
        }
    }

    private double metric(String name) {
        return consumer.metrics().entrySet().stream()
            .filter(it -> it.getKey().name().equals(name) && it.getKey().group().equals("consumer-metrics"))
            .mapToDouble(it -> (Double) it.getValue().metricValue())
            .sum();
    }
}
