package strongbox;

import com.yammer.metrics.core.Counter;
import com.yammer.metrics.core.Gauge;
import com.yammer.metrics.core.Histogram;
import com.yammer.metrics.core.Metered;
import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.Sampling;
import com.yammer.metrics.core.Summarizable;
import com.yammer.metrics.stats.Snapshot;
import java.io.IOException;
import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListConsumerGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Writes a broker's or controller's metrics, and the lag of consumer groups, to a file for
 * node_exporter. The metrics have the names that Strimzi's reporter gives them.
 *
 * <p>Metrics per topic, partition or client are left out, as their number is unbounded.
 */
public final class Metrics implements MetricsReporter {
    private static final Logger LOG = LoggerFactory.getLogger(Metrics.class);
    private static final Set<String> UNBOUNDED_LABELS =
            Set.of(
                    "topic",
                    "partition",
                    "clientId",
                    "client-id",
                    "clientSoftwareName",
                    "user",
                    "userName",
                    "ip",
                    "brokerHost",
                    "BrokerId",
                    "broker-id",
                    "node-id",
                    "fetcherId",
                    "version",
                    "group");
    private static final List<String> ADDITIVE_SUFFIXES =
            List.of("count", "total", "rate", "connections");
    private static final Pattern NOT_ALPHANUMERIC = Pattern.compile("[^a-zA-Z0-9]+");
    private static final double[] QUANTILES = {0.5, 0.99};
    private static final int WRITE_INTERVAL_S = 15;
    private static final int LAG_INTERVAL_S = 60;

    // Two threads: the lag query waits while a broker starts, and must not delay the writes.
    private final ScheduledExecutorService scheduler = Executors.newScheduledThreadPool(2, task -> {
        Thread thread = new Thread(task, "strongbox-metrics");
        thread.setDaemon(true);
        return thread;
    });
    private final Map<MetricName, KafkaMetric> kafkaMetrics = new ConcurrentHashMap<>();
    private final GroupActivity activity = new GroupActivity();
    private Path file;
    private volatile List<GroupActivity.Lag> lags = List.of();
    private volatile Boolean isLagComplete; // null until the first query has ended
    private Admin admin;

    @Override
    public void configure(Map<String, ?> configs) {
        file = Path.of((String) configs.get("strongbox.metrics"));
        scheduler.scheduleWithFixedDelay(this::write, 1, WRITE_INTERVAL_S, TimeUnit.SECONDS);
        if (configs.get("strongbox.client") instanceof String clientConfig) {
            int brokerId = Integer.parseInt(String.valueOf(configs.get("strongbox.broker")));
            scheduler.scheduleWithFixedDelay(
                    () -> updateLag(Path.of(clientConfig), brokerId),
                    WRITE_INTERVAL_S,
                    LAG_INTERVAL_S,
                    TimeUnit.SECONDS);
        }
    }

    @Override
    public void init(List<KafkaMetric> metrics) {
        metrics.forEach(this::metricChange);
    }

    @Override
    public void metricChange(KafkaMetric metric) {
        kafkaMetrics.put(metric.metricName(), metric);
    }

    @Override
    public void metricRemoval(KafkaMetric metric) {
        kafkaMetrics.remove(metric.metricName());
    }

    @Override
    public void close() {
        scheduler.shutdownNow();
    }

    private void write() {
        var samples = new Found();
        KafkaYammerMetrics.defaultRegistry().allMetrics().forEach((name, metric) -> {
            if (name.getMBeanName().contains(",topic=")) {
                return; // each partition has about ten, so they are not even parsed
            }
            Map<String, String> labels = new HashMap<>();
            for (String part : name.getMBeanName().replace(':', ',').split(",")) {
                int equalsAt = part.indexOf('=');
                if (equalsAt > 0) {
                    labels.put(part.substring(0, equalsAt), part.substring(equalsAt + 1));
                }
            }
            labels.keySet().removeAll(Set.of("type", "name"));
            String fullName = name.getGroup() + "_" + name.getType() + "_" + name.getName();
            samples.collect(labels, () -> samples.add(fullName, labels, metric));
        });
        kafkaMetrics.forEach(
                (name, metric) ->
                        samples.collect(
                                name.tags(),
                                () -> {
                                    if (metric.metricValue() instanceof Number value) {
                                        samples.add(
                                                "kafka_server_" + name.group() + "_" + name.name(),
                                                name.tags(),
                                                value.doubleValue());
                                    }
                                }));
        for (var lag : lags) {
            var labels = Map.of("consumergroup", lag.group());
            samples.add("kafka_consumergroup_lag", labels, lag.messages());
            samples.add(
                    "strongbox_consumergroup_active_timestamp_seconds", labels, lag.lastActiveS());
        }
        if (isLagComplete != null) {
            samples.add("strongbox_consumer_lag_query_success", Map.of(), isLagComplete ? 1 : 0);
        }
        samples.write(file);
    }

    /** The samples for one version of the file, by metric name and labels. */
    static final class Found {
        private final Map<String, Map<String, Double>> values = new TreeMap<>();

        void write(Path file) {
            collect(Map.of(), this::addCertificates);
            for (BackgroundTask task : BackgroundTask.all()) {
                var labels = Map.of("task", task.name);
                add("strongbox_task_success_age_seconds", labels, task.secondsSinceSuccess());
            }
            collect(Map.of(), () -> JvmMetrics.addMemory(this));
            collect(Map.of(), () -> JvmMetrics.addPauses(this));
            collect(Map.of(), () -> JvmMetrics.addDescriptors(this));
            try {
                Path next = file.resolveSibling("next");
                Files.writeString(next, render());
                Files.setPosixFilePermissions(next, PosixFilePermissions.fromString("rw-r-----"));
                Files.move(next, file, StandardCopyOption.ATOMIC_MOVE);
            } catch (IOException | RuntimeException failed) {
                // The failure shows in the file's age.
            }
        }

        private void addCertificates() {
            for (String subject : CertificatesInUse.listOutdatedSubjects()) {
                add("strongbox_client_certificate_outdated", Map.of("subject", subject), 1);
            }
            // A broker cannot tell workers and connectors, which reload their certificates, from
            // applications. The alert leaves out these subjects.
            for (String subject : RenewedTls.listOwnSubjects()) {
                add("strongbox_certificate_reloadable", Map.of("subject", subject), 1);
            }
            for (RevokedCertificates.Crl crl : RevokedCertificates.current().crls) {
                add(
                        "strongbox_crl_next_update_timestamp_seconds",
                        Map.of("listener", crl.listener(), "issuer", crl.issuer().getName()),
                        crl.nextUpdate());
            }
        }

        /**
         * Runs the collector of one metric, unless it has an unbounded label. A metric that cannot
         * be read does not affect the others.
         */
        void collect(Map<String, String> labels, Runnable collector) {
            if (!Collections.disjoint(labels.keySet(), UNBOUNDED_LABELS)) {
                return;
            }
            try {
                collector.run();
            } catch (RuntimeException unreadable) {
                // Kafka has gauges that fail during startup and shutdown.
            }
        }

        void add(String name, Map<String, String> labels, Metric metric) {
            if (metric instanceof Gauge<?> gauge) {
                if (gauge.value() instanceof Number value) {
                    add(name, labels, value.doubleValue());
                }
            } else if (metric instanceof Counter counter) {
                add(name, labels, counter.count());
            } else if (metric instanceof Sampling sampling
                    && metric instanceof Summarizable summary) {
                long count =
                        metric instanceof Metered meter
                                ? meter.count()
                                : ((Histogram) metric).count();
                if (count == 0) {
                    return; // such as for a request type that no client has sent
                }
                add(name + "_count", labels, count);
                add(name + "_sum", labels, summary.sum());
                Snapshot snapshot = sampling.getSnapshot();
                for (double quantile : QUANTILES) {
                    Map<String, String> withQuantile = new HashMap<>(labels);
                    withQuantile.put("quantile", String.valueOf(quantile));
                    add(name, withQuantile, snapshot.getValue(quantile));
                }
            } else if (metric instanceof Metered meter) {
                add(name + "_total", labels, meter.count());
            }
        }

        void add(String name, Map<String, String> labels, double value) {
            if (Double.isNaN(value)) {
                return;
            }
            // Each network processor of a listener has its own metrics, which are merged here.
            String labelText =
                    labels.entrySet().stream()
                            .filter(label -> !label.getKey().equals("networkProcessor"))
                            .map(
                                    label ->
                                            sanitizeName(label.getKey())
                                                    + "=\""
                                                    + label.getValue()
                                                            .replace("\\", "\\\\")
                                                            .replace("\"", "\\\"")
                                                            .replace("\n", "\\n")
                                                    + "\"")
                            .sorted()
                            .collect(Collectors.joining(","));
            boolean isAdditive = ADDITIVE_SUFFIXES.stream().anyMatch(name::endsWith);
            values.computeIfAbsent(
                            sanitizeName(name).toLowerCase(Locale.ROOT), any -> new TreeMap<>())
                    .merge(labelText, value, isAdditive ? Double::sum : Math::max);
        }

        private static String sanitizeName(String name) {
            return NOT_ALPHANUMERIC.matcher(name).replaceAll("_");
        }

        private String render() {
            var text = new StringBuilder();
            values.forEach(
                    (name, byLabels) ->
                            byLabels.forEach(
                                    (labels, value) ->
                                            text.append(name)
                                                    .append('{')
                                                    .append(labels)
                                                    .append("} ")
                                                    .append(value)
                                                    .append('\n')));
            return text.toString();
        }
    }

    /**
     * Updates the lag of consumer groups. Only the broker with the lowest ID queries and reports
     * it. Every broker reports whether its part of the query succeeded.
     */
    private void updateLag(Path clientConfig, int brokerId) {
        List<Throwable> failures = new ArrayList<>();
        try {
            if (admin == null) {
                var settings = new Properties();
                try (Reader reader = Files.newBufferedReader(clientConfig)) {
                    settings.load(reader);
                }
                settings.put("ssl.engine.factory.class", RenewedTls.class.getName());
                admin = Admin.create(settings);
            }
            boolean hasLowestId =
                    admin.describeCluster().nodes().get().stream()
                            .noneMatch(node -> node.id() < brokerId);
            var query = hasLowestId ? lag(admin, failures) : GroupActivity.Query.NONE;
            lags = activity.update(query, System.currentTimeMillis() / 1000);
        } catch (InterruptedException closing) {
            return;
        } catch (ExecutionException | IOException | RuntimeException | Error failed) {
            // An Error that escaped would cancel all later queries, and freeze the last result.
            lags = List.of();
            failures.add(0, failed);
        }
        if (!failures.isEmpty() && !Boolean.FALSE.equals(isLagComplete)) {
            LOG.warn(
                    "The lag of consumer groups is missing or incomplete: {}",
                    failures.get(0).toString());
        }
        isLagComplete = failures.isEmpty();
    }

    /**
     * Returns the lag in messages and the activity of all groups. Partitions and groups whose
     * offsets are unavailable are left out, and the reasons are added to {@code failures}.
     */
    private static GroupActivity.Query lag(Admin admin, List<Throwable> failures)
            throws ExecutionException, InterruptedException {
        Set<String> withMembers = new HashSet<>();
        var groups =
                Groups.listCommittingGroups(admin, withMembers, failures).stream()
                        .collect(
                                Collectors.toMap(
                                        group -> group,
                                        group -> new ListConsumerGroupOffsetsSpec()));
        var offsets = admin.listConsumerGroupOffsets(groups);
        Map<String, Map<TopicPartition, OffsetAndMetadata>> committed =
                awaitSuccessful(groups.keySet(), offsets::partitionsToOffsetAndMetadata, failures);
        // Skip deleted topics: no broker would answer for their end offsets.
        Set<String> topics =
                admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        var partitions =
                committed.values().stream()
                        .flatMap(groupOffsets -> groupOffsets.keySet().stream())
                        .filter(partition -> topics.contains(partition.topic()))
                        .distinct()
                        .collect(
                                Collectors.toMap(
                                        partition -> partition, partition -> OffsetSpec.latest()));
        var endOffsets =
                awaitSuccessful(
                        partitions.keySet(),
                        admin.listOffsets(partitions)::partitionResult,
                        failures);
        Map<String, Long> lagByGroup =
                new HashMap<>(Groups.fetchShareGroupLag(admin, withMembers, failures));
        committed.forEach(
                (group, groupOffsets) ->
                        groupOffsets.forEach(
                                (partition, position) -> {
                                    if (position != null && endOffsets.containsKey(partition)) {
                                        lagByGroup.merge(
                                                group,
                                                Math.max(
                                                        0,
                                                        endOffsets.get(partition).offset()
                                                                - position.offset()),
                                                Long::sum);
                                    }
                                }));
        Map<String, Long> positions = new HashMap<>();
        committed.forEach((group, groupOffsets) -> groupOffsets.values().stream()
                .filter(Objects::nonNull)
                .forEach(position -> positions.merge(group, position.offset(), Long::sum)));
        return new GroupActivity.Query(lagByGroup, positions, withMembers);
    }

    /**
     * Waits for each key's future and returns the results of those that succeed. That leaves out
     * offline partitions, and the groups whose offsets those store; their errors are added to
     * {@code failures}.
     */
    static <K, V> Map<K, V> awaitSuccessful(
            Set<K> keys, Function<K, KafkaFuture<V>> futureOf, List<Throwable> failures)
            throws InterruptedException {
        Map<K, V> results = new HashMap<>();
        for (K key : keys) {
            try {
                results.put(key, futureOf.apply(key).get());
            } catch (ExecutionException failed) {
                failures.add(failed);
            }
        }
        return results;
    }
}
