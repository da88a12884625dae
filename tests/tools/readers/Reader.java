import com.fasterxml.jackson.databind.ObjectMapper;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndTimestamp;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The reader with Kafka's own consumer; see README.md. It is the reference for the others, so any error ends it. */
public final class Reader {
    private record Query(String topic, int partition, long last, List<Long> times) { }

    private record View(long start, long end, List<Long> found, List<List<Object>> records) { }

    private Reader() {
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", arguments[0], "isolation.level", arguments[1],
                "auto.offset.reset", "none", "fetch.max.wait.ms", 1, "enable.metrics.push", false);
        ObjectMapper json = new ObjectMapper();
        List<View> views = new ArrayList<>();
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            Query[] queries = json.readValue(System.in, Query[].class);
            // One assignment for all partitions saves a request for metadata, and its backoff, for each topic.
            consumer.assign(Arrays.stream(queries).map(query -> new TopicPartition(query.topic(), query.partition())).toList());
            consumer.seekToBeginning(consumer.assignment());
            for (Query query : queries) {
                views.add(view(consumer, query, Instant.now().plusSeconds(Long.parseLong(arguments[2]))));
            }
        }
        System.out.println(json.writeValueAsString(views));
    }

    private static View view(KafkaConsumer<byte[], byte[]> consumer, Query query, Instant deadline) throws Exception {
        TopicPartition partition = new TopicPartition(query.topic(), query.partition());
        List<TopicPartition> only = List.of(partition);
        consumer.pause(consumer.assignment());
        consumer.resume(only);
        View view = new View(consumer.position(partition), consumer.endOffsets(only).get(partition), new ArrayList<>(), new ArrayList<>());
        for (long time : query.times()) {
            OffsetAndTimestamp found = consumer.offsetsForTimes(Map.of(partition, time)).get(partition);
            view.found().add(found == null ? -1 : found.offset());
        }
        while (consumer.position(partition) < view.end()) {
            if (Instant.now().isAfter(deadline)) {
                throw new IllegalStateException(partition + " stalls at " + consumer.position(partition));
            }
            for (ConsumerRecord<byte[], byte[]> one : consumer.poll(Duration.ofMillis(20))) {
                view.records().add(Arrays.asList(one.offset(), one.timestamp(), digest(one.key()), digest(one.value()),
                        Math.max(one.serializedValueSize(), 0), Arrays.toString(one.headers().toArray())));
            }
        }
        return view;
    }

    private static String digest(byte[] bytes) throws NoSuchAlgorithmException {
        return bytes == null ? null : HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(bytes));
    }
}
