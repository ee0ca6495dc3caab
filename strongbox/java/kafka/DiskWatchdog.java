package strongbox;

import java.io.IOException;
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
 * <p>Such a broker closes each connection instead of answering, and suspends its {@link
 * ClusterSession}. To Kafka, that is a broker cut off from the network. The process keeps running, so
 * a pause of all disks needs no restart and no recovery of logs.
 *
 * <p>The disk may also hold Kafka's own logs. So whatever logs runs in another thread.
 */
final class DiskWatchdog {
    private static final Logger LOG = LoggerFactory.getLogger(DiskWatchdog.class);
    private static final int INTERVAL_S = 2;
    private static final int STALL_LIMIT_S = 25;
    // Leaves time for a new leader before a Java producer gives up, after two minutes.
    private static final int TOTAL_LIMIT_S = 80;

    private final GroupCommit commit;
    private final ClusterSession session;
    private final ExecutorService logThread = Executors.newSingleThreadExecutor(GroupCommit::createThread);
    private final ExecutorService sessionThread = Executors.newSingleThreadExecutor(GroupCommit::createThread);

    DiskWatchdog(GroupCommit commit, ClusterSession session) {
        this.commit = commit;
        this.session = session;
        HungDisks.report(Set.of()); // loads that class while the disks respond
    }

    /** Tests the disks once. If they fail that test, gives way until they pass one. */
    void watch() throws Exception {
        int directories = commit.countSoundDirectories();
        TimeUnit.SECONDS.sleep(INTERVAL_S);
        // During a start, Kafka handles no failed directory until all logs are loaded.
        if (session.isStarting() || canFlush()) {
            return;
        }
        CompletableFuture<Void> resumption = commit.giveWay();
        sessionThread.execute(() -> GroupCommit.runOrHalt(() -> session.suspendUntil(resumption)));
        boolean hasRecovered = false;
        while (!hasRecovered) {
            Set<String> hung = commit.listBusyDirectories();
            HungDisks.report(hung);
            logThread.execute(() -> LOG.error("Giving way to the other replicas. Flushes that hang: {}", hung));
            commit.requestProbe().join();
            hasRecovered = canFlush();
            // Kafka cannot tell the controller. It would exit with status 0, or miss all later failures.
            if (commit.countSoundDirectories() != directories) {
                throw new IOException("a log directory has failed while the broker was away");
            }
        }
        HungDisks.report(Set.of());
        resumption.complete(null);
        logThread.execute(() -> LOG.warn("Returning to the cluster, as the disks respond again"));
    }

    /**
     * Returns whether a probe succeeds in time. One that fails is repeated.
     *
     * <p>A round of many logs can take long on a busy disk, so the lower limit counts only consecutive
     * seconds in which no flush ends, or the probe fails. A pause of the process counts as one second.
     */
    private boolean canFlush() throws InterruptedException, ExecutionException {
        CompletableFuture<Boolean> probe = commit.requestProbe();
        int stalledS = 0;
        for (int totalS = 0; totalS < TOTAL_LIMIT_S && stalledS < STALL_LIMIT_S; totalS++) {
            long flushes = commit.countFlushes();
            try {
                if (probe.get(1, TimeUnit.SECONDS)) {
                    return true;
                }
                TimeUnit.SECONDS.sleep(1);
                probe = commit.requestProbe();
                stalledS++;
            } catch (TimeoutException late) {
                stalledS = commit.countFlushes() == flushes ? stalledS + 1 : 0;
            }
        }
        return false;
    }
}
