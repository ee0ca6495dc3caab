package strongbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.ConsumerInterceptor;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerInterceptor;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;

/**
 * Keeps the exception texts of encrypted connectors, which can quote plaintext, from the brokers.
 * Connect writes them to its status topic and to the headers of dead letters.
 *
 * <p>It intercepts the worker's own clients and the connectors' producers. A worker reads each
 * connector's configuration through one of those clients before it runs the connector, which is how
 * this class knows the encrypted ones.
 */
public final class ErrorFilter
        implements ProducerInterceptor<Object, Object>, ConsumerInterceptor<Object, Object> {
    private static final ObjectMapper JSON = new ObjectMapper();
    /**
     * The name of one of the library's settings in a connector's JSON. It can have any prefix, as
     * another converter or the plugin itself may call the library.
     */
    private static final Pattern LIBRARY_SETTING = Pattern.compile("[\".]strongbox\\.[^\"]*+\":");
    private static final String CONFIG_KEY_PREFIX = "connector-";
    private static final Pattern STATUS_KEY =
            Pattern.compile("(?s)status-connector-(.*)|status-task-(.*)-\\d+");
    private static final String CONNECTOR_HEADER = "__connect.errors.connector.name";
    private static final String MESSAGE_HEADER = "__connect.errors.exception.message";
    private static final String TRACE_HEADER = "__connect.errors.exception.stacktrace";

    /** By connector. One that was encrypted stays so, as its former tasks may still be running. */
    private static final Map<String, Boolean> IS_ENCRYPTED = new ConcurrentHashMap<>();
    private static volatile StackTraces traces;

    // Only the worker's own clients are configured with these.
    private Object configTopic;
    private Object statusTopic;
    private boolean encryptsByDefault;

    @Override
    public void configure(Map<String, ?> configs) {
        configTopic = configs.get("config.storage.topic");
        statusTopic = configs.get("status.storage.topic");
        // Without a prefix, such a name belongs to strongbox's classes in the worker.
        encryptsByDefault = configs.keySet().stream().anyMatch(name -> name.contains(".strongbox."));
        if (statusTopic != null && traces == null) {
            traces = new StackTraces((String) configs.get("plugin.path"));
        }
    }

    @Override
    public ConsumerRecords<Object, Object> onConsume(ConsumerRecords<Object, Object> records) {
        for (var record : records) {
            if (record.topic().equals(configTopic)
                    && record.key() instanceof String key
                    && key.startsWith(CONFIG_KEY_PREFIX)
                    && record.value() instanceof byte[] config) {
                boolean isEncrypted =
                        encryptsByDefault || LIBRARY_SETTING.matcher(new String(config, UTF_8)).find();
                String connector = key.substring(CONFIG_KEY_PREFIX.length());
                IS_ENCRYPTED.merge(connector, isEncrypted, Boolean::logicalOr);
            }
        }
        return records;
    }

    @Override
    public ProducerRecord<Object, Object> onSend(ProducerRecord<Object, Object> record) {
        try {
            return record.topic().equals(statusTopic)
                    ? filterStatus(record)
                    : filterDeadLetter(record);
        } catch (IOException | RuntimeException failed) {
            // After an exception, Kafka would send the record as it is.
            throw new Error("a connector's error was not sent, as it could not be filtered", failed);
        }
    }

    private static ProducerRecord<Object, Object> filterStatus(ProducerRecord<Object, Object> record)
            throws IOException {
        if (record.value() == null || isOfPlaintextConnector((String) record.key())) {
            return record;
        }
        JsonNode status = JSON.readTree((byte[]) record.value());
        if (!status.hasNonNull("trace")) {
            return record;
        }
        ((ObjectNode) status).put("trace", traces.removeTexts(status.get("trace").asText()));
        return copy(record, JSON.writeValueAsBytes(status), record.headers());
    }

    private static boolean isOfPlaintextConnector(String statusKey) {
        Matcher key = STATUS_KEY.matcher(statusKey);
        return key.matches()
                && !IS_ENCRYPTED.getOrDefault(key.group(key.group(1) == null ? 2 : 1), true);
    }

    /** The value of a dead letter is the ciphertext that the sink has read. */
    private static ProducerRecord<Object, Object> filterDeadLetter(
            ProducerRecord<Object, Object> record) {
        Header connector = record.headers().lastHeader(CONNECTOR_HEADER);
        // A mirror copies the dead letters of connectors that are unknown here.
        if (connector == null
                || connector.value() == null
                || !IS_ENCRYPTED.getOrDefault(new String(connector.value(), UTF_8), false)) {
            return record;
        }
        Headers filtered = new RecordHeaders();
        for (Header header : record.headers()) {
            byte[] value = header.value();
            if (value != null && header.key().equals(MESSAGE_HEADER)) {
                value = StackTraces.WITHHELD.getBytes(UTF_8);
            } else if (value != null && header.key().equals(TRACE_HEADER)) {
                value = traces.removeTexts(new String(value, UTF_8)).getBytes(UTF_8);
            }
            filtered.add(header.key(), value);
        }
        return copy(record, record.value(), filtered);
    }

    private static ProducerRecord<Object, Object> copy(
            ProducerRecord<Object, Object> record, Object value, Headers headers) {
        return new ProducerRecord<>(
                record.topic(), record.partition(), record.timestamp(), record.key(), value, headers);
    }

    @Override
    public void onAcknowledgement(RecordMetadata metadata, Exception exception) {}

    @Override
    public void onCommit(Map<TopicPartition, OffsetAndMetadata> offsets) {}

    @Override
    public void close() {}
}
