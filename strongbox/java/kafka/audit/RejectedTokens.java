package strongbox;

import java.util.HashMap;
import java.util.Map;
import java.util.function.Consumer;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Rejected tokens for which Kafka has not logged a failed login yet, by listener.
 *
 * <p>Kafka logs one, with the client's address, only if the client acknowledges the rejection. The token
 * validator sees every rejection but no address. So a rejection waits a tick or two for Kafka's line.
 */
final class RejectedTokens {
    /** Finds the listener in a thread's name, where Kafka 3 wraps it in its class name. */
    private static final Pattern NETWORK_THREAD = Pattern.compile("network-thread-\\d+-(?:ListenerName\\()?(\\w+)");

    private Map<String, Integer> recent = new HashMap<>();
    private Map<String, Integer> older = new HashMap<>();

    /** Notes a rejection in the calling network thread. */
    synchronized void add() {
        recent.merge(listener(), 1, Integer::sum);
    }

    /** Drops a rejection that Kafka has just logged in the calling network thread. */
    synchronized void acknowledge() {
        String listener = listener();
        (recent.containsKey(listener) ? recent : older)
                .computeIfPresent(listener, (same, count) -> count > 1 ? count - 1 : null);
    }

    /** Passes on the listener of each rejection that has waited since before the previous call. */
    void expire(Consumer<String> each) {
        Map<String, Integer> expired;
        synchronized (this) {
            expired = older;
            older = recent;
            recent = new HashMap<>();
        }
        expired.forEach((listener, count) -> {
            for (int at = 0; at < count; at++) {
                each.accept(listener);
            }
        });
    }

    private static String listener() {
        Matcher found = NETWORK_THREAD.matcher(Thread.currentThread().getName());
        return found.find() ? found.group(1) : "";
    }
}
