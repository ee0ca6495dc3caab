package strongbox;

import java.util.HashMap;
import java.util.Map;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Counts, by listener, the rejected tokens for which Kafka has not logged a failed login yet.
 *
 * <p>Kafka logs one, with the client's address, only if the client acknowledges the rejection. The
 * token validator sees every rejection but no address. So a rejection waits a tick or two for
 * Kafka's line.
 */
final class RejectedTokens {
    /**
     * Finds the listener in a network thread's name. Kafka 3 writes it as {@code
     * ListenerName(NAME)}.
     */
    private static final Pattern NETWORK_THREAD =
            Pattern.compile("network-thread-\\d+-(?:ListenerName\\()?(\\w+)");

    private Map<String, Integer> recent = new HashMap<>();
    private Map<String, Integer> older = new HashMap<>();

    /** Notes a rejection in the calling network thread. */
    synchronized void add() {
        recent.merge(currentListener(), 1, Integer::sum);
    }

    /** Drops a rejection that Kafka has just logged in the calling network thread. */
    synchronized void acknowledge() {
        String listener = currentListener();
        (recent.containsKey(listener) ? recent : older)
                .computeIfPresent(listener, (key, count) -> count > 1 ? count - 1 : null);
    }

    /**
     * Removes each rejection that has waited since before the previous call, and passes its
     * listener to {@code onExpired}.
     */
    void expire(Consumer<String> onExpired) {
        Map<String, Integer> expired;
        synchronized (this) {
            expired = older;
            older = recent;
            recent = new HashMap<>();
        }
        expired.forEach((listener, count) -> {
            for (int index = 0; index < count; index++) {
                onExpired.accept(listener);
            }
        });
    }

    /** Returns the listener of the calling network thread. */
    static String currentListener() {
        Matcher match = NETWORK_THREAD.matcher(Thread.currentThread().getName());
        return match.find() ? match.group(1) : "";
    }
}
