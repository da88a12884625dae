import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * A member of a consumer group: BOOTSTRAP GROUP TOPIC COUNT [none]. Prints its partitions after each assignment, and each
 * record that it reads, as JSON. After COUNT records, it commits and leaves the group. With COUNT 0, it reads until it
 * receives a line on its standard input. With `none`, it begins at offset 0 of partition 0, never resets its position, and
 * commits after each poll.
 */
public final class GroupMember {
    private GroupMember() {
    }

    public static void main(String[] arguments) throws Exception {
        int count = Integer.parseInt(arguments[3]);
        boolean exact = arguments.length > 4;
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", arguments[0],
            "group.id", arguments[1],
            "group.protocol", "classic",
            "auto.offset.reset", exact ? "none" : "earliest",
            // Tests of clusters can pause the coordinator for longer than the default limits.
            "session.timeout.ms", exact ? "240000" : "45000",
            "default.api.timeout.ms", exact ? "240000" : "60000",
            // While its only broker restarts, the client would forget the topic, and could rejoin without a commit.
            "metadata.recovery.strategy", exact ? "rebootstrap" : "none",
            "enable.auto.commit", "false",
            "max.poll.records", exact ? "500" : "1");
        ByteArrayDeserializer bytes = new ByteArrayDeserializer();
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
            if (exact) {
                consumer.commitSync(Map.of(new TopicPartition(arguments[2], 0), new OffsetAndMetadata(0)));
            }
            consumer.subscribe(List.of(arguments[2]), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                }

                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    TreeSet<Integer> sorted = new TreeSet<>();
                    partitions.forEach(partition -> sorted.add(partition.partition()));
                    System.out.println("{\"assigned\":" + sorted + "}");
                }
            });
            int read = 0;
            while (count > 0 ? read < count : System.in.available() == 0) {
                int before = read;
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println("{\"partition\":" + record.partition() + ",\"offset\":" + record.offset() + "}");
                    read++;
                }
                if (exact && read > before) {
                    consumer.commitSync();
                }
            }
            consumer.commitSync();
        }
    }
}
