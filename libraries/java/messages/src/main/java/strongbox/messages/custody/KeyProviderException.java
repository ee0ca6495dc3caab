package strongbox.messages.custody;

import java.util.concurrent.TimeUnit;

/**
 * Thrown when a key service returns no data key. The message is one line that says what to do, and
 * never quotes the service.
 */
public final class KeyProviderException extends Exception {
    private static final long PROPAGATION_TIME = TimeUnit.MINUTES.toNanos(5);
    // A consumer that waits for 5 minutes, Kafka's max.poll.interval.ms, leaves its group.
    private static final long WITHIN_POLL_INTERVAL = TimeUnit.MINUTES.toNanos(3);
    private static final long FOREVER = Long.MAX_VALUE;

    /** The kind of failure, which decides how long readers wait and writers continue. */
    public enum Kind {
        /** The service did not answer, is temporarily unavailable, or accepts no credentials. */
        UNAVAILABLE(FOREVER, FOREVER),
        /**
         * The service denies access to the key, or knows no such key or version. A wrong policy,
         * namespace or endpoint looks the same, so the record is not at fault and readers never
         * skip it.
         */
        DENIED(FOREVER, PROPAGATION_TIME),
        /** The key or this version was disabled on purpose, which may be undone. */
        DISABLED(WITHIN_POLL_INTERVAL, 0),
        /**
         * The key cannot unwrap this data key, which was wrapped by another key or for another
         * context.
         */
        DAMAGED(0, 0);

        /** How many nanoseconds the failure must persist before a reader refuses the record. */
        public final long readerWaitNs;

        /** How many nanoseconds the failure must persist before a writer ends its session. */
        public final long writerGraceNs;

        Kind(long readerWaitNs, long writerGraceNs) {
            this.readerWaitNs = readerWaitNs;
            this.writerGraceNs = writerGraceNs;
        }
    }

    public final Kind kind;

    public KeyProviderException(Kind kind, String message) {
        super(message, null, false, false);
        this.kind = kind;
    }
}
