package strongbox;

import java.lang.ref.WeakReference;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.AlterConfigsRequestData;
import org.apache.kafka.common.message.CreateTopicsRequestData;
import org.apache.kafka.common.message.IncrementalAlterConfigsRequestData;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.EnvelopeRequest;
import org.apache.kafka.common.requests.RequestHeader;

/**
 * Describes the settings that a request gives to topics and brokers, for its audit event.
 *
 * <p>A name is shown only if Kafka defines it. A value is shown only if Kafka defines it as a
 * number, a boolean or one of fixed words, and it is one. So no free text reaches the log.
 */
final class RequestedSettings {
    private static final Set<String> REQUESTS =
            Set.of("CreateTopics", "AlterConfigs", "IncrementalAlterConfigs");
    private static final int MAX_PER_RESOURCE = 100;
    private static final int MAX_VALUE_LENGTH = 40;
    private static final Pattern LISTENER_PREFIX =
            Pattern.compile("^listener\\.name\\.\\w{1,40}\\.");
    private static final Pattern CLEANUP_POLICY = Pattern.compile("(compact|delete|[, ])*");
    private static final String CLUSTER = "CLUSTER kafka-cluster";
    private static final byte SET = 0;
    /** Kafka authorizes each resource of a request on its own, in one thread. */
    private static final ThreadLocal<RequestedSettings> LAST = new ThreadLocal<>();

    private final WeakReference<Object> request;
    private final Map<String, Set<String>> byResource = new HashMap<>();
    private final Map<String, ConfigDef.ConfigKey> topicKeys;
    private final Map<String, ConfigDef.ConfigKey> brokerKeys;
    private boolean isValidation;

    private RequestedSettings(Object request) throws ReflectiveOperationException {
        this.request = new WeakReference<>(request);
        topicKeys = readKeys("org.apache.kafka.storage.internals.log.LogConfig", "CONFIG");
        brokerKeys = readKeys("org.apache.kafka.server.config.AbstractKafkaConfig", "CONFIG_DEF");
    }

    /** Returns, once, the settings for an allowed event of the request that this thread handles. */
    static Set<String> take(AccessEvent event) {
        if (!REQUESTS.contains(event.request()) || !AuditRules.isChange(event)) {
            return Set.of();
        }
        try {
            AbstractRequest request = CurrentRequest.get();
            RequestedSettings settings = LAST.get();
            if (settings == null || settings.request.get() != request) {
                settings = new RequestedSettings(request);
                LAST.set(settings);
                settings.addAll(readBody(request));
            }
            Set<String> found =
                    settings.byResource.remove(event.resourceType() + " " + event.resourceName());
            return found == null ? Set.of() : found;
        } catch (ReflectiveOperationException | RuntimeException | LinkageError failed) {
            return Set.of("the settings could not be read"); // the request must go on
        }
    }

    private static Map<String, ConfigDef.ConfigKey> readKeys(String owner, String field)
            throws ReflectiveOperationException {
        Object definition = CurrentRequest.openField(Class.forName(owner), field).get(null);
        return ((ConfigDef) definition).configKeys();
    }

    /** Returns the request's content or, if a broker has forwarded it, that of the client's. */
    private static ApiMessage readBody(AbstractRequest request) {
        if (!(request instanceof EnvelopeRequest envelope)) {
            return request.data();
        }
        ByteBuffer forwarded = envelope.requestData().duplicate();
        RequestHeader header = RequestHeader.parse(forwarded);
        ApiMessage body = header.apiKey().messageType.newRequest();
        body.read(new ByteBufferAccessor(forwarded), header.apiVersion());
        return body;
    }

    private void addAll(ApiMessage body) {
        if (body instanceof CreateTopicsRequestData data) {
            isValidation = data.validateOnly();
            for (var topic : data.topics()) {
                for (var config : topic.configs()) {
                    add(ConfigResource.Type.TOPIC.id(), topic.name(),
                            config.name(), SET, config.value());
                }
            }
        } else if (body instanceof AlterConfigsRequestData data) {
            isValidation = data.validateOnly();
            for (var resource : data.resources()) {
                for (var config : resource.configs()) {
                    add(resource.resourceType(), resource.resourceName(),
                            config.name(), SET, config.value());
                }
            }
        } else if (body instanceof IncrementalAlterConfigsRequestData data) {
            isValidation = data.validateOnly();
            for (var resource : data.resources()) {
                for (var config : resource.configs()) {
                    byte operation = config.configOperation();
                    add(resource.resourceType(), resource.resourceName(),
                            config.name(), operation, config.value());
                }
            }
        }
    }

    private void add(byte type, String resource, String name, byte operation, String value) {
        boolean isTopic = type == ConfigResource.Type.TOPIC.id();
        if (!isTopic && (type != ConfigResource.Type.BROKER.id() || !resource.matches("\\d*"))) {
            return;
        }
        String shown = UsageTracker.truncate(resource);
        Set<String> lines =
                byResource.computeIfAbsent(
                        isTopic ? "TOPIC " + shown : CLUSTER, any -> new LinkedHashSet<>());
        if (lines.size() >= MAX_PER_RESOURCE) {
            lines.add("further settings");
            return;
        }
        ConfigDef.ConfigKey key =
                isTopic
                        ? topicKeys.get(name)
                        : brokerKeys.get(LISTENER_PREFIX.matcher(name).replaceFirst(""));
        String owner =
                isTopic ? "topic " + shown : shown.isEmpty() ? "all brokers" : "broker " + shown;
        String change = isValidation ? "only validated" : describe(key, name, operation, value);
        lines.add(owner + ": " + change);
    }

    private static String describe(
            ConfigDef.ConfigKey key, String name, byte operation, String value) {
        if (key == null) {
            return "an unknown setting";
        }
        String shown = isPublic(key, value) ? value : "(withheld)";
        return switch (operation) { // the IDs of AlterConfigOp.OpType
            case 1 -> name + " deleted";
            case 2 -> name + "+=" + shown;
            case 3 -> name + "-=" + shown;
            default -> name + "=" + shown;
        };
    }

    private static boolean isPublic(ConfigDef.ConfigKey key, String value) {
        if (value == null || value.length() > MAX_VALUE_LENGTH) {
            return false;
        }
        try {
            return switch (key.type) {
                case BOOLEAN, SHORT, INT, LONG, DOUBLE ->
                        ConfigDef.parseType(key.name, value, key.type) != null;
                case LIST ->
                        key.name.endsWith("cleanup.policy")
                                && CLEANUP_POLICY.matcher(value).matches();
                case STRING -> {
                    if (key.validator instanceof ConfigDef.ValidString words) {
                        words.ensureValid(key.name, value);
                        yield true;
                    }
                    yield false;
                }
                default -> false;
            };
        } catch (ConfigException invalid) {
            return false;
        }
    }
}
