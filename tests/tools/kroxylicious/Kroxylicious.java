import io.kroxylicious.proxy.KafkaProxy;
import io.kroxylicious.proxy.config.ConfigParser;
import io.kroxylicious.proxy.config.PluginFactory;
import io.kroxylicious.proxy.internal.config.Features;
import io.kroxylicious.proxy.service.ClusterNetworkAddressConfigProvider;
import io.kroxylicious.proxy.service.ClusterNetworkAddressConfigProviderService;
import io.kroxylicious.proxy.service.HostPort;
import java.util.Optional;

/**
 * Runs Kroxylicious: BROKER LISTEN [TOPIC REGISTRY ID]. Broker 1 gets the port after that of LISTEN. The further arguments add the
 * filter that validates the values of a topic against the JSON Schema with this global id in Apicurio Registry.
 */
@SuppressWarnings("removal")
public final class Kroxylicious {
    public static void main(String[] arguments) {
        String filter = arguments.length == 2 ? "" : """
                defaultFilters: [validation]
                filterDefinitions:
                  - name: validation
                    type: RecordValidation
                    config:
                      rules:
                        - topicNames: ["%s"]
                          valueRule:
                            schemaValidationConfig: {apicurioRegistryUrl: "%s", apicurioGlobalId: %s}
                """.formatted(arguments[2], arguments[3], arguments[4]);
        var configuration = new ConfigParser().parseConfiguration(filter + """
                virtualClusters:
                  - name: measured
                    targetCluster: {bootstrapServers: "%s"}
                    clusterNetworkAddressConfigProvider:
                      type: PortPerBrokerClusterNetworkAddressConfigProvider
                      config: {bootstrapAddress: "%s"}
                """.formatted(arguments[0], arguments[1]));
        ClusterNetworkAddressConfigProviderService<Object> ports = unused -> new Ports(HostPort.parse(arguments[1]));
        var plugins = new ConfigParser() {
            @Override
            public <T> PluginFactory<T> pluginFactory(Class<T> type) {
                return type.isInstance(ports) ? new Only<>(type.cast(ports)) : super.pluginFactory(type);
            }
        };
        new KafkaProxy(plugins, configuration, Features.defaultFeatures()).startup().block();
    }

    private record Only<T>(T plugin) implements PluginFactory<T> {
        @Override
        public T pluginInstance(String name) {
            return plugin;
        }

        @Override
        public Class<?> configType(String name) {
            return Object.class;
        }
    }

    /** Replaces the proxy's own choice of ports, which listens on all interfaces. */
    private record Ports(HostPort first) implements ClusterNetworkAddressConfigProvider {
        @Override
        public HostPort getClusterBootstrapAddress() {
            return first;
        }

        @Override
        public HostPort getBrokerAddress(int id) {
            return new HostPort(first.host(), first.port() + id);
        }

        @Override
        public Optional<String> getBindAddress() {
            return Optional.of(first.host());
        }
    }
}
