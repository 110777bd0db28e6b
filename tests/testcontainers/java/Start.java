import java.io.IOException;
import java.util.function.Function;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/**
 * Start CLASS IMAGE [STANDS_FOR]: starts Testcontainers' Kafka, prints its address, and stops it at the end of input.
 */
@SuppressWarnings("deprecation")
public class Start {
    public static void main(String[] arguments) throws IOException {
        var image = DockerImageName.parse(arguments[1]);
        if (arguments.length > 2) {
            image = image.asCompatibleSubstituteFor(arguments[2]);
        }
        switch (arguments[0]) {
            case "apache" -> run(new KafkaContainer(image), it -> it.getBootstrapServers());
            case "confluent" -> run(new ConfluentKafkaContainer(image), it -> it.getBootstrapServers());
            case "old" -> run(old(image), it -> it.getBootstrapServers());
            case "old-kraft" -> run(old(image).withKraft(), it -> it.getBootstrapServers());
            default -> throw new IllegalArgumentException(arguments[0]);
        }
    }

    private static org.testcontainers.containers.KafkaContainer old(DockerImageName image) {
        return new org.testcontainers.containers.KafkaContainer(image);
    }

    private static <T extends GenericContainer<T>> void run(T kafka, Function<T, String> address) throws IOException {
        try (kafka) {
            kafka.start();
            System.out.println(address.apply(kafka));
            System.in.readAllBytes();
        }
    }
}
