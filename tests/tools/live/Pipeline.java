import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.function.Function;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** Runs six applications that depend on each other, as README.md describes. */
public final class Pipeline {
    private static final Duration POLL = Duration.ofMillis(500);
    private static final int CUSTOMERS = 7;
    private static String bootstrap;
    private static String prefix;
    private static boolean hasLogins;
    private static volatile boolean isStopped;

    private Pipeline() {
    }

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        prefix = arguments[1];
        hasLogins = Boolean.parseBoolean(arguments[2]);
        int orders = Integer.parseInt(arguments[3]);
        int intervalMs = Integer.parseInt(arguments[4]);
        start("lake", Pipeline::lake);
        start("mail", Pipeline::mail);
        start("count", Pipeline::count);
        start("risk", () -> relay("risk", List.of("questions"), one -> "answers"));
        start("check", () -> relay("check", List.of("orders", "answers"), one -> one.topic().endsWith("orders") ? "questions" : "invoices"));
        start("shop", () -> shop(orders, intervalMs));
        while (System.in.read() >= 0) {
            isStopped = true;
        }
        Runtime.getRuntime().halt(0);
    }

    private static void start(String name, Callable<Void> application) {
        new Thread(() -> {
            try {
                application.call();
            } catch (Exception error) {
                fail(name, error);
            }
        }, name).start();
    }

    private static void fail(String name, Throwable error) {
        if (error != null) {
            System.out.println(("error " + name + ": " + error + ", caused by " + error.getCause()).replace('\n', ' '));
        }
    }

    private static Properties properties(String name) {
        Properties all = new Properties();
        all.put("bootstrap.servers", bootstrap);
        if (hasLogins) {
            all.put("security.protocol", "SASL_SSL");
            all.put("ssl.truststore.type", "PEM");
            all.put("ssl.truststore.location", System.getenv("LIVE_AUTHORITY"));
            all.put("sasl.mechanism", "PLAIN");
            all.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required username=" + name + " password=secret;");
        } else {
            all.put("client.id", name);
        }
        all.put("auto.offset.reset", "earliest");
        all.put("isolation.level", "read_committed");
        return all;
    }

    private static KafkaProducer<String, String> producer(Properties properties) {
        return new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer());
    }

    private static KafkaConsumer<String, String> consumer(String name, Properties properties) {
        properties.put("group.id", prefix + name);
        return new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
    }

    private static Void shop(int orders, int intervalMs) throws Exception {
        int number = 0;
        try (var producer = producer(properties("shop"))) {
            for (; number < orders && !isStopped; number++) {
                long begun = System.nanoTime();
                producer.send(new ProducerRecord<>(prefix + "orders", "c" + number % CUSTOMERS, Integer.toString(number)), (stored, error) -> {
                    fail("shop", error);
                    System.out.println("sent " + (System.nanoTime() - begun) / 1_000_000);
                });
                Thread.sleep(intervalMs);
            }
        }
        System.out.println("ended " + number);
        return null;
    }

    private static Void relay(String name, List<String> inputs, Function<ConsumerRecord<String, String>, String> output) throws Exception {
        Properties transactional = properties(name);
        transactional.put("transactional.id", prefix + name);
        Properties manual = properties(name);
        manual.put("enable.auto.commit", false);
        var producer = producer(transactional);
        var consumer = consumer(name, manual);
        consumer.subscribe(inputs.stream().map(topic -> prefix + topic).toList());
        for (producer.initTransactions(); ; Thread.sleep(POLL.toMillis())) {
            var records = consumer.poll(POLL);
            if (!records.isEmpty()) {
                producer.beginTransaction();
                records.forEach(one -> producer.send(new ProducerRecord<>(prefix + output.apply(one), one.key(), one.value())));
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                producer.commitTransaction();
            }
        }
    }

    private static Void count() {
        Properties all = properties("count");
        all.put("application.id", prefix + "count");
        all.put("state.dir", prefix + "state");
        all.put("processing.guarantee", "exactly_once_v2");
        all.put("commit.interval.ms", POLL.toMillis());
        // A busy machine can exceed the default of ten seconds.
        all.put("transaction.timeout.ms", 60_000);
        all.put("default.key.serde", Serdes.StringSerde.class);
        all.put("default.value.serde", Serdes.StringSerde.class);
        all.put("statestore.cache.max.bytes", 0);
        StreamsBuilder builder = new StreamsBuilder();
        var totals = builder.<String, String>stream(prefix + "invoices")
                .groupBy((customer, order) -> "last-digit-" + order.charAt(order.length() - 1))
                .aggregate(() -> "0", (digit, order, last) -> Long.toString(Long.parseLong(last) + 1),
                        Materialized.<String, String>as(Stores.inMemoryKeyValueStore("totals")))
                .toStream();
        totals.to(prefix + "totals");
        totals.mapValues(total -> "counted-" + total).to(prefix + "audit");
        KafkaStreams streams = new KafkaStreams(builder.build(), all);
        streams.setUncaughtExceptionHandler(error -> {
            fail("count", error);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
        return null;
    }

    private static Void mail() {
        Properties all = properties("mail");
        all.put("group.protocol", "consumer");
        var producer = producer(properties("mail"));
        var consumer = consumer("mail", all);
        for (consumer.subscribe(List.of(prefix + "totals")); ; ) {
            for (var one : consumer.poll(POLL)) {
                producer.send(new ProducerRecord<>(prefix + "audit", one.key(), "mailed-" + one.value()), (stored, error) -> fail("mail", error));
            }
        }
    }

    private static Void lake() {
        var consumer = consumer("lake", properties("lake"));
        for (consumer.subscribe(Pattern.compile(prefix + "[a-z]+")); ; ) {
            for (var one : consumer.poll(POLL)) {
                System.out.println("read " + one.topic().substring(prefix.length()) + " " + one.key() + " " + one.value());
            }
        }
    }
}
