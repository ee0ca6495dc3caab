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
 * The topics with a replica on this broker, which are the only ones that it can read or write.
 *
 * <p>Kafka authorizes a name before it looks for the topic, and gives an authorizer no metadata. But it
 * registers metrics for each log that it opens.
 */
final class LocalTopics implements MetricsRegistryListener {
    private static final Pattern LOG = Pattern.compile("kafka\\.log:type=Log,name=Size,.*?\\btopic=([^,]+)");
    private static final int FEW = 10_000;

    private volatile Set<String> names = ConcurrentHashMap.newKeySet();
    private int rebuildAt = FEW;

    boolean contains(String topic) {
        return names.contains(topic);
    }

    @Override
    public synchronized void onMetricAdded(MetricName name, Metric metric) {
        if (names.size() >= rebuildAt) {
            Set<String> current = ConcurrentHashMap.newKeySet();
            KafkaYammerMetrics.defaultRegistry().allMetrics().keySet().forEach(each -> add(each, current));
            names = current;
            rebuildAt = FEW + 2 * current.size();
        }
        add(name, names);
    }

    private static void add(MetricName name, Set<String> to) {
        Matcher found = LOG.matcher(name.getMBeanName());
        if (found.lookingAt()) {
            to.add(found.group(1));
        }
    }

    @Override
    public void onMetricRemoved(MetricName name) {
        // Other partitions of the topic may remain. Deleted topics go when the set is rebuilt.
    }
}
