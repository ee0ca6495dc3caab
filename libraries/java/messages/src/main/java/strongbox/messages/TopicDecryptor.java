package strongbox.messages;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.security.interfaces.ECPublicKey;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReentrantLock;
import javax.crypto.AEADBadTagException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;

/**
 * Validates and decrypts the records of one topic for a reader, and caches their sessions.
 * Thread-safe.
 *
 * <p>The checks run in the order that the message format specifies.
 */
final class TopicDecryptor {
    static final int MAX_SESSIONS = 4096; // size of the session cache
    static final int MAX_REFUSALS = 1024;
    static final long SESSION_TTL = 48 * Clock.HOUR;
    static final long REFUSAL_TTL = 300 * Clock.SECOND;
    private static final String SKIP_ADVICE =
            ". If that cannot be fixed, skip records and restart: for all records of this key, "
                    + "remove it from strongbox.keys.TOPIC; for this writer session only, add %s "
                    + "to strongbox.skip.sessions";
    private static final long MAX_RETRY_DELAY = 30 * Clock.SECOND;
    private static final int RECENT_SLOTS = 1024; // a power of 2
    private static final int SALT_AT = 7;

    private static final Logger LOG = LoggerFactory.getLogger(TopicDecryptor.class);

    /** A reader's settings for one topic. */
    static final class Config {
        String domain;
        String topic;
        String origin; // the topic that records were written to; differs if a mirror renames it
        Declaration declared; // of the origin
        Set<String> skipped; // sessions whose records are refused
        Map<String, KeyProvider> providers; // by scheme
    }

    private final Config config;
    private final Clock clock;
    private final ReentrantLock lock = new ReentrantLock();
    private final Map<ByteBuffer, CachedSession> sessions = bounded(MAX_SESSIONS);
    private final Map<ByteBuffer, CachedRefusal> refusals = bounded(MAX_REFUSALS);
    private final Map<String, KeyError> keyErrors = bounded(MAX_REFUSALS);
    // Indexed by two bytes of the salt, to find most sessions without the lock.
    private final CachedSession[] recent = new CachedSession[RECENT_SLOTS];
    private final AtomicLong plaintextCount = new AtomicLong();

    TopicDecryptor(Config config, Clock clock) {
        this.config = config;
        this.clock = clock;
    }

    /**
     * Returns the message in a record's value, waiting for the key service if necessary.
     *
     * @throws RefusedException when the record fails a check.
     * @throws StoppedError when the wait ended, or no age identity opens the record.
     */
    byte[] decrypt(byte[] value, int from, int length, Waiter waiter) {
        try {
            Session session = findRecentSession(value, from, length);
            if (session == null) {
                session = awaitSession(value, from, length, waiter);
            }
            return session == null
                    ? Arrays.copyOfRange(value, from, from + length)
                    : session.decrypt(value, from, length);
        } catch (AEADBadTagException e) {
            throw new RefusedException(
                    "content",
                    config.topic,
                    "the record fails AES-GCM authentication: it was modified after encryption");
        } catch (Refusal e) {
            throw new RefusedException(e.reason, config.topic, nameTopic(e.getMessage()));
        }
    }

    long plaintextCount() {
        return plaintextCount.get();
    }

    /** Returns the names of the record headers that an inner deserializer may see. */
    Set<String> headers() {
        return config.declared.headers;
    }

    private String nameTopic(String message) {
        return PropertyNames.nameTopic(message, config.origin);
    }

    /** Returns a session's ID in logs and settings, which is its salt in hexadecimal. */
    private static String sessionId(byte[] header) {
        return String.format("%032x", new BigInteger(1, header, SALT_AT, SessionHeader.SALT));
    }

    private Session findRecentSession(byte[] value, int from, int length) {
        if (length < SALT_AT + 2) {
            return null;
        }
        CachedSession entry = recent[slot(value, from)];
        return entry != null
                        && entry.session.matchesHeader(value, from, length)
                        && clock.now() - entry.until < 0
                ? entry.session
                : null;
    }

    private static int slot(byte[] value, int from) {
        return (value[from + SALT_AT] << 8 | value[from + SALT_AT + 1] & 0xFF) & RECENT_SLOTS - 1;
    }

    /**
     * Returns a record's session, retrying until the key service answers; null for accepted
     * plaintext.
     */
    private Session awaitSession(byte[] value, int from, int length, Waiter waiter) throws Refusal {
        byte[] header;
        try {
            header = SessionHeader.split(value, from, length);
        } catch (Refusal e) {
            if (e.reason.equals("clear") && acceptPlaintext()) {
                return null;
            }
            throw e;
        }
        for (long delay = Clock.SECOND; ; delay = Math.min(2 * delay, MAX_RETRY_DELAY)) {
            try {
                CachedSession entry = getOrOpenSession(header);
                recent[slot(header, 0)] = entry;
                return entry.session;
            } catch (KeyProviderException e) {
                reportFailure(e, header);
            }
            clock.pause(waiter, Clock.jitter(delay, 0.5, 1));
        }
    }

    /** Logs a failed request that will be retried, or throws if a retry cannot help. */
    private void reportFailure(KeyProviderException failure, byte[] header) throws Refusal {
        boolean isDenied = failure.kind == KeyProviderException.Kind.DENIED;
        String advice = String.format(isDenied ? SKIP_ADVICE : " (session %s)", sessionId(header));
        String problem = nameTopic(failure.getMessage() + advice);
        // Identities are read only once.
        if (isDenied && SessionHeader.parse(header).header.scheme.equals("age")) {
            throw new StoppedError("topic " + config.topic + ": " + problem);
        }
        LOG.warn("topic {}: decryption is waiting for the key service: {}", config.topic, problem);
    }

    private boolean acceptPlaintext() {
        if (!config.declared.acceptsPlaintext()) {
            return false;
        }
        long count = plaintextCount.incrementAndGet();
        if (Long.bitCount(count) == 1) {
            LOG.warn(
                    "topic {}: plaintext records accepted: {} (strongbox.clear.until allows them "
                            + "until {})",
                    config.topic,
                    count,
                    config.declared.clearUntil);
        }
        return true;
    }

    /**
     * Returns the cached session of a session header, or opens it. The lock lets one thread call
     * the key service, and the others use its result.
     */
    private CachedSession getOrOpenSession(byte[] data) throws Refusal, KeyProviderException {
        try {
            lock.lockInterruptibly();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new StoppedError("the thread was interrupted while waiting for the key service");
        }
        try {
            ByteBuffer header = ByteBuffer.wrap(data);
            long now = clock.now();
            CachedSession cached = sessions.get(header);
            if (cached != null && now - cached.until < 0) {
                return cached;
            }
            CachedRefusal previous = refusals.get(header);
            if (previous != null && now - previous.until < 0) {
                throw previous.refusal;
            }
            // A failure is not cached, as a damaged header may be long.
            SessionHeader.Parsed parsed = SessionHeader.parse(data);
            try {
                checkHeader(parsed);
                CachedSession entry = new CachedSession(unwrapSession(parsed), now + SESSION_TTL);
                sessions.remove(header);
                sessions.put(header, entry);
                return entry;
            } catch (Refusal e) {
                refusals.remove(header);
                refusals.put(header, new CachedRefusal(e, now + REFUSAL_TTL));
                throw e;
            }
        } finally {
            lock.unlock();
        }
    }

    /** Runs all checks that need no key service. */
    private void checkHeader(SessionHeader.Parsed parsed) throws Refusal {
        SessionHeader header = parsed.header;
        if (!header.key.topic.equals(config.origin)) {
            throw new Refusal(
                    "topic",
                    String.format(
                            "the record was encrypted for topic %s: if it was mirrored from there, "
                                    + "set strongbox.renamed.%s = %s",
                            header.key.topic, config.topic, header.key.topic));
        }
        if (!header.key.domain.equals(config.domain)) {
            throw new Refusal(
                    "domain",
                    "the record was encrypted with strongbox.domain = "
                            + header.key.domain
                            + ", but this reader has "
                            + config.domain);
        }
        KeyName key = new KeyName(header.scheme, header.key.keyId);
        if (!config.declared.keys.contains(key)) {
            throw new Refusal(
                    "key", key + ", the record's key, is not in strongbox.keys." + config.origin);
        }
        List<ECPublicKey> writers = config.declared.writers.get(header.writer);
        if (writers == null) {
            throw new Refusal(
                    "writer",
                    header.writer
                            + ", the record's writer, is not in strongbox.writers."
                            + config.origin);
        }
        if (writers.stream().noneMatch(writer -> Session.isSigned(parsed, writer))) {
            throw new Refusal(
                    "signature",
                    header.writer
                            + " has no public key in strongbox.writers.TOPIC that verifies the "
                            + "record's signature: update this reader's settings, unless the "
                            + "record is forged");
        }
        String session = sessionId(parsed.all);
        if (config.skipped.contains(session)) {
            throw new Refusal("skipped", "session " + session + " is in strongbox.skip.sessions");
        }
    }

    private Session unwrapSession(SessionHeader.Parsed parsed)
            throws Refusal, KeyProviderException {
        SessionHeader header = parsed.header;
        String key = header.scheme + "," + header.key.keyId + "," + header.key.version;
        byte[] dataKey;
        try {
            dataKey = config.providers.get(header.scheme).unwrap(header.key);
        } catch (KeyProviderException e) {
            long now = clock.now();
            KeyError previous = keyErrors.get(key);
            if (previous == null || previous.kind != e.kind) {
                previous = new KeyError(e.kind, now);
                keyErrors.put(key, previous);
            }
            if (now - previous.since >= e.kind.readerWaitNs) {
                throw new Refusal("unwrap", e.getMessage());
            }
            throw e;
        }
        keyErrors.remove(key);
        if (dataKey.length != DataKey.LENGTH) {
            throw new Refusal(
                    "unwrap",
                    "the record's data key is not a 256-bit key, so the record cannot be "
                            + "decrypted");
        }
        Session session = Session.open(parsed, dataKey);
        if (session == null) {
            throw new Refusal(
                    "commitment",
                    "the record's data key does not match its key commitment: the record is "
                            + "damaged or forged");
        }
        return session;
    }

    static <K, V> Map<K, V> bounded(int limit) {
        return new LinkedHashMap<K, V>() {
            @Override
            protected boolean removeEldestEntry(Map.Entry<K, V> eldest) {
                return size() > limit;
            }
        };
    }

    /** A cached session and its expiry. */
    private static final class CachedSession {
        final Session session;
        final long until;

        CachedSession(Session session, long until) {
            this.session = session;
            this.until = until;
        }
    }

    /** A cached refusal and its expiry. */
    private static final class CachedRefusal {
        final Refusal refusal;
        final long until;

        CachedRefusal(Refusal refusal, long until) {
            this.refusal = refusal;
            this.until = until;
        }
    }

    /** The kind of error that a key service returns for a key, and since when. */
    private static final class KeyError {
        final KeyProviderException.Kind kind;
        final long since;

        KeyError(KeyProviderException.Kind kind, long since) {
            this.kind = kind;
            this.since = since;
        }
    }
}
