package strongbox;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/**
 * Writes what a worker of Kafka Connect measures of its connectors and their tasks into a file for
 * node_exporter.
 *
 * <p>Each of a worker's Kafka clients makes a reporter too, so all write together.
 */
public final class WorkerMetrics implements MetricsReporter {
    private static final Map<MetricName, KafkaMetric> ALL = new ConcurrentHashMap<>();
    private static final int WRITES_S = 15;
    private static ScheduledExecutorService clock;

    @Override
    public void configure(Map<String, ?> configs) {
        begin(Path.of((String) configs.get("strongbox.metrics")));
    }

    private static synchronized void begin(Path file) {
        if (clock == null) {
            clock = Executors.newSingleThreadScheduledExecutor(work -> {
                Thread made = new Thread(work, "strongbox-metrics");
                made.setDaemon(true);
                return made;
            });
            clock.scheduleWithFixedDelay(() -> write(file), 1, WRITES_S, TimeUnit.SECONDS);
        }
    }

    private static void write(Path file) {
        var found = new Metrics.Found();
        ALL.forEach((name, metric) -> found.read(name.tags(), () -> {
            String of = name.group().replaceFirst("^connect-", "").replaceFirst("-metrics$", "");
            String full = "kafka_connect_" + of + "_" + name.name();
            Object value = metric.metricValue();
            if (value instanceof Number number) {
                found.add(full, name.tags(), number.doubleValue());
            } else if (name.name().equals("status")) {
                Map<String, String> labels = new HashMap<>(name.tags());
                labels.put("status", String.valueOf(value));
                found.add(full, labels, 1);
            }
        }));
        // The counters of AuditLog, named as on brokers.
        KafkaYammerMetrics.defaultRegistry().allMetrics().forEach((name, metric) ->
                found.add(name.getGroup() + "_" + name.getType() + "_" + name.getName(), Map.of(), metric));
        found.write(file);
    }

    @Override
    public void init(List<KafkaMetric> metrics) {
        metrics.forEach(this::metricChange);
    }

    @Override
    public void metricChange(KafkaMetric metric) {
        if (metric.metricName().group().matches("connect.*|(source|sink)-task-metrics|task-error-metrics")) {
            ALL.put(metric.metricName(), metric);
        }
    }

    @Override
    public void metricRemoval(KafkaMetric metric) {
        ALL.remove(metric.metricName(), metric);
    }

    @Override
    public void close() {}
}
