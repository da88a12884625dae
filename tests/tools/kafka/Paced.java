import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringSerializer;

/** Does the same as python/paced.py with the Java client. */
public final class Paced {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "enable.idempotence", true);
        var results = new ConcurrentLinkedQueue<String>();
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (String value : List.of(arguments).subList(2, arguments.length)) {
                if (value.equals("wait")) {
                    producer.flush();
                    continue;
                }
                producer.send(new ProducerRecord<>(arguments[1], value), (written, error) ->
                        results.add(value + " " + (error == null ? written.offset() : Errors.forException(error).name())));
                Thread.sleep(50);
            }
        }
        results.forEach(System.out::println);
    }
}
