import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Materialized;

/**
 * Counts the records of the topic "words" by the last character of their keys, exactly once: BOOTSTRAP FOLDER, where the
 * folder is for the state store. Writes every new count to the topic "counts" as a decimal number, and runs until it
 * gets a signal. Its group is "counter", and the names of its own topics begin with "counter-".
 */
public final class Count {
    private Count() {
    }

    public static void main(String[] arguments) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", arguments[0]);
        properties.put("state.dir", arguments[1]);
        properties.put("application.id", "counter");
        properties.put("processing.guarantee", "exactly_once_v2");
        properties.put("default.key.serde", Serdes.StringSerde.class);
        properties.put("default.value.serde", Serdes.StringSerde.class);
        properties.put("statestore.cache.max.bytes", 0);
        properties.put("repartition.purge.interval.ms", 100);
        properties.put("consumer.session.timeout.ms", 6000);
        properties.put("consumer.heartbeat.interval.ms", 500);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("words")
                .groupBy((key, value) -> key.substring(key.length() - 1), Grouped.as("last"))
                .count(Materialized.as("store"))
                .toStream()
                .mapValues(count -> count.toString())
                .to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
