import java.io.StringReader;
import java.util.HashMap;
import java.util.Properties;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Copies the topic "in" to "out" exactly once: BOOTSTRAP FOLDER CHECKPOINT-SECONDS [SAVEPOINT].
 *
 * <p>The variable LIVE_PROPERTIES can contain the properties of a login.
 *
 * <p>A line of input stops the job, which then prints "savepoint PATH". Any failure ends it.
 */
public final class Copy {
    private Copy() {}

    public static void main(String[] arguments) throws Exception {
        String bootstrap = arguments[0];
        String folder = "file://" + arguments[1];
        var settings = new HashMap<String, String>();
        for (String server : new String[] {"jobmanager", "taskmanager"}) {
            settings.put(server + ".bind-host", "127.0.0.1");
        }
        settings.put("rest.bind-address", "127.0.0.1");
        settings.put("io.tmp.dirs", arguments[1]);
        settings.put("restart-strategy.type", "none");
        settings.put("execution.checkpointing.dir", folder);
        settings.put("execution.checkpointing.interval", arguments[2] + " s");
        if (arguments.length > 3) {
            settings.put("execution.state-recovery.path", arguments[3]);
        }
        var login = new Properties();
        login.load(new StringReader(System.getenv().getOrDefault("LIVE_PROPERTIES", "")));
        var text = new SimpleStringSchema();
        var source = KafkaSource.<String>builder().setBootstrapServers(bootstrap).setProperties(login).setTopics("in").setGroupId("copy");
        var records = KafkaRecordSerializationSchema.<String>builder().setTopic("out").setValueSerializationSchema(text);
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(bootstrap)
            .setKafkaProducerConfig(login)
            .setRecordSerializer(records.build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("copy");
        var flink = StreamExecutionEnvironment.createLocalEnvironment(1, Configuration.fromMap(settings));
        flink.fromSource(source.setValueOnlyDeserializer(text).build(), WatermarkStrategy.noWatermarks(), "in").sinkTo(sink.build());
        var job = flink.executeAsync();
        if (System.in.read() >= 0) {
            System.out.println("savepoint " + job.stopWithSavepoint(false, folder, SavepointFormatType.DEFAULT).get());
        }
        System.exit(0);
    }
}
