import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.Scanner;
import java.util.StringJoiner;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.internals.ByteUtils;

/**
 * The clients of the benchmark `gateway`, in one process, so that their code stays compiled. Answers each line
 * `produce|consume|latency BOOTSTRAP TOPIC MILLISECONDS` with two numbers: megabytes of values and seconds, or the
 * median and the 99th percentile in milliseconds. `sample FILE TOPIC 0` writes one value of the topic to the file.
 */
public final class Measure {
    private static final int VALUE_BYTES = 1_024;
    /** The time between two records whose latency is measured. */
    private static final long INTERVAL_NANOS = 1_000_000;
    private static final byte[][] ORDERS = IntStream.range(0, 1_000).mapToObj(Measure::order).toArray(byte[][]::new);
    private static final byte[][] AVRO = IntStream.range(0, 1_000).mapToObj(Measure::avro).toArray(byte[][]::new);

    public static void main(String[] arguments) throws Exception {
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            String work = input.next(), bootstrap = input.next(), topic = input.next();
            long nanos = input.nextLong() * 1_000_000;
            System.gc();
            System.out.println(switch (work) {
                case "produce" -> produce(bootstrap, topic, nanos);
                case "consume" -> consume(bootstrap, topic, nanos);
                case "latency" -> latency(bootstrap, topic, nanos);
                case "sample" -> Files.write(Path.of(bootstrap), record(topic, 0).value());
                default -> throw new IllegalArgumentException(work);
            });
        }
    }

    private static byte[] order(int id) {
        var random = new Random(id);
        var items = new StringJoiner(",");
        for (int item = 0; item < 10; item++) {
            items.add("{\"article\":\"%016x\",\"count\":%d}".formatted(random.nextLong(), 1 + random.nextInt(9)));
        }
        String head = "{\"id\":\"%d\",\"items\":[%s],\"note\":\"".formatted(id, items);
        return (head + "n".repeat(VALUE_BYTES - head.length() - 2) + "\"}").getBytes(StandardCharsets.UTF_8);
    }

    /** Returns the same order in Avro. The system property `schema` has its id. */
    private static byte[] avro(int id) {
        var random = new Random(id);
        var value = ByteBuffer.allocate(VALUE_BYTES).put((byte) 0).putInt(Integer.getInteger("schema"));
        writeText(Integer.toString(id), value);
        ByteUtils.writeVarint(10, value);
        for (int item = 0; item < 10; item++) {
            writeText("%016x".formatted(random.nextLong()), value);
            ByteUtils.writeVarint(1 + random.nextInt(9), value);
        }
        ByteUtils.writeVarint(0, value);
        writeText("n".repeat(value.remaining() - 2), value);
        return value.array();
    }

    private static void writeText(String text, ByteBuffer value) {
        ByteUtils.writeVarint(text.length(), value);
        value.put(text.getBytes(StandardCharsets.UTF_8));
    }

    /** Adds TLS for the route with that name. The system property `authority` names the certificate. */
    private static Map<String, Object> secured(String topic, Map<String, Object> settings) {
        var all = new HashMap<>(settings);
        if (topic.equals("tls")) {
            all.putAll(Map.of("security.protocol", "SSL", "ssl.truststore.type", "PEM", "ssl.truststore.location", System.getProperty("authority")));
        }
        return all;
    }

    /** Returns a producer that has its connection and its id. */
    private static KafkaProducer<byte[], byte[]> producer(String topic, Map<String, Object> settings) throws Exception {
        var producer = new KafkaProducer<>(secured(topic, settings), new ByteArraySerializer(), new ByteArraySerializer());
        producer.send(record(topic, 0)).get();
        return producer;
    }

    private static ProducerRecord<byte[], byte[]> record(String topic, int number) {
        return new ProducerRecord<>(topic, (topic.startsWith("avro") ? AVRO : ORDERS)[number % ORDERS.length]);
    }

    private static void check(Exception error) {
        if (error != null) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    private static String volume(long records, long began) {
        return records * VALUE_BYTES / 1e6 + " " + (System.nanoTime() - began) / 1e9;
    }

    private static String produce(String bootstrap, String topic, long nanos) throws Exception {
        try (var producer = producer(topic, Map.of("bootstrap.servers", bootstrap))) {
            long began = System.nanoTime();
            int sent = 0;
            while (System.nanoTime() - began < nanos) {
                producer.send(record(topic, sent++), (written, error) -> check(error));
            }
            producer.flush();
            return volume(sent, began);
        }
    }

    /** Reads the whole topic until the time is over. */
    private static String consume(String bootstrap, String topic, long nanos) {
        // A fetch that waits at the end of the topic would delay the next pass.
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "fetch.max.wait.ms", 1);
        try (var consumer = new KafkaConsumer<>(secured(topic, settings), new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = consumer.partitionsFor(topic).stream().map(one -> new TopicPartition(topic, one.partition())).toList();
            consumer.assign(partitions);
            long stored = consumer.endOffsets(partitions).values().stream().mapToLong(Long::longValue).sum();
            long began = System.nanoTime(), read = 0;
            while (System.nanoTime() - began < nanos) {
                partitions.forEach(partition -> consumer.seek(partition, 0));
                for (long end = read + stored; read < end; ) {
                    int count = consumer.poll(Duration.ofSeconds(60)).count();
                    if (count == 0) {
                        throw new IllegalStateException("no records from " + bootstrap);
                    }
                    read += count;
                }
            }
            return volume(read, began);
        }
    }

    /** Measures from the time at which each record was due, so that a stall counts for all records that it delays. */
    private static String latency(String bootstrap, String topic, long nanos) throws Exception {
        var millis = new double[(int) (nanos / INTERVAL_NANOS)];
        try (var producer = producer(topic, Map.of("bootstrap.servers", bootstrap, "linger.ms", 0))) {
            long began = System.nanoTime();
            IntStream.range(0, millis.length).forEach(number -> {
                long due = began + number * INTERVAL_NANOS;
                while (System.nanoTime() < due) {
                    LockSupport.parkNanos(due - System.nanoTime());
                }
                producer.send(record(topic, number), (written, error) -> {
                    check(error);
                    millis[number] = (System.nanoTime() - due) / 1e6;
                });
            });
        }
        // At first, the broker is still busy with the new topic and with deleting the previous one.
        double[] sorted = Arrays.stream(millis).skip(millis.length / 4).sorted().toArray();
        return sorted[sorted.length / 2] + " " + sorted[sorted.length * 99 / 100];
    }
}
