package strongbox.messages;

import java.util.HashMap;
import java.util.Map;
import java.util.Set;

/**
 * Looks up a setting's value by topic name or prefix pattern.
 *
 * <p>A name that ends in {@code *} applies to all topics with that prefix, such as those that Kafka
 * Streams creates. The topic's own name wins, and then the longest pattern.
 */
final class ByTopic<V> {
    private static final String WILDCARD = "*";

    private final Map<String, V> values;

    ByTopic(Map<String, V> values) {
        this.values = new HashMap<>(values);
    }

    /** Returns the value that applies to the topic, or null. */
    V of(String topic) {
        return values.get(bestMatch(topic));
    }

    /**
     * Returns the name or pattern that applies to a topic, or to all topics of a pattern; null when
     * there is none.
     */
    String bestMatch(String topic) {
        String name = topic;
        for (int end = topic.length(); !hasEntry(name) && end > 0; end--) {
            name = topic.substring(0, end) + WILDCARD;
        }
        return hasEntry(name) ? name : null;
    }

    boolean hasEntry(String topic) {
        return values.containsKey(topic);
    }

    /** Returns the names and patterns as the settings spell them. */
    Set<String> topics() {
        return values.keySet();
    }

    static boolean isName(String topic) {
        String name = topic.endsWith(WILDCARD) ? topic.substring(0, topic.length() - 1) : topic;
        return SessionHeader.TOPIC.matcher(name).matches();
    }
}
