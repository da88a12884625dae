import java.io.StringReader;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * Writes each value that both "in" and "other" have to "out": BOOTSTRAP FOLDER.
 *
 * <p>The variable LIVE_PROPERTIES can contain the properties of a login.
 *
 * <p>A line of input stops it, and it then prints "stopped FOLDER".
 */
public final class Join {
    private Join() {}

    public static void main(String[] arguments) throws Exception {
        var settings = new Properties();
        settings.load(new StringReader(System.getenv().getOrDefault("LIVE_PROPERTIES", "")));
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("application.id", "join");
        settings.put("state.dir", arguments[1]);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Each start then reads the changelogs.
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        var builder = new StreamsBuilder();
        var left = builder.<String, String>stream("in").selectKey((key, value) -> value);
        var right = builder.<String, String>stream("other").selectKey((key, value) -> value);
        left.join(right, (one, other) -> one, JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofHours(1))).to("out");
        try (var streams = new KafkaStreams(builder.build(), settings)) {
            streams.start();
            System.in.read();
        }
        System.out.println("stopped " + arguments[1]);
    }
}
