import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.GroupListing;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Changes and inspects a cluster with Kafka's own clients. Each line of the input is a command, and is answered
 * by "done" with the result, or "failed" with the reason. A change is answered once a broker shows it.
 *
 * <pre>
 * connect BOOTSTRAP          close                    (the first and the last command for a cluster)
 * create TOPIC PARTITIONS REPLICAS [KEY=VALUE ...]    grow TOPIC PARTITIONS       delete TOPIC
 * set TOPIC,.. KEY [VALUE]   default KEY VALUE        setting TOPIC KEY           replicas TOPIC
 * write TOPIC PARTITION COUNT [BYTES]                 put TOPIC KEY [VALUE]       keys TOPIC
 * batch TOPIC PARTITION PRODUCER TIME:KEY:BYTES ...   (the key - and the size -1 are null)
 * end PRODUCER commit|abort                           (a producer is CODEC, or CODEC/NAME with transactions)
 * trim TOPIC PARTITION OFFSET                         (DeleteRecords)
 * commit GROUP TOPIC PARTITION OFFSET                 offset GROUP TOPIC PARTITION
 * forget GROUP [TOPIC PARTITION]                      consume GROUP TOPIC         (as a member, to the end)
 * share GROUP TOPIC [OFFSET]                          groups
 * acl ALLOW|DENY USER OPERATION TYPE NAME             (a name that ends with + is a prefix)
 * acls                       permit                   (removes all ACLs)
 * contents                   (the records, settings and committed offsets of all topics that are not internal)
 * </pre>
 */
public final class Operator {
    private static final List<String> COMPARED = List.of("cleanup.", "compression.", "delete.retention.", "max.compaction.", "max.message.",
            "message.timestamp.", "min.compaction.", "retention.", "segment.ms");
    private static final Duration PATIENCE = Duration.ofSeconds(60);

    private final String bootstrap;
    private final Admin admin;
    private final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    private final Set<String> inTransaction = new HashSet<>();
    private long written;

    private Operator(String bootstrap) {
        this.bootstrap = bootstrap;
        this.admin = Admin.create(Map.of("bootstrap.servers", bootstrap));
    }

    public static void main(String[] arguments) throws Exception {
        Operator operator = null;
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            try {
                String[] words = line.split(" ");
                if (words[0].equals("connect")) {
                    operator = new Operator(words[1]);
                    System.out.println("done " + words[1]);
                } else if (words[0].equals("close")) {
                    operator.producers.values().forEach(producer -> producer.close(Duration.ZERO));
                    operator.admin.close(Duration.ZERO);
                    System.out.println("done");
                } else {
                    System.out.println("done " + operator.run(words));
                }
            } catch (Exception error) {
                System.out.println("failed " + line + ": " + error);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private Object run(String[] w) throws Exception {
        String last = w[w.length - 1];
        return switch (w[0]) {
            case "create" -> create(w);
            case "grow" -> {
                admin.createPartitions(Map.of(w[1], NewPartitions.increaseTo(Integer.parseInt(last)))).all().get();
                yield until(() -> described(w[1]).partitions().size() == Integer.parseInt(last));
            }
            case "delete" -> {
                admin.deleteTopics(List.of(w[1])).all().get();
                yield until(() -> !admin.listTopics().names().get().contains(w[1]));
            }
            case "set" -> set(ConfigResource.Type.TOPIC, w[1], w[2], w.length > 3 ? last : null);
            case "default" -> set(ConfigResource.Type.BROKER, "", w[1], last);
            case "setting" -> settings(w[1]).get(last);
            case "replicas" -> described(w[1]).partitions().get(0).replicas().size();
            case "write" -> write(place(w, 1), Integer.parseInt(w[3]), null, "v".repeat(w.length > 4 ? Integer.parseInt(last) : 9));
            case "put" -> write(new TopicPartition(w[1], 0), 1, w[2], w.length > 3 ? last : null);
            case "batch" -> batch(place(w, 1), w[3], List.of(w).subList(4, w.length));
            case "end" -> end(w[1], last.equals("commit"));
            case "trim" -> admin.deleteRecords(Map.of(place(w, 1), RecordsToDelete.beforeOffset(Long.parseLong(last)))).all().get();
            case "keys" -> String.join(",", read(new TopicPartition(w[1], 0)).stream().map(ConsumerRecord::key).distinct().toList());
            case "commit" -> commit(w[1], place(w, 2), Long.parseLong(last));
            case "offset" -> Optional.ofNullable(offsets(w[1]).get(place(w, 2))).map(OffsetAndMetadata::offset).orElse(-1L);
            case "forget" -> w.length == 2 ? admin.deleteConsumerGroups(List.of(w[1])).all().get()
                    : admin.deleteConsumerGroupOffsets(w[1], Set.of(place(w, 2))).all().get();
            case "consume" -> consume(w[1], new TopicPartition(w[2], 0));
            case "share" -> share(w[1], new TopicPartition(w[2], 0), w.length > 3 ? Long.valueOf(last) : null);
            case "groups" -> String.join(",", groups());
            case "acl" -> acl(w);
            case "acls" -> admin.describeAcls(AclBindingFilter.ANY).values().get().stream().map(Operator::text).sorted().toList();
            case "permit" -> {
                admin.deleteAcls(List.of(AclBindingFilter.ANY)).all().get();
                yield until(() -> admin.describeAcls(AclBindingFilter.ANY).values().get().isEmpty());
            }
            case "contents" -> contents();
            default -> throw new IllegalArgumentException("unknown command");
        };
    }

    private static TopicPartition place(String[] words, int at) {
        return new TopicPartition(words[at], Integer.parseInt(words[at + 1]));
    }

    private static boolean until(Callable<Boolean> condition) throws Exception {
        for (long end = System.nanoTime() + PATIENCE.toNanos(); System.nanoTime() < end; Thread.sleep(20)) {
            try {
                if (condition.call()) {
                    return true;
                }
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof RetriableException)) {
                    throw error;
                }
            }
        }
        throw new IllegalStateException("no result within " + PATIENCE);
    }

    private TopicDescription described(String topic) throws Exception {
        return admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
    }

    private boolean create(String[] words) throws Exception {
        Map<String, String> configs = new HashMap<>();
        for (String pair : List.of(words).subList(4, words.length)) {
            configs.put(pair.split("=")[0], pair.split("=")[1]);
        }
        NewTopic topic = new NewTopic(words[1], Integer.parseInt(words[2]), Short.parseShort(words[3]));
        admin.createTopics(List.of(topic.configs(configs))).all().get();
        return until(() -> described(words[1]).partitions().stream().allMatch(one -> one.leader() != null));
    }

    private boolean set(ConfigResource.Type kind, String names, String key, String value) throws Exception {
        AlterConfigOp.OpType type = value == null ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET;
        Map<ConfigResource, Collection<AlterConfigOp>> changes = new HashMap<>();
        for (String name : names.split(",")) {
            changes.put(new ConfigResource(kind, name), List.of(new AlterConfigOp(new ConfigEntry(key, value), type)));
        }
        admin.incrementalAlterConfigs(changes).all().get();
        return until(() -> admin.describeConfigs(changes.keySet()).all().get().values().stream().allMatch(config -> {
            ConfigEntry entry = config.get(key);
            return value == null ? entry.source() != ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG
                    : entry != null && value.equals(entry.value());
        }));
    }

    private Map<String, String> settings(String topic) throws Exception {
        ConfigResource resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        Map<String, String> settings = new TreeMap<>();
        admin.describeConfigs(List.of(resource)).all().get().get(resource).entries().forEach(one -> settings.put(one.name(), one.value()));
        return settings;
    }

    /** Writes records, and returns the end of the partition. */
    private long write(TopicPartition to, int count, String key, String value) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap, "enable.idempotence", false, "linger.ms", 0, "batch.size", 4000);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int left = count; left > 1; left--) {
                producer.send(new ProducerRecord<>(to.topic(), to.partition(), "k" + written++, value));
            }
            return producer.send(new ProducerRecord<>(to.topic(), to.partition(), key == null ? "k" + written++ : key, value)).get().offset() + 1;
        }
    }

    /** Writes one batch, in which some records have a header. */
    private boolean batch(TopicPartition to, String name, List<String> records) throws Exception {
        KafkaProducer<String, String> producer = producers.computeIfAbsent(name, this::producer);
        if (name.contains("/") && inTransaction.add(name)) {
            producer.beginTransaction();
        }
        List<Future<?>> sent = new ArrayList<>();
        for (String text : records) {
            String[] fields = text.split(":");
            int bytes = Integer.parseInt(fields[2]);
            String key = fields[1].equals("-") ? null : fields[1];
            String value = bytes < 0 ? null : text.repeat(bytes / text.length() + 1).substring(0, bytes);
            var record = new ProducerRecord<>(to.topic(), to.partition(), Long.valueOf(fields[0]), key, value);
            if (bytes % 3 == 0) {
                record.headers().add("origin", text.getBytes(StandardCharsets.UTF_8));
            }
            sent.add(producer.send(record));
        }
        producer.flush();
        for (Future<?> one : sent) {
            one.get();
        }
        return true;
    }

    private KafkaProducer<String, String> producer(String name) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "compression.type", name.split("/")[0],
                "linger.ms", 10_000, "batch.size", 500_000, "retry.backoff.ms", 5, "enable.metrics.push", false));
        if (name.contains("/")) {
            config.put("transactional.id", name);
        }
        KafkaProducer<String, String> producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        if (name.contains("/")) {
            producer.initTransactions();
        }
        return producer;
    }

    private boolean end(String name, boolean commits) {
        if (commits) {
            producers.get(name).commitTransaction();
        } else {
            producers.get(name).abortTransaction();
        }
        return inTransaction.remove(name);
    }

    private KafkaConsumer<String, String> consumer(Map<String, Object> more) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest",
                "enable.auto.commit", false, "fetch.max.wait.ms", 10, "enable.metrics.push", false));
        config.putAll(more);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    private List<ConsumerRecord<String, String>> read(TopicPartition partition) {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        try (KafkaConsumer<String, String> consumer = consumer(Map.of())) {
            consumer.assign(List.of(partition));
            for (long end = consumer.endOffsets(List.of(partition)).get(partition); consumer.position(partition) < end; ) {
                consumer.poll(Duration.ofMillis(100)).forEach(records::add);
            }
        }
        return records;
    }

    private long consume(String group, TopicPartition partition) throws Exception {
        try (KafkaConsumer<String, String> consumer = consumer(Map.of("group.id", group))) {
            consumer.subscribe(List.of(partition.topic()));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            until(() -> consumer.poll(Duration.ofMillis(100)) != null && consumer.assignment().contains(partition)
                    && consumer.position(partition) >= end);
            consumer.commitSync();
            return end;
        }
    }

    private Object commit(String group, TopicPartition partition, long offset) throws Exception {
        return admin.alterConsumerGroupOffsets(group, Map.of(partition, new OffsetAndMetadata(offset, "at " + offset))).all().get();
    }

    private Map<TopicPartition, OffsetAndMetadata> offsets(String group) throws Exception {
        return admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
    }

    private List<String> groups() throws Exception {
        return admin.listGroups().all().get().stream().map(GroupListing::groupId).sorted().toList();
    }

    private long share(String group, TopicPartition partition, Long offset) throws Exception {
        if (offset != null) {
            until(() -> admin.alterShareGroupOffsets(group, Map.of(partition, offset)).all().get() == null);
        }
        return admin.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).all().get().get(group).get(partition).startOffset();
    }

    private boolean acl(String[] words) throws Exception {
        PatternType type = words[5].endsWith("+") ? PatternType.PREFIXED : PatternType.LITERAL;
        AclBinding acl = new AclBinding(new ResourcePattern(ResourceType.valueOf(words[4]), words[5].replace("+", ""), type),
                new AccessControlEntry("User:" + words[2], "*", AclOperation.valueOf(words[3]), AclPermissionType.valueOf(words[1])));
        admin.createAcls(List.of(acl)).all().get();
        return until(() -> !admin.describeAcls(acl.toFilter()).values().get().isEmpty());
    }

    private static String text(AclBinding acl) {
        String prefix = acl.pattern().patternType() == PatternType.PREFIXED ? "+" : "";
        return acl.entry().principal().substring(5) + " " + acl.pattern().resourceType() + " " + acl.pattern().name() + prefix;
    }

    private String contents() throws Exception {
        List<String> facts = new ArrayList<>();
        for (String topic : admin.listTopics().names().get()) {
            settings(topic).forEach((key, value) -> {
                if (COMPARED.stream().anyMatch(key::startsWith)) {
                    facts.add(topic + " " + key + "=" + value);
                }
            });
            for (int index = described(topic).partitions().size() - 1; index >= 0; index--) {
                List<String> records = read(new TopicPartition(topic, index)).stream()
                        .map(one -> List.of(one.offset(), one.timestamp(), one.leaderEpoch(), one.key(), one.value()).toString()).toList();
                facts.add(topic + "-" + index + " has " + records.size() + " records with the hash " + records.hashCode());
            }
        }
        for (String group : groups()) {
            offsets(group).forEach((partition, offset) -> facts.add(group + " " + partition + " " + offset));
        }
        return String.join(";", facts);
    }
}
