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
 * Writes a Kafka Connect worker's connector and task metrics to a file for node_exporter.
 *
 * <p>Each of a worker's Kafka clients creates a reporter too, so all instances share one registry
 * and one writer.
 */
public final class WorkerMetrics implements MetricsReporter {
    private static final Map<MetricName, KafkaMetric> METRICS = new ConcurrentHashMap<>();
    private static final int WRITE_INTERVAL_S = 15;
    private static ScheduledExecutorService scheduler;

    @Override
    public void configure(Map<String, ?> configs) {
        startWriter(Path.of((String) configs.get("strongbox.metrics")));
    }

    private static synchronized void startWriter(Path file) {
        if (scheduler == null) {
            scheduler = Executors.newSingleThreadScheduledExecutor(task -> {
                Thread thread = new Thread(task, "strongbox-metrics");
                thread.setDaemon(true);
                return thread;
            });
            scheduler.scheduleWithFixedDelay(
                    () -> write(file), 1, WRITE_INTERVAL_S, TimeUnit.SECONDS);
        }
    }

    private static void write(Path file) {
        var samples = new Metrics.Found();
        METRICS.forEach((name, metric) -> samples.collect(name.tags(), () -> {
            String group = name.group().replaceFirst("^connect-", "").replaceFirst("-metrics$", "");
            String fullName = "kafka_connect_" + group + "_" + name.name();
            Object value = metric.metricValue();
            if (value instanceof Number number) {
                samples.add(fullName, name.tags(), number.doubleValue());
            } else if (name.name().equals("status")) {
                Map<String, String> labels = new HashMap<>(name.tags());
                labels.put("status", String.valueOf(value));
                samples.add(fullName, labels, 1);
            }
        }));
        // The counters of AuditLog, named as on brokers.
        KafkaYammerMetrics.defaultRegistry()
                .allMetrics()
                .forEach(
                        (name, metric) ->
                                samples.add(
                                        name.getGroup()
                                                + "_"
                                                + name.getType()
                                                + "_"
                                                + name.getName(),
                                        Map.of(),
                                        metric));
        samples.write(file);
    }

    @Override
    public void init(List<KafkaMetric> metrics) {
        metrics.forEach(this::metricChange);
    }

    @Override
    public void metricChange(KafkaMetric metric) {
        if (metric.metricName()
                .group()
                .matches("connect.*|(source|sink)-task-metrics|task-error-metrics")) {
            METRICS.put(metric.metricName(), metric);
        }
    }

    @Override
    public void metricRemoval(KafkaMetric metric) {
        METRICS.remove(metric.metricName(), metric);
    }

    @Override
    public void close() {}
}
