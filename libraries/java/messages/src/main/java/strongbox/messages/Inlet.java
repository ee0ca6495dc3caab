package strongbox.messages;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.security.interfaces.ECPublicKey;
import java.time.LocalDate;
import java.time.ZoneOffset;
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
import strongbox.messages.custody.Custodian;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.NotServed;

/**
 * Validates and decrypts the records of one topic for a reader, and caches their sessions.
 * Thread-safe.
 *
 * <p>The checks run in the order of docs/message-format.md.
 */
final class Inlet {
    static final int OPENED = 4096; // size of the session cache
    static final int REFUSED = 1024;
    static final long KEEP = 48 * Clock.HOUR;
    static final long KEEP_REFUSED = 300 * Clock.SECOND;
    private static final String SKIP_ADVICE =
            ". If that cannot be fixed, skip records and restart: for all records of this key, "
                    + "remove it from strongbox.keys.TOPIC; for this writer session only, add %s "
                    + "to strongbox.skip.sessions";
    private static final long MAX_RETRY_DELAY = 30 * Clock.SECOND;
    private static final int RECENT_SLOTS = 1024; // a power of 2
    private static final int SALT_AT = 7;

    private static final Logger LOG = LoggerFactory.getLogger(Inlet.class);

    /** A reader's settings for one topic. */
    static final class Accepted {
        String domain;
        String topic;
        String origin; // the topic that records were written to; differs if a mirror renames it
        Declaration declared; // of the origin
        Set<String> skipped; // sessions whose records are refused
        Map<String, Custodian> custodians; // by scheme
    }

    private final Accepted accepted;
    private final Clock clock;
    private final ReentrantLock lock = new ReentrantLock();
    private final Map<ByteBuffer, Opened> opened = bounded(OPENED);
    private final Map<ByteBuffer, Refused> refused = bounded(REFUSED);
    private final Map<String, Told> keyErrors = bounded(REFUSED);
    // Indexed by two bytes of the salt, to find most sessions without the lock.
    private final Opened[] recent = new Opened[RECENT_SLOTS];
    private final AtomicLong clearTaken = new AtomicLong();

    Inlet(Accepted accepted, Clock clock) {
        this.accepted = accepted;
        this.clock = clock;
    }

    /**
     * Returns the message in a record's value, waiting for the key service if necessary.
     *
     * @throws RefusedException when the record fails a check.
     * @throws StoppedError when the wait ended.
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
                    accepted.topic,
                    "the record fails AES-GCM authentication: it was modified after encryption");
        } catch (Refusal e) {
            throw new RefusedException(e.reason, accepted.topic, e.getMessage());
        }
    }

    long clearTaken() {
        return clearTaken.get();
    }

    /** Returns the names of the record headers that an inner deserializer may see. */
    Set<String> headers() {
        return accepted.declared.headers;
    }

    /** Returns a session's ID in logs and settings, which is its salt in hexadecimal. */
    private static String sessionId(byte[] head) {
        return String.format("%032x", new BigInteger(1, head, SALT_AT, Head.SALT));
    }

    private Session findRecentSession(byte[] value, int from, int length) {
        if (length < SALT_AT + 2) {
            return null;
        }
        Opened entry = recent[slot(value, from)];
        return entry != null
                        && entry.session.matchesHead(value, from, length)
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
        byte[] head;
        try {
            head = Head.split(value, from, length);
        } catch (Refusal e) {
            if (e.reason.equals("clear") && acceptPlaintext()) {
                return null;
            }
            throw e;
        }
        for (long delay = Clock.SECOND; ; delay = Math.min(2 * delay, MAX_RETRY_DELAY)) {
            try {
                Opened entry = getOrOpenSession(head);
                recent[slot(head, 0)] = entry;
                return entry.session;
            } catch (NotServed e) {
                String advice =
                        e.meaning == NotServed.Meaning.DENIED ? SKIP_ADVICE : " (session %s)";
                LOG.warn(
                        "topic {}: decryption is waiting for the key service: {}{}",
                        accepted.topic,
                        e.getMessage(),
                        String.format(advice, sessionId(head)));
            }
            clock.pause(waiter, Clock.jitter(delay, 0.5, 1));
        }
    }

    private boolean acceptPlaintext() {
        LocalDate until = accepted.declared.clearUntil;
        if (until == null || LocalDate.now(ZoneOffset.UTC).isAfter(until)) {
            return false;
        }
        long count = clearTaken.incrementAndGet();
        if (Long.bitCount(count) == 1) {
            LOG.warn(
                    "topic {}: plaintext records accepted: {} (strongbox.clear.until allows them "
                            + "until {})",
                    accepted.topic,
                    count,
                    until);
        }
        return true;
    }

    /**
     * Returns the cached session of a head, or opens it. The lock lets one thread call the key
     * service, and the others use its result.
     */
    private Opened getOrOpenSession(byte[] data) throws Refusal, NotServed {
        try {
            lock.lockInterruptibly();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new StoppedError("the thread was interrupted while waiting for the key service");
        }
        try {
            ByteBuffer head = ByteBuffer.wrap(data);
            long now = clock.now();
            Opened cached = opened.get(head);
            if (cached != null && now - cached.until < 0) {
                return cached;
            }
            Refused previous = refused.get(head);
            if (previous != null && now - previous.until < 0) {
                throw previous.refusal;
            }
            Head.Parsed parsed = Head.parse(data); // not cached: a damaged head may be long
            try {
                checkHead(parsed);
                Opened entry = new Opened(unwrapSession(parsed), now + KEEP);
                opened.remove(head);
                opened.put(head, entry);
                return entry;
            } catch (Refusal e) {
                refused.remove(head);
                refused.put(head, new Refused(e, now + KEEP_REFUSED));
                throw e;
            }
        } finally {
            lock.unlock();
        }
    }

    /** Runs all checks that need no key service. */
    private void checkHead(Head.Parsed parsed) throws Refusal {
        Head head = parsed.head;
        if (!head.key.topic.equals(accepted.origin)) {
            throw new Refusal(
                    "topic",
                    String.format(
                            "the record was encrypted for topic %s: if it was mirrored from there, "
                                    + "set strongbox.renamed.%s = %s",
                            head.key.topic, accepted.topic, head.key.topic));
        }
        if (!head.key.domain.equals(accepted.domain)) {
            throw new Refusal(
                    "domain",
                    "the record was encrypted with strongbox.domain = "
                            + head.key.domain
                            + ", but this reader has "
                            + accepted.domain);
        }
        KeyName key = new KeyName(head.scheme, head.key.keyId);
        if (!accepted.declared.keys.contains(key)) {
            throw new Refusal(
                    "key", key + ", the record's key, is not in strongbox.keys." + accepted.origin);
        }
        List<ECPublicKey> writers = accepted.declared.writers.get(head.writer);
        if (writers == null) {
            throw new Refusal(
                    "writer",
                    head.writer
                            + ", the record's writer, is not in strongbox.writers."
                            + accepted.origin);
        }
        if (writers.stream().noneMatch(writer -> Session.isSigned(parsed, writer))) {
            throw new Refusal(
                    "signature",
                    head.writer
                            + " has no public key in strongbox.writers.TOPIC that verifies the "
                            + "record's signature: update this reader's settings, unless the "
                            + "record is forged");
        }
        String session = sessionId(parsed.all);
        if (accepted.skipped.contains(session)) {
            throw new Refusal("skipped", "session " + session + " is in strongbox.skip.sessions");
        }
    }

    private Session unwrapSession(Head.Parsed parsed) throws Refusal, NotServed {
        Head head = parsed.head;
        String key = head.scheme + "," + head.key.keyId + "," + head.key.version;
        byte[] dataKey;
        try {
            dataKey = accepted.custodians.get(head.scheme).unwrap(head.key);
        } catch (NotServed e) {
            long now = clock.now();
            Told previous = keyErrors.get(key);
            if (previous == null || previous.meaning != e.meaning) {
                previous = new Told(e.meaning, now);
                keyErrors.put(key, previous);
            }
            if (now - previous.since >= e.meaning.readerWaits) {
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
    private static final class Opened {
        final Session session;
        final long until;

        Opened(Session session, long until) {
            this.session = session;
            this.until = until;
        }
    }

    /** A cached refusal and its expiry. */
    private static final class Refused {
        final Refusal refusal;
        final long until;

        Refused(Refusal refusal, long until) {
            this.refusal = refusal;
            this.until = until;
        }
    }

    /** The kind of error that a key service returns for a key, and since when. */
    private static final class Told {
        final NotServed.Meaning meaning;
        final long since;

        Told(NotServed.Meaning meaning, long since) {
            this.meaning = meaning;
            this.since = since;
        }
    }
}
