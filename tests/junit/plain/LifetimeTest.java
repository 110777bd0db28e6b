import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import milena.junit.Cluster;
import milena.junit.Milena;
import milena.junit.MilenaTest;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;

/** Which tests share a cluster, and what its commands and errors look like. */
@MilenaTest(topics = "t:1")
class LifetimeTest {
    static final List<Cluster> own = new ArrayList<>();
    static Cluster shared;

    @BeforeAll
    static void remember(Cluster kafka) {
        shared = kafka;
    }

    @Nested
    class Inner {
        @Test
        void sharesTheRunningClusterOfTheOuterClass(Cluster kafka) {
            assertSame(shared, kafka);
            assertEquals(1, kafka.leader("t", 0));
        }
    }

    @Nested
    @MilenaTest
    class WithoutParameter {
        static long clusters;

        @BeforeAll
        static void count() {
            clusters = ProcessHandle.current().children().count();
        }

        @Test
        void ownClusterRunsBeforeAll() {
            assertEquals(2, clusters);
        }
    }

    @RepeatedTest(2)
    @MilenaTest(brokers = 2)
    void annotatedMethodGetsItsOwn(Cluster kafka) {
        assertEquals(List.of(1, 2), kafka.nodes().stream().map(Cluster.Node::id).toList());
        assertEquals(kafka.bootstrap(), kafka.nodes().get(0).bootstrap() + "," + kafka.nodes().get(1).bootstrap());
        own.forEach(earlier -> assertFalse(Files.exists(earlier.logs())));
        own.add(kafka);
    }

    @Test
    void refusedCommandLeavesTheClusterUsable(Cluster kafka) {
        String error = assertThrows(IllegalStateException.class, () -> kafka.leader("\"{a}\"", 0)).getMessage();
        assertTrue(error.matches("leader \"\\{a}\" 0: .+"), error);
        kafka.pause(1);
        kafka.resume(1);
        kafka.stop(1);
        kafka.start(1);
        assertEquals(1, kafka.leader("t", 0));
    }

    @Test
    void failedStartSaysWhy() {
        Milena wrong = Milena.brokers(1).settings("num.partitions=many");
        String error = assertThrows(IllegalStateException.class, wrong::start).getMessage();
        assertTrue(error.contains("num.partitions"), error);
    }
}
