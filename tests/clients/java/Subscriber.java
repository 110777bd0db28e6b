// The command `subscribe` (see ../README.md).

import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;

class Subscriber implements ConsumerRebalanceListener {
    private final Runnable commit;

    Subscriber(Runnable commit) { this.commit = commit; }

    static void run(String[] a) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", a[0], "group.id", a[2],
            "auto.offset.reset", "earliest", "auto.commit.interval.ms", 500));
        if (a[3].equals("consumer")) {
            settings.put("group.protocol", "consumer");
        } else {
            String assignor = a[3].equals("eager") ? "RangeAssignor" : "CooperativeStickyAssignor";
            settings.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
            settings.put("heartbeat.interval.ms", 300);
        }
        if (a.length > 4) settings.put("group.instance.id", a[4]);
        Thread input = new Thread(Subscriber::awaitEndOfInput);
        input.setDaemon(true);
        input.start();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            // The cooperative consumer commits by itself only before it joins, and reads on until the revocation.
            var listener = new Subscriber(a[3].equals("cooperative") ? consumer::commitSync : () -> {});
            if (a[1].startsWith("^")) consumer.subscribe(new SubscriptionPattern(a[1]), listener);
            else consumer.subscribe(List.of(a[1]), listener);
            while (input.isAlive()) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.printf("{\"topic\": \"%s\", \"partition\": %d, \"offset\": %d}%n", record.topic(), record.partition(), record.offset());
                }
            }
        }
    }

    static void awaitEndOfInput() {
        try {
            System.in.readAllBytes();
        } catch (IOException closed) {
            // That is an end too.
        }
    }

    static void tell(String change, Collection<TopicPartition> partitions) {
        long at = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
        for (var it : partitions) {
            System.out.printf("{\"change\": \"%s\", \"topic\": \"%s\", \"partition\": %d, \"at\": %d}%n", change, it.topic(), it.partition(), at);
        }
    }

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) { tell("assigned", partitions); }

    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        try {
            commit.run();
        } catch (CommitFailedException | RebalanceInProgressException refused) {
            // A failure shows as records that are read twice.
            System.err.println(refused);
        }
        tell("revoked", partitions);
    }

    public void onPartitionsLost(Collection<TopicPartition> partitions) { tell("lost", partitions); }
}
