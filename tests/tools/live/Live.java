import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** Runs applications with Kafka's own clients, as README.md describes. */
public final class Live {
    private static final Set<String> STOPPED = ConcurrentHashMap.newKeySet();
    private static String topic;
    private static int partitions;
    private static int intervalMs;

    private final String name;
    private final String role;
    private final String group;
    private final String bootstrap;
    private final String user;
    private int round;

    private Live(String[] words) throws IOException {
        name = words[0];
        role = words[1];
        group = words[2];
        bootstrap = words[3];
        user = System.getenv("LIVE_AUTHORITY") == null ? "limited" : Files.readString(Path.of("user"));
    }

    public static void main(String[] arguments) throws Exception {
        topic = arguments[0];
        partitions = Integer.parseInt(arguments[1]);
        intervalMs = Integer.parseInt(arguments[2]);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            if (words.length == 1) {
                STOPPED.add(line);
            } else {
                new Thread(new Live(words)::supervise, words[0]).start();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private void supervise() {
        while (runs()) {
            try {
                Thread.sleep(intervalMs);
                switch (role) {
                    case "produce" -> produce();
                    case "transact" -> transact();
                    case "copy" -> copy();
                    case "stream" -> stream();
                    default -> consume();
                }
            } catch (Exception error) {
                fail(error);
            }
        }
        say("ended");
    }

    private boolean runs() {
        return !STOPPED.contains(name);
    }

    private void say(String event) {
        System.out.println(name + " " + event.replace('\n', ' '));
    }

    private void fail(Throwable error) {
        say("error " + error + ", caused by " + error.getCause());
    }

    private void report(int partition, long offset, String value) {
        say("record " + partition + " " + offset + " " + value);
    }

    private Properties properties() {
        Properties all = new Properties();
        all.put("bootstrap.servers", bootstrap);
        all.put("client.id", name);
        String authority = System.getenv("LIVE_AUTHORITY");
        all.put("security.protocol", authority == null ? "SASL_PLAINTEXT" : "SASL_SSL");
        if (authority != null) {
            all.put("ssl.truststore.type", "PEM");
            all.put("ssl.truststore.location", authority);
        }
        String module = authority == null ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        all.put("sasl.mechanism", authority == null ? "PLAIN" : "SCRAM-SHA-512");
        all.put("sasl.jaas.config", "org.apache.kafka.common.security." + module + " required username=" + user + " password=secret;");
        all.put("auto.offset.reset", "earliest");
        all.put("fetch.min.bytes", 100_000);
        all.put("fetch.max.wait.ms", intervalMs);
        return all;
    }

    private KafkaProducer<String, String> producer() {
        Properties all = properties();
        if (!role.equals("produce")) {
            all.put("transactional.id", group);
        }
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private KafkaConsumer<String, String> consumer() {
        Properties all = properties();
        all.put("group.id", group);
        all.put("isolation.level", "read_committed");
        all.put("enable.auto.commit", !role.equals("copy") && !role.equals("eager"));
        if (role.startsWith("static")) {
            all.put("group.instance.id", name);
        }
        if (role.endsWith("consumer")) {
            all.put("group.protocol", "consumer");
        } else if (role.equals("cooperative")) {
            all.put("partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
        }
        var consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> added) {
                say("assigned " + added.size());
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> revoked) {
            }

            @Override
            public void onPartitionsLost(Collection<TopicPartition> lost) {
                say("error lost " + lost);
            }
        });
        return consumer;
    }

    private String nextValue(String id) {
        return "{\"id\":\"" + id + "\",\"round\":" + round++ + "}";
    }

    private ProducerRecord<String, String> record(int partition, String value) {
        return new ProducerRecord<>(topic, partition, Integer.toString(partition), value);
    }

    private void produce() throws Exception {
        try (var producer = producer()) {
            for (; runs(); Thread.sleep(intervalMs)) {
                String value = nextValue(name);
                for (int partition = 0; partition < partitions; partition++) {
                    producer.send(record(partition, value), (stored, error) -> {
                        if (error == null) {
                            report(stored.partition(), stored.offset(), value);
                        } else {
                            fail(error);
                        }
                    });
                }
            }
        }
    }

    private void transact() throws Exception {
        try (var producer = producer()) {
            for (producer.initTransactions(); runs(); Thread.sleep(intervalMs)) {
                boolean aborts = round % 3 == 2;
                String value = nextValue(aborts ? "aborted" : name);
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                producer.beginTransaction();
                for (int partition = 0; partition < partitions; partition++) {
                    sent.add(producer.send(record(partition, value)));
                }
                producer.flush();
                Thread.sleep(intervalMs);
                if (aborts) {
                    producer.abortTransaction();
                    continue;
                }
                producer.commitTransaction();
                for (Future<RecordMetadata> stored : sent) {
                    report(stored.get().partition(), stored.get().offset(), value);
                }
            }
        }
    }

    private void consume() {
        try (var consumer = consumer()) {
            while (runs()) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(intervalMs));
                records.forEach(one -> report(one.partition(), one.offset(), one.value()));
                if (role.equals("eager") && !records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        }
    }

    private void copy() throws Exception {
        try (var producer = producer(); var consumer = consumer()) {
            for (producer.initTransactions(); runs(); Thread.sleep(2L * intervalMs)) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(intervalMs));
                if (!records.isEmpty()) {
                    producer.beginTransaction();
                    records.forEach(one -> producer.send(new ProducerRecord<>(group, one.partition(), one.key(), one.value())));
                    producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                    producer.commitTransaction();
                    records.forEach(one -> report(one.partition(), one.offset(), one.value()));
                }
            }
        }
    }

    private void stream() throws Exception {
        Properties all = properties();
        all.put("application.id", group);
        all.put("state.dir", name);
        all.put("processing.guarantee", "exactly_once_v2");
        all.put("commit.interval.ms", 2 * intervalMs);
        // A busy machine can exceed the default of ten seconds.
        all.put("transaction.timeout.ms", 60_000);
        all.put("default.key.serde", Serdes.StringSerde.class);
        all.put("default.value.serde", Serdes.StringSerde.class);
        all.put("statestore.cache.max.bytes", 0);
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream(topic)
                .groupBy((key, value) -> key)
                .aggregate(() -> "0", (key, value, last) -> (Long.parseLong(last.split("#")[0]) + 1) + "#" + value,
                        Materialized.<String, String>as(Stores.inMemoryKeyValueStore("numbers")))
                .toStream()
                .peek((key, value) -> report(Integer.parseInt(key), -1, value.split("#")[1]))
                .to(group);
        try (KafkaStreams streams = new KafkaStreams(builder.build(), all)) {
            streams.setUncaughtExceptionHandler(error -> {
                fail(error);
                return StreamThreadExceptionResponse.REPLACE_THREAD;
            });
            streams.setStateListener((state, last) -> {
                if (state == KafkaStreams.State.RUNNING) {
                    say("assigned " + partitions);
                }
            });
            for (streams.start(); runs(); ) {
                Thread.sleep(intervalMs);
            }
        }
    }
}
