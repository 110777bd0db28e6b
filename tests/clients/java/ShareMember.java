// The command `share` (see ../README.md).

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

class ShareMember {
    record Place(int partition, long offset) {}

    record Delivery(Place place, int count) {}

    /** Accepted, and not yet confirmed by the broker. */
    final Set<Place> accepted = new HashSet<>();
    /** Until when a record is renewed. Each poll returns such a record again. */
    final Map<Delivery, Instant> renewed = new HashMap<>();

    void run(String[] a) throws InterruptedException {
        boolean explicit = a[3].equals("explicit");
        Map<String, Object> settings = Map.of("bootstrap.servers", a[0], "group.id", a[2], "share.acknowledgement.mode", a[3]);
        Thread input = new Thread(Subscriber::awaitEndOfInput);
        input.setDaemon(true);
        input.start();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.setAcknowledgementCommitCallback(this::confirm);
            consumer.subscribe(List.of(a[1]));
            while (input.isAlive()) {
                var records = consumer.poll(Duration.ofMillis(100));
                boolean poisoned = false;
                for (var record : records) poisoned |= record.value().equals("poison");
                for (var record : records) {
                    var delivery = new Delivery(new Place(record.partition(), record.offset()), record.deliveryCount().get());
                    if (!renewed.containsKey(delivery)) tell(delivery.place, "\"delivery\": " + delivery.count);
                    var type = poisoned ? AcknowledgeType.RELEASE : outcome(record, delivery);
                    if (type == AcknowledgeType.ACCEPT) accepted.add(delivery.place);
                    if (explicit) consumer.acknowledge(record, type);
                }
                if (explicit && !records.isEmpty()) consumer.commitSync();
            }
        }
    }

    AcknowledgeType outcome(ConsumerRecord<String, String> record, Delivery delivery) throws InterruptedException {
        String value = record.value();
        if (value.equals("release") || value.equals("release-once") && delivery.count == 1) return AcknowledgeType.RELEASE;
        if (value.equals("reject")) return AcknowledgeType.REJECT;
        if (value.startsWith("renew ")) {
            Instant end = renewed.computeIfAbsent(delivery, it -> Instant.now().plusMillis(Long.parseLong(value.substring(6))));
            Thread.sleep(100);
            if (Instant.now().isBefore(end)) return AcknowledgeType.RENEW;
        }
        return AcknowledgeType.ACCEPT;
    }

    void confirm(Map<TopicIdPartition, Set<Long>> offsets, Exception failure) {
        offsets.forEach((partition, each) -> each.stream().map(offset -> new Place(partition.partition(), offset)).forEach(place -> {
            if (accepted.remove(place) && failure == null) tell(place, "\"accepted\": true");
        }));
    }

    static void tell(Place place, String fact) {
        long at = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
        System.out.println("{\"partition\": " + place.partition + ", \"offset\": " + place.offset + ", " + fact + ", \"at\": " + at + "}");
    }
}
