import java.io.BufferedReader;
import java.io.FileReader;
import java.io.FileOutputStream;
import java.io.InputStreamReader;
import java.io.Reader;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.Arrays;
import java.util.Properties;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLPeerUnverifiedException;
import javax.net.ssl.SSLServerSocket;
import javax.net.ssl.SSLSocket;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/**
 * Both sides of TLS with the stores and engines of Kafka. Answers each line of its input, whose words are separated by tabs, with
 * "ok" or "refused" and a text.
 */
public class Peer {
    private static final int PATIENCE_MS = 60_000;
    private static SSLServerSocket listener;

    public static void main(String[] arguments) throws Exception {
        var answers = System.out;
        System.setOut(System.err);
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                answers.println("ok " + run(line.split("\t")));
            } catch (Exception error) {
                answers.println(("refused " + error + " " + error.getCause()).replace('\n', ' '));
            }
        }
    }

    private static String run(String[] words) throws Exception {
        switch (words[0]) {
            case "serve": return serve(properties(words[1]));
            case "connect": return connect(properties(words[1]), words[2], Integer.parseInt(words[3]));
            case "chain": return chain(words[1], words[2], words[3]);
            case "legacy": return System.setProperty("keystore.pkcs12.legacy", "") + "";
            default:
                var keytool = Class.forName("sun.security.tools.keytool.Main").getMethod("main", String[].class);
                keytool.invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
                return "";
        }
    }

    private static AbstractConfig properties(String file) throws Exception {
        var properties = new Properties();
        try (Reader reader = new FileReader(file, StandardCharsets.UTF_8)) {
            properties.load(reader);
        }
        var known = new ConfigDef().withClientSslSupport();
        known.define("ssl.client.auth", ConfigDef.Type.STRING, "none", ConfigDef.Importance.LOW, "");
        return new AbstractConfig(known, properties, false);
    }

    private static DefaultSslEngineFactory factory(AbstractConfig properties) {
        var factory = new DefaultSslEngineFactory();
        factory.configure(properties.values());
        return factory;
    }

    /** Replaces the listener by one that tells each client its principal. Returns the port. */
    private static String serve(AbstractConfig properties) throws Exception {
        if (listener != null) listener.close();
        var factory = factory(properties);
        var sockets = factory.sslContext().getServerSocketFactory();
        var own = listener = (SSLServerSocket) sockets.createServerSocket(0, 9, InetAddress.getByName("127.0.0.1"));
        own.setSSLParameters(factory.createServerSslEngine("client", 0).getSSLParameters());
        var thread = new Thread(() -> {
            while (!own.isClosed()) {
                try (var socket = (SSLSocket) own.accept()) {
                    socket.setTcpNoDelay(true);
                    socket.startHandshake();
                    socket.getOutputStream().write((principal(socket) + "\n").getBytes(StandardCharsets.UTF_8));
                } catch (Exception refused) {
                    // The client reports this.
                }
            }
        });
        thread.setDaemon(true);
        thread.start();
        return String.valueOf(own.getLocalPort());
    }

    private static String principal(SSLSocket socket) {
        try {
            return socket.getSession().getPeerPrincipal().getName();
        } catch (SSLPeerUnverifiedException none) {
            return "ANONYMOUS";
        }
    }

    /** Connects to a local port as if it belonged to a host. Returns the line that the listener sends. */
    private static String connect(AbstractConfig properties, String host, int port) throws Exception {
        var factory = factory(properties);
        SSLEngine engine = factory.createClientSslEngine(host, port, properties.getString("ssl.endpoint.identification.algorithm"));
        try (var plain = new Socket("127.0.0.1", port);
             var socket = (SSLSocket) factory.sslContext().getSocketFactory().createSocket(plain, host, port, true)) {
            socket.setTcpNoDelay(true);
            socket.setSoTimeout(PATIENCE_MS);
            socket.setSSLParameters(engine.getSSLParameters());
            return new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8)).readLine().trim();
        }
    }

    /** Writes a JKS store with the key of a PKCS12 store and any list of certificates, which keytool would sort. */
    private static String chain(String target, String source, String certificates) throws Exception {
        char[] password = "secret".toCharArray();
        var from = KeyStore.getInstance(Path.of(source).toFile(), password);
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        try (var input = Files.newInputStream(Path.of(certificates)); var output = new FileOutputStream(target)) {
            var chain = CertificateFactory.getInstance("X.509").generateCertificates(input).toArray(new Certificate[0]);
            store.setKeyEntry("own", from.getKey(from.aliases().nextElement(), password), password, chain);
            store.store(output, password);
        }
        return "";
    }
}
