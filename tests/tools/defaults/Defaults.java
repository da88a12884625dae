import java.io.StringReader;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client; see README.md. */
public final class Defaults {
    private Defaults() {}

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> report(error));
        var properties = new Properties();
        properties.load(new StringReader(System.getenv().getOrDefault("LIVE_PROPERTIES", "")));
        properties.put("bootstrap.servers", arguments[0]);
        properties.put("group.id", arguments[1]);
        properties.put("auto.offset.reset", "earliest");
        new Thread(() -> read(properties, arguments[1])).start();
        int count = 0;
        try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            while (System.in.available() == 0) {
                producer.send(new ProducerRecord<>(arguments[1], String.valueOf(count++)), (result, error) -> report(error));
                Thread.sleep(50);
            }
        }
        System.out.println("wrote " + count);
    }

    private static void read(Properties properties, String topic) {
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                consumer.poll(Duration.ofSeconds(1))
                    .forEach(record -> System.out.println("read " + record.partition() + " " + record.value()));
            }
        }
    }

    private static void report(Throwable error) {
        if (error != null) {
            System.out.println("error " + error.toString().replace('\n', ' '));
        }
    }
}
