package strongbox.messages;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import strongbox.messages.custody.KeyProvider;

/**
 * Decrypts the records that a consumer has read, and refuses those that it must not trust.
 * Thread-safe.
 *
 * <pre>{@code
 * Decryptor decryptor = Decryptor.of(Map.of("strongbox.settings.file", "messages.properties"));
 * byte[] message = decryptor.decrypt(record.value(), record.topic());
 * }</pre>
 *
 * <p>With Kafka's own consumer, use {@link DecryptingDeserializer}. While the key service is
 * unavailable, decryption waits without a limit; interrupt the thread to end that.
 */
public final class Decryptor {
    static final String WRITERS_SETTINGS =
            "these are a writer's settings, which cannot decrypt: use a reader's "
                    + "messages.properties, or ask the cluster's operator to add this application "
                    + "to the topic's readers";

    private static final int MAX_NAMED_HEADERS = 10; // in an error; the names come from a broker
    private static final int MAX_HEADER_NAME = 64;
    private static final InstanceCache<Decryptor> INSTANCES = new InstanceCache<>(Decryptor::new);

    private static volatile boolean hasDecrypted;

    private final Settings settings;
    private final Clock clock;
    private final Map<String, KeyProvider> providers;
    private final Map<String, TopicDecryptor> topics = new ConcurrentHashMap<>();

    /**
     * Returns the decryptor for these settings. The whole process shares it and its caches.
     *
     * @param properties {@code strongbox.settings.file} with the path of the client bundle's
     *     {@code messages.properties}, or that file's settings. Properties that do not begin with
     *     {@code strongbox.} are ignored.
     * @throws ConfigException when a setting is missing or invalid.
     */
    public static Decryptor of(Map<?, ?> properties) {
        return INSTANCES.of(properties);
    }

    Decryptor(Settings settings) {
        this(settings, KeyProviders.create(settings, acceptedKeys(settings), true), new Clock());
    }

    Decryptor(Settings settings, Map<String, KeyProvider> providers, Clock clock) {
        this.settings = settings;
        this.providers = providers;
        this.clock = clock;
    }

    private static List<KeyName> acceptedKeys(Settings settings) {
        if (!settings.readsAnyTopic()) {
            boolean onlyWrites =
                    settings.all.containsKey(PropertyNames.WRITER)
                            && !settings.all.containsKey(PropertyNames.AGE_IDENTITY_FILE);
            String advice =
                    onlyWrites
                            ? WRITERS_SETTINGS
                            : "list the producers whose records this reader accepts, as "
                                    + "NAME:PUBLICKEY";
            throw new ConfigException(PropertyNames.WRITERS + "TOPIC is missing: " + advice);
        }
        settings.renamed.forEach(
                (mirror, origin) -> {
                    Declaration declared = new Declaration(settings, origin);
                    if (declared.writers.isEmpty()) {
                        String setting = PropertyNames.RENAMED + mirror + " = " + origin;
                        throw new ConfigException(
                                setting + ": " + declared.describeMissingWriters());
                    }
                });
        return Stream.concat(settings.writers.topics().stream(), settings.keys.topics().stream())
                .map(topic -> new Declaration(settings, topic))
                .filter(declared -> !declared.writers.isEmpty())
                .flatMap(declared -> declared.keys.stream())
                .collect(Collectors.toList());
    }

    /**
     * Returns the message in a record's value. Null, a tombstone, stays null.
     *
     * @throws RefusedException when this record must not be accepted, now or later.
     * @throws StoppedError when the age identity is wrong, this topic has no settings, or a wait
     *     for the key service was interrupted.
     */
    public byte[] decrypt(byte[] value, String topic) {
        return decrypt(value, topic, new Waiter());
    }

    byte[] decrypt(byte[] value, String topic, Waiter waiter) {
        return value == null ? null : decrypt(value, 0, value.length, topic, waiter);
    }

    byte[] decrypt(byte[] value, int from, int length, String topic, Waiter waiter) {
        Objects.requireNonNull(topic, "topic is null: name the topic of the record");
        TopicDecryptor decryptor = topics.get(topic);
        if (decryptor == null) {
            decryptor = topics.computeIfAbsent(topic, this::newTopicDecryptor);
        }
        return decryptor.decrypt(value, from, length, waiter);
    }

    /** Returns only the record headers that an inner deserializer may see. */
    Headers filterHeaders(String topic, Headers headers) {
        TopicDecryptor decryptor = topics.get(topic); // there is none yet when only tombstones came
        Headers filtered = new RecordHeaders();
        if (headers == null) {
            return filtered;
        }
        for (String name : decryptor != null ? decryptor.headers() : declarationOf(topic).headers) {
            headers.headers(name).forEach(filtered::add);
        }
        return filtered;
    }

    /** Returns what to append to an inner deserializer's error if it did not get all headers. */
    String describeRemovedHeaders(String topic, Headers headers) {
        if (headers == null) {
            return "";
        }
        Set<String> visible = declarationOf(topic).headers;
        String names =
                Arrays.stream(headers.toArray())
                        .map(Header::key)
                        .filter(name -> !visible.contains(name))
                        .distinct()
                        .limit(MAX_NAMED_HEADERS)
                        .map(name -> name.substring(0, Math.min(name.length(), MAX_HEADER_NAME)))
                        .map(name -> "'" + name.replaceAll("[^ -~]", "?") + "'")
                        .collect(Collectors.joining(", "));
        if (names.isEmpty()) {
            return "";
        }
        return String.format(
                ". The record headers %s were removed before the call: if the deserializer needs "
                        + "one, list it in %s%s, unless it chooses a class to load, as brokers "
                        + "can forge headers",
                names,
                PropertyNames.TOPIC_HEADERS,
                TopicNames.quotable(settings.renamed.getOrDefault(topic, topic)));
    }

    /** Returns how many plaintext records {@code strongbox.clear.until} let through, by topic. */
    public Map<String, Long> plaintextCounts() {
        Map<String, Long> counts = new TreeMap<>();
        topics.forEach((topic, decryptor) -> counts.put(topic, decryptor.plaintextCount()));
        return counts;
    }

    /** Whether this process has begun to decrypt any topic, and so may hold its plaintext. */
    static boolean hasDecrypted() {
        return hasDecrypted;
    }

    private Declaration declarationOf(String topic) {
        return new Declaration(settings, settings.renamed.getOrDefault(topic, topic));
    }

    private TopicDecryptor newTopicDecryptor(String topic) {
        String origin = settings.renamed.getOrDefault(topic, topic);
        TopicDecryptor.Config config = new TopicDecryptor.Config();
        config.declared = declarationOf(topic);
        if (config.declared.writers.isEmpty()) {
            throw new StoppedError(config.declared.describeMissingWriters());
        }
        config.domain = settings.domain;
        config.topic = TopicNames.quotable(topic); // a pattern can match an invalid name
        config.origin = TopicNames.quotable(origin);
        config.skipped = settings.skipped;
        config.providers = providers;
        hasDecrypted = true;
        return new TopicDecryptor(config, clock);
    }
}
