package strongbox;

import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistryListener;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/**
 * Tracks the topics with a replica on this broker, which are the only ones that it can read or
 * write.
 *
 * <p>Kafka authorizes a name before it looks up the topic, and gives an authorizer no metadata. But
 * it registers metrics for each log that it opens, so this class listens for those.
 */
final class LocalTopics implements MetricsRegistryListener {
    private static final Pattern LOG_SIZE_METRIC =
            Pattern.compile("kafka\\.log:type=Log,name=Size,.*?\\btopic=([^,]+)");
    private static final int MIN_REBUILD_SIZE = 10_000;

    private volatile Set<String> names = ConcurrentHashMap.newKeySet();
    private int rebuildAt = MIN_REBUILD_SIZE;

    boolean contains(String topic) {
        return names.contains(topic);
    }

    @Override
    public synchronized void onMetricAdded(MetricName name, Metric metric) {
        if (names.size() >= rebuildAt) {
            Set<String> current = ConcurrentHashMap.newKeySet();
            KafkaYammerMetrics.defaultRegistry()
                    .allMetrics()
                    .keySet()
                    .forEach(metricName -> addTopicOf(metricName, current));
            names = current;
            rebuildAt = MIN_REBUILD_SIZE + 2 * current.size();
        }
        addTopicOf(name, names);
    }

    private static void addTopicOf(MetricName name, Set<String> topics) {
        Matcher match = LOG_SIZE_METRIC.matcher(name.getMBeanName());
        if (match.lookingAt()) {
            topics.add(match.group(1));
        }
    }

    @Override
    public void onMetricRemoved(MetricName name) {
        // Other partitions of the topic may remain. Deleted topics go when the set is rebuilt.
    }
}
