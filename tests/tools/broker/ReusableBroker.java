import java.io.BufferedReader;
import java.io.FileOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import kafka.server.KafkaBroker;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import scala.Option;

/**
 * Runs unmodified brokers one after another, so that only the first one pays for loading and compiling Kafka's classes.
 * Each line of the input is answered by "done". The process ends with its input, and after any failure.
 *
 * <pre>
 * start PATH   begins to start a broker with PATH.properties, whose output goes to PATH.log
 * stop         shuts it down, as SIGTERM does
 * discard      shuts it down without waiting for the controller, which may be gone
 * </pre>
 */
public final class ReusableBroker {
    /** After this time, a new process is cheaper than waiting for this one. */
    private static final int DISCARD_SECONDS = 10;

    private KafkaRaftServer server;
    private Thread starting;

    private ReusableBroker() {
    }

    public static void main(String[] arguments) {
        PrintStream answers = System.out;
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        ReusableBroker broker = new ReusableBroker();
        orHalt(() -> {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                broker.run(line.split(" ", 2));
                answers.println("done");
            }
        }).run();
        Runtime.getRuntime().halt(0);
    }

    private void run(String[] words) throws Exception {
        switch (words[0]) {
            case "start" -> start(words[1]);
            case "stop" -> stop();
            case "discard" -> CompletableFuture.runAsync(orHalt(this::discard)).get(DISCARD_SECONDS, TimeUnit.SECONDS);
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    private void start(String path) throws Exception {
        PrintStream log = new PrintStream(new FileOutputStream(path + ".log", true), true, StandardCharsets.UTF_8);
        System.setOut(log);
        System.setErr(log);
        // The start waits for a quorum, whose other members are started afterwards.
        starting = new Thread(orHalt(() -> {
            server = new KafkaRaftServer(KafkaConfig.fromProps(Utils.loadProps(path + ".properties"), false), Time.SYSTEM);
            server.startup();
        }));
        starting.start();
    }

    private void stop() throws InterruptedException {
        starting.join();
        server.shutdown();
        server.awaitShutdown();
        server = null;
        // Meters that a broker leaves behind would go on ticking.
        KafkaYammerMetrics.defaultRegistry().allMetrics().keySet().forEach(KafkaYammerMetrics.defaultRegistry()::removeMetric);
        System.err.close();
    }

    private void discard() throws Exception {
        starting.join();
        Field broker = KafkaRaftServer.class.getDeclaredField("broker");
        broker.setAccessible(true);
        ((KafkaBroker) ((Option<?>) broker.get(server)).get()).shutdown(Duration.ZERO);
        stop();
    }

    private interface Step {
        void run() throws Exception;
    }

    private static Runnable orHalt(Step step) {
        return () -> {
            try {
                step.run();
            } catch (Throwable error) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        };
    }
}
