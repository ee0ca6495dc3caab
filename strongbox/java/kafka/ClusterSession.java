package strongbox;

import java.lang.reflect.Method;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.queue.EventQueue;

/**
 * A broker's sessions with the KRaft controller and with ZooKeeper. During a migration it has both.
 * Without them, the controller moves its leaderships and removes it from the ISRs.
 */
final class ClusterSession {
    private final Object broker = KafkaLogs.findByGauge("KafkaBroker", "BrokerState");
    private final Object metadata;
    private final Method listBrokers;
    private volatile boolean wasSuspended;
    // Null without KRaft.
    private EventQueue heartbeats;
    // Null without ZooKeeper.
    private Object zookeeperClient;
    private Method getSession;
    private Method renewSession;

    ClusterSession() throws ReflectiveOperationException {
        metadata = KafkaLogs.get(broker, "metadataCache");
        listBrokers = metadata.getClass().getMethod("getAliveBrokerNodes", ListenerName.class);
        Object lifecycle = KafkaLogs.get(broker, "lifecycleManager");
        if (lifecycle != null) {
            heartbeats = (EventQueue) KafkaLogs.readField(lifecycle, "KafkaEventQueue");
        }
        if (broker.getClass().getSimpleName().equals("KafkaServer")) {
            zookeeperClient = KafkaLogs.readField(KafkaLogs.get(broker, "zkClient"), "ZooKeeperClient");
            getSession = zookeeperClient.getClass().getMethod("currentZooKeeper");
            renewSession = zookeeperClient.getClass().getMethod("forceReinitialize");
        }
    }

    /** Returns whether the broker has yet to join the cluster. */
    boolean isStarting() throws ReflectiveOperationException {
        String state = KafkaLogs.get(broker, "brokerState").toString();
        return state.equals("STARTING") || state.equals("RECOVERY");
    }

    /** Ends the sessions until the resumption, and returns when new ones are begun. */
    void suspendUntil(CompletableFuture<Void> resumption) throws Exception {
        wasSuspended = true;
        if (heartbeats != null) {
            heartbeats.prepend(resumption::join); // that queue's thread sends them
        }
        if (zookeeperClient != null) {
            ((AutoCloseable) getSession.invoke(zookeeperClient)).close();
            resumption.join();
            renewSession.invoke(zookeeperClient);
        }
    }

    /**
     * Returns whether a request would now get metadata without brokers, as for a moment after all have
     * given way. librdkafka would forget every broker, and may not find one again (its issue 5301).
     */
    boolean wouldListNoBroker(Object request) {
        if (!wasSuspended || CurrentRequest.readBody(request).apiKey() != ApiKeys.METADATA) {
            return false;
        }
        ListenerName listener = CurrentRequest.readContext(request).listenerName;
        try {
            return KafkaLogs.toCollection(listBrokers.invoke(metadata, listener)).isEmpty();
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }
}
