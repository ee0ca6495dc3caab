package strongbox.messages;

import java.nio.ByteBuffer;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.StreamSupport;
import org.apache.kafka.clients.consumer.ConsumerInterceptor;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.ProducerInterceptor;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.utils.Bytes;

/**
 * Stops a producer before it sends plaintext to an encrypted topic. Client bundles set
 *
 * <pre>
 * interceptor.classes = strongbox.messages.PlaintextGuard
 * </pre>
 *
 * <p>Once a process has decrypted a record, the internal topics of Kafka Streams count as encrypted
 * too, unless {@code strongbox.keys.TOPIC = none} excludes them.
 *
 * <p>It throws {@link StoppedError}, because Kafka logs an interceptor's exception and sends the
 * record anyway. In a consumer, which reads the same property, it tells {@link
 * DecryptingDeserializer} where each poll ends.
 */
public final class PlaintextGuard
        implements ProducerInterceptor<Object, Object>, ConsumerInterceptor<Object, Object> {
    static final String ADD_GUARD =
            "add " + PlaintextGuard.class.getName() + " to interceptor.classes";

    // Streams names a producer after its thread, as in shop-1-StreamThread-2-producer.
    private static final String STREAMS_THREAD = "-StreamThread-";
    private static final Set<PlaintextGuard> IN_STREAMS = ConcurrentHashMap.newKeySet();

    private enum Rule {
        ANY_VALUE,
        ENCRYPTED,
        ENCRYPTED_IF_DERIVED
    }

    private final Map<String, Rule> rules = new ConcurrentHashMap<>(); // by topic
    private Settings settings; // null if there is nothing to check
    private String clientId;
    private boolean isInStreams;

    @Override
    public void configure(Map<String, ?> properties) {
        if (hasEncryptingSerializer(properties)) {
            return;
        }
        settings = new Settings(properties);
        clientId = String.valueOf(properties.get("client.id"));
        isInStreams = clientId.contains(STREAMS_THREAD) && clientId.endsWith("-producer");
        if (isInStreams) {
            IN_STREAMS.add(this);
        }
    }

    /** A producer's properties name the class of its serializer, also if it got an object. */
    static boolean hasEncryptingSerializer(Map<String, ?> properties) {
        return namesClass(properties.get("value.serializer"), EncryptingSerializer.class);
    }

    /** Whether a property's value is this class, its name, or a list with either. */
    static boolean namesClass(Object value, Class<?> type) {
        for (String word : String.valueOf(value).split("[\\[\\],\\s]+")) {
            if (word.equals(type.getName())) {
                return true;
            }
        }
        return false;
    }

    /** Stops a thread of Kafka Streams whose producer has no guard. Other threads pass. */
    static void requireInStreamsThread() {
        String thread = Thread.currentThread().getName();
        if (thread.contains(STREAMS_THREAD)
                && IN_STREAMS.stream().noneMatch(it -> it.clientId.startsWith(thread + "-"))) {
            throw new StoppedError(
                    "Kafka Streams could write decrypted messages to its internal topics: "
                            + ADD_GUARD
                            + ", and to producer.interceptor.classes if that is set");
        }
    }

    @Override
    public ProducerRecord<Object, Object> onSend(ProducerRecord<Object, Object> record) {
        if (settings == null || record.value() == null) {
            return record;
        }
        String topic = record.topic();
        Rule rule = rules.computeIfAbsent(topic, this::ruleFor);
        boolean needsEncryption =
                rule == Rule.ENCRYPTED
                        || rule == Rule.ENCRYPTED_IF_DERIVED && Decryptor.hasDecrypted();
        if (needsEncryption
                && !isEncrypted(topic, record.value())
                && !declarationOf(topic).acceptsPlaintext()) {
            throw new StoppedError(describeRefusal(TopicNames.quotable(topic), rule));
        }
        return record;
    }

    private Rule ruleFor(String topic) {
        if (!declarationOf(topic).keys.isEmpty()) {
            return Rule.ENCRYPTED;
        }
        boolean isExcluded = settings.keys.bestMatch(topic) != null;
        return isInStreams && !isExcluded && StreamsTopics.isInternal(topic)
                ? Rule.ENCRYPTED_IF_DERIVED
                : Rule.ANY_VALUE;
    }

    private Declaration declarationOf(String topic) {
        return new Declaration(settings, settings.renamed.getOrDefault(topic, topic));
    }

    private boolean isEncrypted(String topic, Object value) {
        byte[] bytes = bytesOf(value);
        return SessionHeader.beginsAt(bytes, 0)
                || isInStreams
                        && !isDeclaredByName(topic)
                        && StreamsTopics.hasNoPlaintext(topic, bytes);
    }

    /** Such a topic is none of Streams' internal ones, whatever its name. Brokers agree. */
    private boolean isDeclaredByName(String topic) {
        return settings.keys.hasEntry(topic) || settings.renamed.containsKey(topic);
    }

    /** Returns no bytes for a value that a serializer has yet to convert. */
    private static byte[] bytesOf(Object value) {
        if (value instanceof byte[]) {
            return (byte[]) value;
        }
        if (value instanceof Bytes) {
            return ((Bytes) value).get();
        }
        if (value instanceof ByteBuffer) {
            ByteBuffer buffer = ((ByteBuffer) value).duplicate().rewind(); // as its serializer does
            byte[] bytes = new byte[buffer.remaining()];
            buffer.get(bytes);
            return bytes;
        }
        return new byte[0];
    }

    private String describeRefusal(String topic, Rule rule) {
        String refusal = "topic " + topic + ": the record was not sent, as it is not encrypted: ";
        if (!isInStreams) {
            return refusal
                    + "keep value.serializer = "
                    + EncryptingSerializer.class.getName()
                    + ", and name your own in strongbox.serializer or wrap it with new "
                    + "EncryptingSerializer<>(yours)";
        }
        String wrap = "wrap its value serde with new EncryptingSerde<>(serde, properties)";
        if (isDeclaredByName(topic) && StreamsTopics.isInternal(topic)) {
            return refusal
                    + wrap
                    + ". If Streams created this topic, declare it by a pattern, such as "
                    + topic
                    + "*";
        }
        if (rule == Rule.ENCRYPTED) {
            return refusal + wrap;
        }
        return refusal
                + wrap
                + ", and cover the topic by a pattern in messages_topics, with this application as "
                + "a writer and reader. If nothing in it comes from an encrypted topic, set "
                + PropertyNames.KEYS
                + topic
                + " = "
                + Settings.NONE;
    }

    @Override
    public void onAcknowledgement(RecordMetadata metadata, Exception exception) {}

    @Override
    public ConsumerRecords<Object, Object> onConsume(ConsumerRecords<Object, Object> records) {
        CurrentPoll poll = CurrentPoll.ofThisThread();
        poll.end();
        // If a value follows the failed record, the deserializer blocks.
        if (poll.hasFailed() && !hasValue(records)) {
            poll.blockForever();
        }
        return records;
    }

    private static boolean hasValue(ConsumerRecords<Object, Object> records) {
        return StreamSupport.stream(records.spliterator(), false)
                .anyMatch(record -> record.value() != null);
    }

    @Override
    public void onCommit(Map<TopicPartition, OffsetAndMetadata> offsets) {}

    @Override
    public void close() {
        IN_STREAMS.remove(this);
    }
}
