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
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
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

/**
 * Writes what a broker or controller measures into a file for node_exporter, by the names that
 * Strimzi's reporter has for it, and how far consumer groups are behind.
 *
 * <p>Of topics, partitions and clients there may be any number, so nothing is told of each.
 */
public final class Metrics implements MetricsReporter {
    private static final Set<String> COUNTLESS = Set.of(
            "topic", "partition", "clientId", "client-id", "clientSoftwareName", "user", "userName",
            "ip", "brokerHost", "BrokerId", "broker-id", "node-id", "fetcherId", "version", "group");
    private static final double[] QUANTILES = {0.5, 0.99};
    private static final int WRITES_S = 15;
    private static final int ASKS_S = 60;
    private static final int MOST_GROUPS = 100;

    // Asking waits for a broker that still starts, and writing does not.
    private final ScheduledExecutorService clock = Executors.newScheduledThreadPool(2, work -> {
        Thread made = new Thread(work, "strongbox-metrics");
        made.setDaemon(true);
        return made;
    });
    private final Map<MetricName, KafkaMetric> own = new ConcurrentHashMap<>();
    private Path file;
    private volatile Map<String, Long> behind = Map.of();
    private Admin admin;

    @Override
    public void configure(Map<String, ?> configs) {
        file = Path.of((String) configs.get("strongbox.metrics"));
        clock.scheduleWithFixedDelay(this::write, 1, WRITES_S, TimeUnit.SECONDS);
        if (configs.get("strongbox.client") instanceof String client) {
            int id = Integer.parseInt(String.valueOf(configs.get("strongbox.broker")));
            clock.scheduleWithFixedDelay(() -> ask(Path.of(client), id), WRITES_S, ASKS_S, TimeUnit.SECONDS);
        }
    }

    @Override
    public void init(List<KafkaMetric> metrics) {
        metrics.forEach(this::metricChange);
    }

    @Override
    public void metricChange(KafkaMetric metric) {
        own.put(metric.metricName(), metric);
    }

    @Override
    public void metricRemoval(KafkaMetric metric) {
        own.remove(metric.metricName());
    }

    @Override
    public void close() {
        clock.shutdownNow();
    }

    private void write() {
        var found = new Found();
        KafkaYammerMetrics.defaultRegistry().allMetrics().forEach((name, metric) -> {
            Map<String, String> labels = new HashMap<>();
            for (String word : name.getMBeanName().split("[:,]")) {
                int at = word.indexOf('=');
                if (at > 0) {
                    labels.put(word.substring(0, at), word.substring(at + 1));
                }
            }
            labels.keySet().removeAll(Set.of("type", "name"));
            String full = name.getGroup() + "_" + name.getType() + "_" + name.getName();
            found.read(labels, () -> found.add(full, labels, metric));
        });
        own.forEach((name, metric) -> found.read(name.tags(), () -> {
            if (metric.metricValue() instanceof Number value) {
                found.add("kafka_server_" + name.group() + "_" + name.name(), name.tags(), value.doubleValue());
            }
        }));
        behind.forEach((group, messages) ->
                found.add("kafka_consumergroup_lag", Map.of("consumergroup", group), messages));
        found.write(file);
    }

    /** What was measured, by name and labels. */
    static final class Found {
        private final Map<String, Map<String, Double>> values = new TreeMap<>();

        void write(Path file) {
            try {
                Path next = file.resolveSibling("next");
                Files.writeString(next, text());
                Files.setPosixFilePermissions(next, PosixFilePermissions.fromString("rw-r-----"));
                Files.move(next, file, StandardCopyOption.ATOMIC_MOVE);
            } catch (IOException | RuntimeException later) {
                // The file's age tells of it.
            }
        }

        /** Not of what there may be any number of. One that cannot be read costs no other. */
        void read(Map<String, String> labels, Runnable one) {
            if (!Collections.disjoint(labels.keySet(), COUNTLESS)) {
                return;
            }
            try {
                one.run();
            } catch (RuntimeException unreadable) {
                // Kafka has gauges that fail while it starts or ends.
            }
        }

        void add(String name, Map<String, String> labels, Metric metric) {
            if (metric instanceof Gauge<?> gauge) {
                if (gauge.value() instanceof Number value) {
                    add(name, labels, value.doubleValue());
                }
            } else if (metric instanceof Counter counter) {
                add(name, labels, counter.count());
            } else if (metric instanceof Sampling some && metric instanceof Summarizable all) {
                long count = metric instanceof Metered meter ? meter.count() : ((Histogram) metric).count();
                if (count == 0) {
                    return; // such as of requests that nobody has sent
                }
                add(name + "_count", labels, count);
                add(name + "_sum", labels, all.sum());
                Snapshot snapshot = some.getSnapshot();
                for (double quantile : QUANTILES) {
                    Map<String, String> more = new HashMap<>(labels);
                    more.put("quantile", String.valueOf(quantile));
                    add(name, more, snapshot.getValue(quantile));
                }
            } else if (metric instanceof Metered meter) {
                add(name + "_total", labels, meter.count());
            }
        }

        void add(String name, Map<String, String> labels, double value) {
            if (Double.isNaN(value)) {
                return;
            }
            // Each processor of a listener counts for itself.
            String told = labels.entrySet().stream()
                    .filter(label -> !label.getKey().equals("networkProcessor"))
                    .map(label -> plain(label.getKey()) + "=\"" + label.getValue()
                            .replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n") + "\"")
                    .sorted().collect(Collectors.joining(","));
            boolean adds = name.matches(".*(count|total|rate|connections)");
            values.computeIfAbsent(plain(name).toLowerCase(Locale.ROOT), any -> new TreeMap<>())
                    .merge(told, value, adds ? Double::sum : Math::max);
        }

        private static String plain(String name) {
            return name.replaceAll("[^a-zA-Z0-9]+", "_");
        }

        private String text() {
            var text = new StringBuilder();
            values.forEach((name, all) -> all.forEach((labels, value) ->
                    text.append(name).append('{').append(labels).append("} ").append(value).append('\n')));
            return text.toString();
        }
    }

    /** One broker asks for all: the one with the lowest number. */
    private void ask(Path client, int id) {
        try {
            if (admin == null) {
                var settings = new Properties();
                try (Reader reader = Files.newBufferedReader(client)) {
                    settings.load(reader);
                }
                settings.put("ssl.engine.factory.class", RenewedTls.class.getName());
                admin = Admin.create(settings);
            }
            boolean asks = admin.describeCluster().nodes().get().stream().noneMatch(node -> node.id() < id);
            behind = asks ? lag(admin) : Map.of();
        } catch (ExecutionException | InterruptedException | IOException | RuntimeException later) {
            behind = Map.of();
        }
    }

    /** Messages that each group has yet to read, of those with the most, where somebody can tell. */
    private static Map<String, Long> lag(Admin admin) throws ExecutionException, InterruptedException {
        var groups = Groups.committing(admin).stream()
                .collect(Collectors.toMap(group -> group, group -> new ListConsumerGroupOffsetsSpec()));
        var offsets = admin.listConsumerGroupOffsets(groups);
        Map<String, Map<TopicPartition, OffsetAndMetadata>> read =
                told(groups.keySet(), offsets::partitionsToOffsetAndMetadata);
        // Of a topic that is gone nobody would tell the end.
        Set<String> topics = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        var partitions = read.values().stream()
                .flatMap(some -> some.keySet().stream())
                .filter(partition -> topics.contains(partition.topic())).distinct()
                .collect(Collectors.toMap(partition -> partition, partition -> OffsetSpec.latest()));
        var ends = told(partitions.keySet(), admin.listOffsets(partitions)::partitionResult);
        Map<String, Long> behind = new HashMap<>(Groups.sharing(admin));
        read.forEach((group, some) -> some.forEach((partition, at) -> {
            if (at != null && ends.containsKey(partition)) {
                behind.merge(group, Math.max(0, ends.get(partition).offset() - at.offset()), Long::sum);
            }
        }));
        return behind.entrySet().stream()
                .sorted(Map.Entry.<String, Long>comparingByValue().reversed()).limit(MOST_GROUPS)
                .collect(Collectors.toMap(Map.Entry::getKey, Map.Entry::getValue));
    }

    /** Each answer, without those of partitions that are offline and groups that they keep. */
    static <K, V> Map<K, V> told(Set<K> asked, Function<K, KafkaFuture<V>> answer)
            throws InterruptedException {
        Map<K, V> found = new HashMap<>();
        for (K one : asked) {
            try {
                found.put(one, answer.apply(one).get());
            } catch (ExecutionException offline) {
                // An alert of its own tells of it.
            }
        }
        return found;
    }
}
