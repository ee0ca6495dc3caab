package strongbox.messages;

import java.util.HashMap;
import java.util.Map;
import java.util.Set;

/**
 * Values of settings for topics. A name that ends in {@code *} is for all topics that begin so,
 * such as those that Kafka Streams makes; the longest such name wins, and the topic's own over all.
 */
final class ByTopic<V> {
    private static final String ALL = "*";

    private final Map<String, V> values;

    ByTopic(Map<String, V> values) {
        this.values = new HashMap<>(values);
    }

    /** Null when there is none. */
    V of(String topic) {
        return values.get(closest(topic));
    }

    /** The name that wins for a topic, or for all topics of a pattern; null when there is none. */
    String closest(String topic) {
        String name = topic;
        for (int end = topic.length(); !names(name) && end > 0; end--) {
            name = topic.substring(0, end) + ALL;
        }
        return names(name) ? name : null;
    }

    boolean names(String topic) {
        return values.containsKey(topic);
    }

    /** As they stand in the settings. */
    Set<String> topics() {
        return values.keySet();
    }

    static boolean isName(String topic) {
        String name = topic.endsWith(ALL) ? topic.substring(0, topic.length() - 1) : topic;
        return Head.TOPIC.matcher(name).matches();
    }
}
