import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Executes a basic action of tests/compat/README.md: BOOTSTRAP TOPIC PARTITION ACTION ARGUMENT. */
public final class Basics {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        TopicPartition place = new TopicPartition(arguments[1], Integer.parseInt(arguments[2]));
        switch (arguments[3]) {
            case "write" -> write(settings, place, arguments[4]);
            case "read" -> read(settings, place, Integer.parseInt(arguments[4]));
            default -> {
                try (Admin admin = Admin.create(settings)) {
                    admin.createTopics(List.of(new NewTopic(place.topic(), 1, (short) 3))).all().get();
                }
                write(settings, place, arguments[4]);
                settings.put("group.id", place.topic());
                read(settings, place, 1);
            }
        }
    }

    private static void write(Map<String, Object> settings, TopicPartition place, String text) throws Exception {
        byte[] value = text.getBytes(StandardCharsets.UTF_8);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            show(producer.send(new ProducerRecord<>(place.topic(), place.partition(), null, value)).get().offset(), value);
        }
    }

    private static void read(Map<String, Object> settings, TopicPartition place, int count) {
        settings.putAll(Map.of("auto.offset.reset", "earliest", "enable.auto.commit", false, "isolation.level", "read_committed"));
        boolean inGroup = settings.containsKey("group.id");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            if (inGroup) {
                consumer.subscribe(List.of(place.topic()));
            } else {
                consumer.assign(List.of(place));
            }
            for (int left = count; left > 0;) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    if (left-- > 0) {
                        show(record.offset(), record.value());
                    }
                }
            }
            if (inGroup) {
                consumer.commitSync();
            }
        }
    }

    private static void show(long offset, byte[] value) {
        System.out.println(offset + " " + (value == null ? "" : Base64.getEncoder().encodeToString(value)));
    }
}
