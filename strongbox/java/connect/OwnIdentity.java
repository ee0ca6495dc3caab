package strongbox;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.ConfigValue;
import org.apache.kafka.connect.connector.policy.ConnectorClientConfigOverridePolicy;
import org.apache.kafka.connect.connector.policy.ConnectorClientConfigRequest;

/**
 * Connect override policy that makes a connector's Kafka clients use the connector's own keystore.
 *
 * <p>Without an override they would authenticate as the workers. Apart from their stores, only
 * tuning properties can be overridden.
 */
public final class OwnIdentity implements ConnectorClientConfigOverridePolicy {
    private static final String KEYSTORE = "ssl.keystore.location";
    private static final Set<String> STORES = Set.of(KEYSTORE, "ssl.truststore.location");
    private static final Set<String> HARMLESS = Set.of(
            "auto.offset.reset", "batch.size", "buffer.memory", "compression.gzip.level",
            "compression.type", "delivery.timeout.ms", "fetch.max.bytes", "fetch.max.wait.ms",
            "fetch.min.bytes", "isolation.level", "linger.ms", "max.partition.fetch.bytes",
            "max.poll.interval.ms", "max.poll.records", "max.request.size", "receive.buffer.bytes",
            "request.timeout.ms", "send.buffer.bytes", "session.timeout.ms");

    private final Map<String, String> workerStores = new HashMap<>();

    @Override
    public void configure(Map<String, ?> configs) {
        STORES.forEach(name -> workerStores.put(name, String.valueOf(configs.get(name))));
    }

    @Override
    public List<ConfigValue> validate(ConnectorClientConfigRequest request) {
        Map<String, Object> overrides = new HashMap<>(request.clientProps());
        overrides.putIfAbsent(KEYSTORE, "");
        return overrides.entrySet().stream()
                .map(entry -> validateOverride(request, entry.getKey(), entry.getValue()))
                .collect(Collectors.toList());
    }

    private ConfigValue validateOverride(
            ConnectorClientConfigRequest request, String name, Object value) {
        String connector = request.connectorName();
        String property =
                request.clientType().name().toLowerCase(Locale.ROOT) + ".override." + name;
        ConfigValue result = new ConfigValue(name, value, List.of(), new ArrayList<>());
        if (STORES.contains(name)) {
            String ownStore =
                    workerStores
                            .get(name)
                            .replaceFirst(
                                    "/[^/.-]+(?=[^/]*$)",
                                    Matcher.quoteReplacement("/connector-" + connector));
            if (!ownStore.equals(value)) {
                result.addErrorMessage(
                        property + " must be the connector's own store, " + ownStore);
            }
        } else if (!HARMLESS.contains(name)) {
            result.addErrorMessage(property + " is refused: only client tuning can be overridden");
        }
        return result;
    }

    @Override
    public void close() {}
}
