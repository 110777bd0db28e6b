package adapter;

import static java.nio.file.StandardOpenOption.*;

import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.utils.Utils;
import org.junit.platform.engine.*;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.*;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

/** Run OUT: runs the lines `CLASS PATTERN-OF-METHODS` of OUT/list.txt, and adds each result to OUT/results.tsv. */
public class Run implements TestExecutionListener {
    static final ScheduledThreadPoolExecutor TIMER = new ScheduledThreadPoolExecutor(1);
    static final int LIMIT = Integer.parseInt(System.getenv().getOrDefault("LIMIT", "300"));
    /** Not 0, which a tool under test may exit with. */
    static final int FINISHED = 42;

    static final List<Throwable> NOTED = new ArrayList<>();
    static Path out, results;
    /** The test or class that is running. */
    static volatile String current;

    long began;
    Future<?> alarm;

    public static void main(String[] args) throws Exception {
        out = Path.of(args[0]);
        results = out.resolve("results.tsv");
        Runtime.getRuntime().addShutdownHook(new Thread(Node::killAll));
        TIMER.prestartAllCoreThreads();
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        Launcher launcher = LauncherFactory.create();
        for (String line : Files.readAllLines(out.resolve("list.txt"))) {
            String[] words = line.split(" ");
            PostDiscoveryFilter open = test -> FilterResult.includedIf(
                    !(test.getSource().orElse(null) instanceof MethodSource m)
                            || m.getMethodName().matches(words[1]) && !Claims.file(name(m)).exists());
            launcher.execute(
                    LauncherDiscoveryRequestBuilder.request()
                            .selectors(DiscoverySelectors.selectClass(words[0]))
                            .filters(open)
                            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                            .configurationParameter("junit.jupiter.execution.timeout.mode", "disabled")
                            .configurationParameter(
                                    "junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}")
                            .build(),
                    new Run());
            Node.killAll();
            Node.forgetKilled();
            if (words[0].contains(".connect.integration.")) forgetConnectors();
        }
        System.exit(FINISHED);
    }

    /** Connect's tests keep their observers in a static map by name, and a task that a class has left there wins. */
    static void forgetConnectors() throws ReflectiveOperationException {
        Class<?> type = Class.forName("org.apache.kafka.connect.integration.RuntimeHandles");
        var handles = type.getDeclaredField("connectorHandles");
        handles.setAccessible(true);
        ((Map<?, ?>) handles.get(type.getMethod("get").invoke(null))).clear();
    }

    static void report(String verdict, TestIdentifier test, double seconds, String why) {
        try {
            Files.writeString(
                    results, String.format("%s\t%s\t%.1f\t%.1500s%n", verdict, name(test), seconds, why), APPEND);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        if (!reason.equals(Claims.TAKEN)) report("disabled", test, 0, "");
    }

    /** A failed comparison fails the test at its end, so that one wording does not hide the later checks. */
    public static boolean goesOn(Throwable failure) {
        // Scala inlines its `retry`, so each of its lambdas may be awaited. Java's tests catch what they retry.
        boolean awaited = Arrays.stream(failure.getStackTrace())
                .anyMatch(f -> f.getClassName().matches("org.apache.kafka.(streams|connect).*")
                        || f.getMethodName()
                                .matches("(?i)(.anonfun|retry|a?wait|tryUntil|assert(Throws|NotNull|InstanceOf)).*"));
        return !awaited && Thread.currentThread().getName().equals("main") && NOTED.size() < 40 && NOTED.add(failure);
    }

    static String name(Class<?> type, String method) {
        return type.getName().replace("org.apache.kafka.", "") + "." + method;
    }

    static String name(MethodSource m) {
        return name(m.getJavaClass(), m.getMethodName());
    }

    /** What fails before or after all methods of a class has the method `class`. */
    static String name(TestIdentifier test) {
        String last = test.getUniqueIdObject().getLastSegment().getValue();
        TestSource source = test.getSource().orElse(null);
        if (source instanceof MethodSource m) return name(m) + (last.startsWith("#") ? "[" + last.substring(1) + "]" : "");
        return source instanceof ClassSource c ? name(c.getJavaClass(), "class") : last;
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        began = System.nanoTime();
        current = name(test);
        Node.hasRun = Node.NODES.values().stream().anyMatch(Node::alive);
        if (alarm != null) alarm.cancel(false);
        alarm = TIMER.scheduleAtFixedRate(Thread.currentThread()::interrupt, LIMIT, 10, TimeUnit.SECONDS);
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        alarm.cancel(false);
        Thread.interrupted();
        boolean skipped = result.getStatus() == TestExecutionResult.Status.ABORTED && NOTED.isEmpty();
        result.getThrowable().ifPresent(NOTED::add);
        Throwable error = NOTED.isEmpty() ? null : NOTED.get(0), cause = error;
        String traces =
                String.join("\n=====\n", NOTED.stream().map(Utils::stackTrace).toList());
        NOTED.clear();
        if (!test.isTest() && error == null) return;
        while (cause != null && cause.getCause() != null) cause = cause.getCause();
        String why = error == null
                ? ""
                : (cause == error ? error.toString() : cause + " IN " + error)
                        .replaceAll("\\s+", " ")
                        .replaceAll("\\b(org|java)(\\.[a-z0-9]+)+\\.", "");
        if (error != null && !skipped) {
            if (Node.hasLostController && !why.contains("INTERNALS: ")) why = "INTERNALS: BrokerServer.shutdown; " + why;
            keep(out.resolve(name(test).replace('[', '-').replace("]", "")), test.getDisplayName() + "\n" + traces);
            Node.kill(Node.NODES.values().stream().filter(n -> n.owner.equals(current)).toList());
        }
        Node.forgetKilled();
        Node.scram = List.of();
        Node.hasLostController = false;
        Keys.used = 0;
        String verdict = skipped ? "disabled" : error != null ? "FAIL" : Node.hasRun || Node.MILENA.isEmpty() ? "pass" : "no cluster";
        report(verdict, test, (System.nanoTime() - began) / 1e9, why);
    }

    static void keep(Path folder, String traces) {
        try {
            Files.writeString(Files.createDirectories(folder).resolve("failure.txt"), traces);
            for (Node node : Node.NODES.values())
                for (Path file : List.of(node.file("properties"), node.file("log")))
                    if (Files.exists(file))
                        Files.copy(file, folder.resolve(file.getFileName()), StandardCopyOption.REPLACE_EXISTING);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }
}
