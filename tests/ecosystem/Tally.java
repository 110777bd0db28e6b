// A Kafka Streams application that numbers the records of each key, with its state in memory.
//
//   Tally BOOTSTRAP APPLICATION STATE_DIR INPUT OUTPUT [NAME=VALUE]...
//
// Each record goes to OUTPUT with its key and headers, and with its number as the value. Prints `counted` for each.

import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Repartitioned;
import org.apache.kafka.streams.state.Stores;

public class Tally {
    public static void main(String[] a) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(a[3])
            // The changelog keeps its partitions when INPUT gets more.
            .repartition(Repartitioned.<String, String>as("keys").withNumberOfPartitions(2))
            .groupByKey()
            .count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
            .toStream()
            .mapValues(count -> Long.toString(count))
            .peek((key, count) -> System.out.println("counted"))
            .to(a[4]);

        App.run(builder.build(), App.settings(a));
    }
}
