package strongbox.messages;

import java.security.PrivateKey;
import java.util.concurrent.atomic.AtomicInteger;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.SystemRandom;
import strongbox.messages.custody.WrappedKey;

/**
 * Encrypts the records of one topic for a writer, and renews or ends its session as the key service
 * answers. Thread-safe.
 *
 * <ol>
 *   <li>Without a session, the caller requests a data key and waits, or gets an exception.
 *   <li>With one, a background thread requests a data key every few minutes. It replaces the
 *       session if that is due for renewal or its key was rotated. Otherwise it is discarded: the
 *       request only shows that the key may still be used. After an idle time the request is long
 *       overdue, and the caller waits for it: the key may have been rotated or disabled meanwhile.
 *   <li>Without an answer, the session continues for a limited time. After a refusal it ends, once
 *       the refusal has lasted long enough to be believed.
 * </ol>
 */
final class TopicEncryptor {
    static final int MAX_RECORDS = 1 << 30; // per session, so random nonces do not collide
    static final long LIFETIME = 30 * Clock.HOUR;
    static final long MAX_LIFETIME = 48 * Clock.HOUR; // while the key service is unavailable
    static final long REQUEST_INTERVAL = 300 * Clock.SECOND;
    static final long RETRY_INTERVAL = 60 * Clock.SECOND; // after a failed request
    static final long FAILURE_TTL = 10 * Clock.SECOND; // no retry this long, without a session

    private static final Logger LOG = LoggerFactory.getLogger(TopicEncryptor.class);

    /** A writer's settings for one topic. */
    static final class Config {
        String domain;
        String topic;
        String writer;
        PrivateKey signer;
        KeyName key;
        KeyProvider provider;
    }

    private final Config config;
    private final Clock clock;
    private volatile ActiveSession active;
    private String lastError;
    private long noRetryUntil;
    private boolean isUnavailable;

    TopicEncryptor(Config config, Clock clock) {
        this.config = config;
        this.clock = clock;
        noRetryUntil = clock.now();
    }

    /**
     * Returns the encrypted value for a message.
     *
     * @throws NoKeyException when there is no usable data key.
     */
    byte[] encrypt(byte[] message) {
        ActiveSession current = active;
        while (current == null
                || clock.now() - current.nextRequestAt >= 0
                || current.records.getAndIncrement() >= MAX_RECORDS) {
            current = refreshSession(current);
        }
        return current.session.encrypt(message);
    }

    /** Begins a new session under the same data key. */
    synchronized void reset() {
        if (active != null) {
            ActiveSession next = beginSession(active.key, active.createdAt);
            next.nextRequestAt = active.nextRequestAt;
            active = next;
        }
    }

    /**
     * Makes or starts any request to the key service that is due, and returns the session to use.
     */
    private synchronized ActiveSession refreshSession(ActiveSession observed) {
        if (active != observed && active != null) {
            return active; // another thread has replaced the session
        }
        long now = clock.now();
        if (active != null && !active.isUsable(now)) {
            active = null;
        }
        ActiveSession current = active;
        if (current != null && now - current.nextRequestAt < 0) {
            return current; // another thread has made the request
        }
        // During an outage the request runs in the background, so callers do not wait repeatedly.
        if (current != null && (isUnavailable || now - current.nextRequestAt < REQUEST_INTERVAL)) {
            current.nextRequestAt = now + RETRY_INTERVAL;
            clock.runInBackground(() -> requestDataKey(current));
            return current;
        }
        if (current != null || now - noRetryUntil >= 0) {
            requestDataKey(current);
        }
        if (active == null) {
            throw new NoKeyException(
                    "topic "
                            + config.topic
                            + ": the record was not sent, as there is no data key: "
                            + lastError);
        }
        return active;
    }

    /** Requests a data key, and renews, keeps or ends the session according to the answer. */
    private void requestDataKey(ActiveSession current) {
        DataKey key;
        try {
            key = config.provider.newKey(config.key.id, config.domain, config.topic);
        } catch (KeyProviderException e) {
            handleFailure(current, e);
            return;
        }
        synchronized (this) {
            isUnavailable = false;
            if (current != active) {
                return; // it was reset meanwhile
            }
            long now = clock.now();
            if (current == null || current.needsRenewal(now, key)) {
                active = beginSession(key, now);
            } else {
                current.isRefused = false;
                current.nextRequestAt = now + Clock.jitter(REQUEST_INTERVAL, 0.8, 1);
            }
        }
    }

    private synchronized void handleFailure(ActiveSession current, KeyProviderException failure) {
        long now = clock.now();
        lastError = PropertyNames.nameTopic(failure.getMessage(), config.topic);
        noRetryUntil = now + FAILURE_TTL;
        isUnavailable = failure.kind == KeyProviderException.Kind.UNAVAILABLE;
        if (current == null || current != active) {
            return;
        }
        current.nextRequestAt = now + RETRY_INTERVAL;
        boolean isRefusal = failure.kind != KeyProviderException.Kind.UNAVAILABLE;
        if (isRefusal && !current.isRefused) {
            current.refusedSince = now;
        }
        current.isRefused = isRefusal;
        if (isRefusal && now - current.refusedSince >= failure.kind.writerGraceNs) {
            active = null;
            LOG.error(
                    "topic {}: encryption has stopped, and no records can be sent: {}",
                    config.topic,
                    lastError);
        } else {
            long hoursLeft = (current.createdAt + MAX_LIFETIME - now) / Clock.HOUR;
            LOG.warn(
                    "topic {}: the key service failed, so the cached data key is used for up to {} "
                            + "h: {}",
                    config.topic,
                    hoursLeft,
                    lastError);
        }
    }

    private ActiveSession beginSession(DataKey key, long createdAt) {
        WrappedKey wrapped =
                new WrappedKey(
                        config.domain, config.topic, config.key.id, key.version, key.wrapped);
        byte[] salt = SystemRandom.unbuffered(SessionHeader.SALT);
        SessionHeader header = new SessionHeader(salt, config.writer, config.key.scheme, wrapped);
        try {
            Session session = Session.begin(header, key.open, config.signer);
            long nextRequestAt = clock.now() + Clock.jitter(REQUEST_INTERVAL, 0.8, 1);
            return new ActiveSession(session, key, createdAt, nextRequestAt);
        } catch (IllegalArgumentException e) {
            throw new NoKeyException(
                    "topic "
                            + config.topic
                            + ": the record was not sent, as there is no data key: "
                            + e.getMessage());
        }
    }

    /** The active session, with its record count and deadlines. */
    private static final class ActiveSession {
        final Session session;
        final DataKey key;
        final long createdAt;
        final long renewAt;
        final AtomicInteger records = new AtomicInteger();
        volatile long nextRequestAt;
        boolean isRefused;
        long refusedSince;

        ActiveSession(Session session, DataKey key, long createdAt, long nextRequestAt) {
            this.session = session;
            this.key = key;
            this.createdAt = createdAt;
            this.nextRequestAt = nextRequestAt;
            renewAt = createdAt + Clock.jitter(LIFETIME, 0.8, 0.95);
        }

        boolean isUsable(long now) {
            return now - createdAt < MAX_LIFETIME && records.get() < MAX_RECORDS;
        }

        boolean needsRenewal(long now, DataKey latest) {
            return now - renewAt >= 0
                    || records.get() >= MAX_RECORDS / 2
                    || !latest.version.equals(key.version);
        }
    }
}
