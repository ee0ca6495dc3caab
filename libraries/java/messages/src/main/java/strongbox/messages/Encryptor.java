package strongbox.messages;

import static strongbox.messages.PropertyNames.*;

import java.nio.file.Path;
import java.security.PrivateKey;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.ConfigException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import strongbox.messages.custody.KeyProvider;

/**
 * Encrypts messages with the keys of their topics, for a producer to send. Thread-safe.
 *
 * <pre>{@code
 * Encryptor encryptor = Encryptor.of(Map.of("strongbox.settings.file", "messages.properties"));
 * byte[] value = encryptor.encrypt(message, "orders");
 * }</pre>
 *
 * <p>With Kafka's own producer, use {@link EncryptingSerializer}.
 */
public final class Encryptor {
    static final String READERS_SETTINGS =
            "these are a reader's settings, which cannot encrypt: use a writer's "
                    + "messages.properties, or ask the cluster's operator to add this application "
                    + "to the topic's writers";

    private static final Logger LOG = LoggerFactory.getLogger(Encryptor.class);
    private static final InstanceCache<Encryptor> INSTANCES = new InstanceCache<>(Encryptor::new);
    private static final long MAX_RETRY_DELAY = 30 * Clock.SECOND;

    private final Settings settings;
    private final Clock clock;
    private final String name;
    private final PrivateKey signer;
    private final JoinHash joinHash;
    private final Map<String, KeyProvider> providers;
    private final Map<String, TopicEncryptor> topics = new ConcurrentHashMap<>();

    /**
     * Returns the encryptor for these settings. The whole process shares it.
     *
     * @param properties {@code strongbox.settings.file} with the path of the client bundle's
     *     {@code messages.properties}, or that file's settings. Properties that do not begin with
     *     {@code strongbox.} are ignored.
     * @throws ConfigException when a setting is missing or invalid.
     */
    public static Encryptor of(Map<?, ?> properties) {
        return INSTANCES.of(properties);
    }

    /** Begins new sessions. Call it when this process was restored from a snapshot. */
    public static void resetAll() {
        for (Encryptor encryptor : INSTANCES.all()) {
            encryptor.topics.values().forEach(TopicEncryptor::reset);
        }
    }

    Encryptor(Settings settings) {
        this(settings, KeyProviders.create(settings, keysForWriting(settings), false), new Clock());
    }

    Encryptor(Settings settings, Map<String, KeyProvider> providers, Clock clock) {
        this.settings = settings;
        this.providers = providers;
        this.clock = clock;
        name = Settings.requireName(settings.all, WRITER);
        signer = SigningKeys.privateKey(Path.of(Settings.require(settings.all, WRITER_KEY_FILE)));
        joinHash = new JoinHash(settings);
    }

    private static List<KeyName> keysForWriting(Settings settings) {
        Map<String, String> all = settings.all;
        boolean reads = settings.readsAnyTopic() || all.containsKey(AGE_IDENTITY_FILE);
        if (reads && !all.containsKey(WRITER) && !all.containsKey(WRITER_KEY_FILE)) {
            throw new ConfigException(WRITER + " is missing: " + READERS_SETTINGS);
        }
        return settings.keys.topics().stream()
                .flatMap(topic -> settings.keys.of(topic).stream().limit(1))
                .filter(key -> mayWrite(key, settings))
                .collect(Collectors.toList());
    }

    /**
     * Whether the settings allow writing with this key. A client that only reads a topic has no age
     * recipients for it.
     */
    private static boolean mayWrite(KeyName key, Settings settings) {
        return !key.scheme.equals("age") || settings.all.containsKey(AGE_RECIPIENTS + key.id);
    }

    /**
     * Returns the encrypted value for a message. Null, a tombstone, stays null. The first message
     * of a topic waits for its key service.
     *
     * @throws NoKeyException when there is no key to encrypt with; nothing was sent.
     * @throws ConfigException for a topic without {@code strongbox.keys}.
     */
    public byte[] encrypt(byte[] message, String topic) {
        if (message == null) {
            return null;
        }
        Objects.requireNonNull(topic, "topic is null: name the topic of the record");
        if (JoinHash.isHashTopic(topic, settings)) {
            return joinHash.hash(message);
        }
        return forTopic(topic).encrypt(message);
    }

    /**
     * Encrypts a message, waiting until there is a key: for Kafka Streams and Connect, whose error
     * handlers would skip the record.
     *
     * @throws StoppedError when the wait ended, or this topic has no settings.
     */
    byte[] encrypt(byte[] message, String topic, Waiter waiter) {
        for (long delay = Clock.SECOND; ; delay = Math.min(2 * delay, MAX_RETRY_DELAY)) {
            try {
                return encrypt(message, topic);
            } catch (NoKeyException e) {
                LOG.warn("encryption is waiting for the key service: {}", e.getMessage());
            } catch (ConfigException e) {
                throw new StoppedError(e.getMessage());
            }
            clock.pause(waiter, Clock.jitter(delay, 0.5, 1));
        }
    }

    TopicEncryptor forTopic(String topic) {
        TopicEncryptor encryptor = topics.get(topic);
        return encryptor != null
                ? encryptor
                : topics.computeIfAbsent(topic, this::newTopicEncryptor);
    }

    private TopicEncryptor newTopicEncryptor(String topic) {
        Declaration declared = new Declaration(settings, topic);
        List<KeyName> keys = declared.keys;
        if (keys.isEmpty() || !mayWrite(keys.get(0), settings)) {
            String problem =
                    keys.isEmpty()
                            ? declared.describeMissingKeys()
                            : AGE_RECIPIENTS + keys.get(0).id + " is missing";
            throw new ConfigException(
                    problem + ": the record was not sent, as it cannot be encrypted");
        }
        TopicEncryptor.Config config = new TopicEncryptor.Config();
        config.domain = settings.domain;
        config.topic = TopicNames.quotable(topic); // a pattern can match an invalid name
        config.writer = name;
        config.signer = signer;
        config.key = keys.get(0);
        config.provider = providers.get(config.key.scheme);
        return new TopicEncryptor(config, clock);
    }
}
