package strongbox.messages;

import static strongbox.messages.PropertyNames.*;

import java.nio.file.Path;
import java.security.PrivateKey;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.kafka.common.config.ConfigException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import strongbox.messages.custody.Custodian;

/** Encrypts messages with the keys of their topics. Thread-safe. */
public final class Writer {
    private static final Logger LOG = LoggerFactory.getLogger(Writer.class);
    private static final Shared<Writer> SHARED = new Shared<>(Writer::new);
    private static final long MAX_RETRY_DELAY = 30 * Clock.SECOND;

    private final Settings settings;
    private final Clock clock;
    private final String name;
    private final PrivateKey signer;
    private final JoinHash joinHash;
    private final Map<String, Custodian> custodians;
    private final Map<String, Outlet> outlets = new ConcurrentHashMap<>();

    /**
     * Returns the writer for these settings. The whole process shares it.
     *
     * @param properties see docs/messages.md; those that do not begin with {@code strongbox.} are
     *     ignored.
     * @throws ConfigException when a setting is missing or invalid.
     */
    public static Writer of(Map<?, ?> properties) {
        return SHARED.of(properties);
    }

    /** Begins new sessions. Call it when this process was restored from a snapshot. */
    public static void resetAll() {
        SHARED.all().forEach(writer -> writer.outlets.values().forEach(Outlet::reset));
    }

    private Writer(Settings settings) {
        this(settings, Custodians.create(settings, keysForWriting(settings), false), new Clock());
    }

    Writer(Settings settings, Map<String, Custodian> custodians, Clock clock) {
        this.settings = settings;
        this.custodians = custodians;
        this.clock = clock;
        name = Settings.requireName(settings.all, WRITER);
        signer = SigningKeys.privateKey(Path.of(Settings.require(settings.all, WRITER_KEY_FILE)));
        joinHash = new JoinHash(settings);
    }

    private static List<KeyName> keysForWriting(Settings settings) {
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
        if (JoinHash.isHashTopic(topic, settings)) {
            return joinHash.hash(message);
        }
        return outlet(topic).encrypt(message);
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

    Outlet outlet(String topic) {
        Outlet outlet = outlets.get(topic);
        return outlet != null ? outlet : outlets.computeIfAbsent(topic, this::newOutlet);
    }

    private Outlet newOutlet(String topic) {
        Declaration declared = new Declaration(settings, topic);
        List<KeyName> keys = declared.keys;
        if (keys.isEmpty() || !mayWrite(keys.get(0), settings)) {
            String problem =
                    keys.isEmpty()
                            ? declared.whyNotWritten()
                            : AGE_RECIPIENTS + keys.get(0).id + " is missing";
            throw new ConfigException(
                    problem + ": the record was not sent, as it cannot be encrypted");
        }
        Outlet.Written config = new Outlet.Written();
        config.domain = settings.domain;
        config.topic = topic;
        config.writer = name;
        config.signer = signer;
        config.key = keys.get(0);
        config.custodian = custodians.get(config.key.scheme);
        return new Outlet(config, clock);
    }
}
