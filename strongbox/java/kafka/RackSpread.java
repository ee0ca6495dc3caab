package strongbox;

import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistryListener;
import java.lang.reflect.Method;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/**
 * Knows the logs whose records may be acknowledged from memory: their replicas are in three racks,
 * are not being reassigned, and no rack alone has min.insync.replicas of them. A log that is new,
 * or has a replica on a broker that this one has not seen since its start, is not among them.
 */
final class RackSpread implements MetricsRegistryListener {
    private record Snapshot(Set<Object> logs, long createdLogs) {}

    private static final int RACKS = 3;

    private final KafkaLogs logs;
    private final ListenerName listener;
    private final Map<Object, String> rackByBroker = new HashMap<>();
    private final AtomicLong createdLogs = new AtomicLong();
    private volatile Snapshot snapshot = new Snapshot(Set.of(), -1);
    private Object replicaManager;

    RackSpread(KafkaLogs logs, String interBrokerListener) {
        this.logs = logs;
        listener = ListenerName.normalised(interBrokerListener);
        KafkaYammerMetrics.defaultRegistry().addListener(this);
    }

    boolean covers(Object log) {
        return snapshot.logs().contains(log);
    }

    /** Returns whether it covers every log, without visiting them. */
    boolean coversAll() throws ReflectiveOperationException {
        Snapshot last = snapshot;
        return !last.logs().isEmpty()
                && last.createdLogs() == createdLogs.get()
                && last.logs().size() == logs.count();
    }

    /** Reads the replicas and racks again. Only one thread may call it. */
    void refresh() throws ReflectiveOperationException {
        long created = createdLogs.get();
        if (replicaManager == null) {
            replicaManager = KafkaLogs.findByGauge("ReplicaManager", "PartitionCount");
        }
        Object metadata = KafkaLogs.get(replicaManager, "metadataCache");
        Method listBrokers = metadata.getClass().getMethod("getAliveBrokerNodes", ListenerName.class);
        for (Object broker : KafkaLogs.toCollection(listBrokers.invoke(metadata, listener))) {
            rackByBroker.put(((Node) broker).id(), ((Node) broker).rack());
        }
        Method findPartition = replicaManager.getClass().getMethod("onlinePartition", TopicPartition.class);
        Set<Object> covered = new HashSet<>();
        for (Object log : logs.list()) {
            var partition =
                    (scala.Option<?>) findPartition.invoke(replicaManager, KafkaLogs.get(log, "topicPartition"));
            if (partition.isDefined() && isSpread(partition.get(), readMinInSyncReplicas(log))) {
                covered.add(log);
            }
        }
        snapshot = new Snapshot(covered, created);
    }

    private static int readMinInSyncReplicas(Object log) throws ReflectiveOperationException {
        Object config = KafkaLogs.get(log, "config");
        return config.getClass().getField("minInSyncReplicas").getInt(config);
    }

    private boolean isSpread(Object partition, int minInSyncReplicas) throws ReflectiveOperationException {
        Object assignment = KafkaLogs.get(partition, "assignmentState");
        if (!assignment.getClass().getSimpleName().equals("SimpleAssignmentState")) {
            return false;
        }
        Map<String, Integer> replicasByRack = new HashMap<>();
        for (Object broker : KafkaLogs.toCollection(KafkaLogs.get(assignment, "replicas"))) {
            replicasByRack.merge(rackByBroker.get(broker), 1, Integer::sum);
        }
        return !replicasByRack.containsKey(null)
                && !replicasByRack.containsKey("")
                && replicasByRack.size() >= RACKS
                && Collections.max(replicasByRack.values()) < minInSyncReplicas;
    }

    @Override
    public void onMetricAdded(MetricName name, Metric metric) {
        if (name.getName().equals("LogEndOffset")) { // each log has this gauge
            createdLogs.incrementAndGet();
        }
    }

    @Override
    public void onMetricRemoved(MetricName name) {}
}
