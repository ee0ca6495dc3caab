package strongbox.messages;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps an Error in one thread's poll from losing records. Kafka's consumer expects none:
 *
 * <ol>
 *   <li>It advances its position in one partition before it deserializes the records of the next. An
 *       Error discards what it has collected, and a later commit would skip that. After an
 *       exception, however, it returns those records, and tries the failed one in its next poll.
 *       Only if it has collected nothing does the application get the exception.
 *   <li>After an Error, its next poll goes on with the record after the failed one.
 * </ol>
 */
final class CurrentPoll {
    private static final Logger LOG = LoggerFactory.getLogger(DecryptingDeserializer.class);
    private static final ThreadLocal<CurrentPoll> BY_THREAD =
            ThreadLocal.withInitial(CurrentPoll::new);
    /** A consumer tries a failed record once more before its poll returns. */
    private static final int ATTEMPTS_PER_POLL = 2;

    /** The deserializer that has returned a value since the last poll ended, or null. */
    private Object collector;
    private int attempts;
    private final List<Failure> failures = new ArrayList<>();

    private record Failure(Object deserializer, Error error, BooleanSupplier isConsumerOpen) {}

    static CurrentPoll ofThisThread() {
        return BY_THREAD.get();
    }

    void noteValueOf(Object deserializer) {
        collector = deserializer;
        attempts = 0;
    }

    /** Counts a failure, and returns whether this poll has records to return before it. */
    boolean canDeferFailureOf(Object deserializer) {
        return collector == deserializer && ++attempts <= ATTEMPTS_PER_POLL;
    }

    /** Called by {@link PlaintextGuard}, as a deserializer cannot see where a poll ends. */
    void end() {
        collector = null;
    }

    /** Notes the Error that ends this poll. */
    void fail(Object deserializer, Error error, BooleanSupplier isConsumerOpen) {
        failures.add(new Failure(deserializer, error, isConsumerOpen));
    }

    /** Whether an Error has ended a poll of a consumer that is still open. */
    boolean hasFailed() {
        if (failures.isEmpty()) {
            return false;
        }
        failures.removeIf(failure -> !failure.isConsumerOpen.getAsBoolean());
        return !failures.isEmpty();
    }

    boolean hasFailedIn(Object deserializer) {
        return hasFailed() && failures.stream().anyMatch(it -> it.deserializer == deserializer);
    }

    /**
     * Reports the failure and never returns. To throw would lose the record, also at an interrupt:
     * this poll may have moved the position past it, which a commit at revocation then stores.
     */
    void blockForever() {
        String message =
                failures.get(0).error
                        + ". The application has polled again, which would skip that record. Now "
                        + "this consumer blocks until its process is killed: close a consumer "
                        + "after an Error";
        if (LOG.isErrorEnabled()) {
            LOG.error("{}", message);
        } else { // as without an SLF4J binding
            System.err.println(message);
        }
        while (true) {
            LockSupport.park();
            Thread.interrupted(); // or it would not park again
        }
    }
}
