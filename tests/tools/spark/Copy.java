import java.io.StringReader;
import java.util.HashMap;
import java.util.Properties;
import org.apache.spark.sql.SparkSession;

/**
 * Copies the topic "in" to "out" with Structured Streaming: BOOTSTRAP FOLDER.
 *
 * <p>The variable LIVE_PROPERTIES can contain the properties of a login.
 *
 * <p>A line of input stops the query, which then prints "stopped FOLDER".
 */
public final class Copy {
    private Copy() {}

    public static void main(String[] arguments) throws Exception {
        var login = new Properties();
        login.load(new StringReader(System.getenv().getOrDefault("LIVE_PROPERTIES", "")));
        var options = new HashMap<String, String>();
        login.forEach((key, value) -> options.put("kafka." + key, value.toString()));
        var spark = SparkSession.builder()
            .master("local[1]")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.ui.enabled", false)
            .config("spark.log.level", "WARN")
            .getOrCreate();
        var records = spark.readStream()
            .format("kafka")
            .options(options)
            .option("kafka.bootstrap.servers", arguments[0])
            .option("subscribe", "in")
            .option("startingOffsets", "earliest")
            .load();
        var query = records.select("value").writeStream()
            .format("kafka")
            .options(options)
            .option("kafka.bootstrap.servers", arguments[0])
            .option("topic", "out")
            .option("checkpointLocation", arguments[1])
            .start();
        if (System.in.read() >= 0) {
            query.processAllAvailable();
            query.stop();
            System.out.println("stopped " + arguments[1]);
        }
        System.exit(0);
    }
}
