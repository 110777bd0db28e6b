import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;

import java.nio.file.Files;
import java.util.Map;
import milena.junit.Cluster;
import milena.junit.MilenaTest;
import org.junit.jupiter.api.ClassOrderer;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestClassOrder;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.core.env.Environment;
import org.springframework.test.annotation.DirtiesContext;

/** A cluster lives as long as the context that Spring keeps from one test class to the next. */
@TestClassOrder(ClassOrderer.OrderAnnotation.class)
class CacheTest {
    static Cluster first;

    static class Application {}

    @SpringBootTest(classes = Application.class, properties = {
        "spring.kafka.bootstrap-servers=replaced", "spring.kafka.producer.bootstrapServers=replaced",
        "spring.kafka.admin.properties.bootstrap.servers=replaced",
        "spring.kafka.admin.properties.schema.registry.url=replaced",
        "spring.kafka.producer.properties[bootstrap.servers]=replaced",
        "spring.kafka.producer.properties[schema.registry.url]=${UNSET_REGISTRY}",
        "spring.kafka.consumer.properties.schema.registry.url=mock://kept",
        "shop.bootstrap-servers=replaced", "shop.url=kept"})
    @MilenaTest(topics = "t:1")
    abstract static class Base {}

    @Nested
    @Order(1)
    class First extends Base {
        @Test
        void propertiesNameTheBean(Cluster kafka, @Autowired Cluster bean, @Autowired Environment environment) {
            first = kafka;
            assertSame(bean, kafka);
            assertEquals(kafka.bootstrap(), environment.getProperty("spring.kafka.bootstrap-servers"));
            assertEquals(kafka.bootstrap(), environment.getProperty("spring.embedded.kafka.brokers"));
            Binder binder = Binder.get(environment);
            assertEquals(kafka.bootstrap(), binder.bind("spring.kafka.producer.bootstrap-servers", String.class).get());
            assertEquals(kafka.registry(), environment.getProperty("milena.registry"));
            var strings = Bindable.mapOf(String.class, String.class);
            var addresses = Map.of("bootstrap.servers", kafka.bootstrap(), "schema.registry.url", kafka.registry());
            assertEquals(addresses, binder.bind("spring.kafka.admin.properties", strings).get());
            assertEquals(addresses, binder.bind("spring.kafka.producer.properties", strings).get());
            assertEquals(Map.of("schema.registry.url", "mock://kept"),
                    binder.bind("spring.kafka.consumer.properties", strings).get());
            assertEquals(Map.of("bootstrap-servers", kafka.bootstrap(), "url", "kept"),
                    binder.bind("shop", strings).get());
        }
    }

    @Nested
    @Order(2)
    @MilenaTest(topics = "other:1")
    class OtherOptions extends Base {
        @Test
        void getAnotherCluster(Cluster kafka) {
            assertNotSame(first, kafka);
            assertEquals(1, kafka.leader("other", 0));
        }
    }

    @Nested
    @Order(3)
    @DirtiesContext
    class SameOptions extends Base {
        @Test
        void findTheClusterRunning(Cluster kafka) {
            assertSame(first, kafka);
            assertEquals(1, kafka.leader("t", 0));
        }
    }

    @Nested
    @Order(4)
    class AfterDirtiesContext extends Base {
        @Test
        void clusterIsNewAndTheOldOneGone(Cluster kafka) {
            assertFalse(Files.exists(first.logs()));
            assertEquals(1, kafka.leader("t", 0));
        }
    }
}
