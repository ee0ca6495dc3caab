package strongbox;

import java.lang.reflect.Method;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Has a broker give way to its replicas while it cannot flush, and return when it can.
 *
 * <p>Such a broker closes each connection instead of answering, and ends its session with the
 * controller or ZooKeeper. To Kafka, that is a broker cut off from the network. The process keeps
 * running, so a pause of all disks needs no restart and no recovery of logs.
 *
 * <p>The disk may also hold Kafka's own logs, so the watching thread never logs.
 */
final class DiskWatchdog {
    private static final Logger LOG = LoggerFactory.getLogger(DiskWatchdog.class);
    private static final int INTERVAL_S = 2;
    private static final int DEADLINE_S = 25;
    // Under load, a response also waits for the round before its own.
    private static final int RETURN_S = DEADLINE_S / 2;

    private final GroupCommit commit;
    private final ExecutorService logger = Executors.newSingleThreadExecutor(GroupCommit::createThread);
    private final ExecutorService sessions = Executors.newSingleThreadExecutor(GroupCommit::createThread);
    // All null with KRaft.
    private Object zookeeperClient;
    private Method getSession;
    private Method renewSession;

    DiskWatchdog(GroupCommit commit) throws ReflectiveOperationException {
        this.commit = commit;
        HungDisks.report(Set.of()); // loads that class while the disks respond
        if (DiskWatchdog.class.getResource("/kafka/zk/KafkaZkClient.class") == null) {
            return;
        }
        Object replicas = KafkaLogs.findByGauge("ReplicaManager", "PartitionCount");
        var client = (scala.Option<?>) KafkaLogs.get(replicas, "zkClient");
        if (client.isDefined()) {
            zookeeperClient = KafkaLogs.readField(client.get(), "ZooKeeperClient");
            getSession = zookeeperClient.getClass().getMethod("currentZooKeeper");
            renewSession = zookeeperClient.getClass().getMethod("forceReinitialize");
        }
    }

    /** Tests the disks once. If they are late, gives way until they are not. */
    void watch() throws InterruptedException, ExecutionException {
        TimeUnit.SECONDS.sleep(INTERVAL_S);
        if (endsWithin(commit.requestProbe(), DEADLINE_S)) {
            return;
        }
        giveWay();
        while (!endsWithin(commit.requestProbe(), RETURN_S)) {
            HungDisks.report(commit.listBusyDirectories());
        }
        resume();
    }

    /** Counts the seconds one by one, so that a pause of the whole process is only one. */
    private static boolean endsWithin(CompletableFuture<Void> round, int seconds)
            throws InterruptedException, ExecutionException {
        for (int second = 0; second < seconds; second++) {
            try {
                round.get(1, TimeUnit.SECONDS);
                return true;
            } catch (TimeoutException late) {
                // Wait for another second.
            }
        }
        return false;
    }

    private void giveWay() {
        Set<String> directories = commit.listBusyDirectories();
        HungDisks.report(directories);
        commit.giveWay();
        changeSession(() -> ((AutoCloseable) getSession.invoke(zookeeperClient)).close());
        logger.execute(
                () -> LOG.error("Giving way to the other replicas: no flush of {} for {} s", directories, DEADLINE_S));
    }

    private void resume() {
        HungDisks.report(Set.of());
        commit.resume();
        changeSession(() -> renewSession.invoke(zookeeperClient));
        logger.execute(() -> LOG.warn("Returning to the cluster, as the disks respond again"));
    }

    /** ZooKeeper's client logs, and waits for servers whose disks may hang too. */
    private void changeSession(BackgroundTask.Check change) {
        if (zookeeperClient == null) {
            return;
        }
        sessions.execute(
                () -> {
                    try {
                        change.run();
                    } catch (Exception failed) {
                        LOG.error("Stopping, as the session with ZooKeeper cannot be changed", failed);
                        Runtime.getRuntime().halt(1);
                    }
                });
    }
}
