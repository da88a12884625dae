import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.StringSerializer;

/** Does the same as python/fed.py with the Java client. */
public final class Fed {
    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0],
                "compression.type", "lz4",
                "request.timeout.ms", 4_000,
                "max.block.ms", Integer.MAX_VALUE,
                "delivery.timeout.ms", Integer.MAX_VALUE);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            int partition = input.nextInt();
            String value = input.next();
            producer.send(new ProducerRecord<>(arguments[1], partition, null, value),
                    (written, error) -> System.out.println(value + " " + result(error)));
        }
    }

    private static String result(Exception error) {
        if (error == null) {
            return "ok";
        }
        // The other records of a refused batch get an exception without a code.
        boolean isBesideInvalid = String.valueOf(error.getMessage()).contains("invalid records");
        return (isBesideInvalid ? Errors.INVALID_RECORD : Errors.forException(error)).name();
    }
}
