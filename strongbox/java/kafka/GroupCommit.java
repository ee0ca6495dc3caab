package strongbox;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Lets a broker report a record as stored only once it is on disk, unless the {@link RackSpread}
 * covers its partition.
 *
 * <p>One thread repeats a round: it takes all that wait, flushes every changed log, and lets them
 * go on. The logs are flushed at the same time, so that the file system commits them together.
 * Kafka's flush.messages=1 gives the same guarantee, but flushes one partition after the other.
 *
 * <p>Three things wait for a round: a response ({@link ResponseGate}), a follower's fetch, which
 * tells the leader what the follower has, and a transaction's markers, which must not outlive the
 * decision to commit. Kafka's flush settings have no say in this.
 */
final class GroupCommit {
    /** Is called when all that was appended before it began to wait is on disk, or may be lost. */
    interface Waiter {
        void resume(boolean isOnDisk) throws ReflectiveOperationException;
    }

    private static final Logger LOG = LoggerFactory.getLogger(GroupCommit.class);
    private static final int THREADS = 128;
    // For appends that nothing waits for, such as those with acks=0.
    private static final long IDLE_INTERVAL_MS = 200;
    private static final long SECOND_NS = TimeUnit.SECONDS.toNanos(1);
    private static volatile GroupCommit running;

    private final BackgroundTask task = BackgroundTask.named("commit");
    private final KafkaLogs logs = new KafkaLogs(task);
    private final RackSpread spread;
    private final boolean hasRack;
    private final BlockingQueue<Waiter> waiters = new LinkedBlockingQueue<>();
    private final ExecutorService pool = Executors.newFixedThreadPool(THREADS, GroupCommit::createThread);
    private final Class<?> fetcher = Class.forName("kafka.server.ReplicaFetcherThread");
    private final Class<?> markerSender =
            Class.forName("kafka.coordinator.transaction.TransactionMarkerChannelManager");
    private int liveDirectories = logs.countLiveDirectories();
    private long refreshedNs;
    private long refusalEndNs = System.nanoTime();

    private GroupCommit(Map<String, ?> configs) throws ReflectiveOperationException {
        spread = new RackSpread(logs, (String) configs.get("inter.broker.listener.name"));
        hasRack = configs.get("broker.rack") != null;
    }

    /**
     * Starts the rounds, and returns which logs they leave out. Throws, and so stops the broker's
     * start, if this Kafka's internals are not the known ones.
     */
    static RackSpread start(Map<String, ?> configs) {
        try {
            running = new GroupCommit(configs);
            running.refreshSpread();
            ResponseGate.install(running);
        } catch (ReflectiveOperationException | RuntimeException unknown) {
            throw new IllegalStateException(
                    "strongbox cannot flush this Kafka's records before they are acknowledged: install"
                            + " a release in `strongbox help support-matrix`",
                    unknown);
        }
        createThread(running::run).start();
        return running.spread;
    }

    /** Resumes the waiter after the next round, or at once if no log needs one. */
    void schedule(Waiter waiter) {
        try {
            if (spread.coversAll()) {
                waiter.resume(true);
            } else {
                waiters.add(waiter);
            }
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }

    /** Waits for a round, if the request that this thread is about to send vouches for records. */
    static void awaitBeforeRequest() throws SSLException {
        GroupCommit commit = running;
        Thread thread = Thread.currentThread();
        if (commit == null
                || !(commit.fetcher.isInstance(thread) || commit.markerSender.isInstance(thread))) {
            return;
        }
        CompletableFuture<Boolean> isOnDisk = new CompletableFuture<>();
        commit.schedule(isOnDisk::complete);
        if (!isOnDisk.join()) {
            throw new SSLException("a log could not be flushed");
        }
    }

    static Thread createThread(Runnable work) {
        Thread thread = new Thread(work, "strongbox-flush");
        thread.setDaemon(true);
        return thread;
    }

    private void run() {
        try {
            while (true) {
                runRound();
            }
        } catch (Exception | Error failed) {
            try {
                LOG.error("Stopping, as records can no longer be flushed", failed);
            } finally {
                Runtime.getRuntime().halt(1); // no response would ever be sent again
            }
        }
    }

    private void runRound() throws Exception {
        List<Waiter> round = new ArrayList<>();
        Waiter first = waiters.poll(IDLE_INTERVAL_MS, TimeUnit.MILLISECONDS);
        if (first != null) {
            round.add(first);
            waiters.drainTo(round);
        }
        if (System.nanoTime() - refreshedNs >= SECOND_NS) {
            refreshSpread();
        }
        boolean isFlushed = flushChanges();
        boolean isOnDisk = !hasDirectoryJustFailed() && isFlushed;
        for (Waiter waiter : round) {
            waiter.resume(isOnDisk);
        }
        if (isOnDisk) {
            task.recordSuccess();
        }
    }

    private void refreshSpread() throws ReflectiveOperationException {
        refreshedNs = System.nanoTime();
        if (hasRack) {
            spread.refresh();
        }
    }

    private boolean flushChanges() throws Exception {
        List<KafkaLogs.Change> changes = logs.listChanges(log -> !spread.covers(log));
        if (changes.isEmpty()) {
            return true;
        }
        List<Future<Boolean>> others = new ArrayList<>();
        for (KafkaLogs.Change change : changes.subList(1, changes.size())) {
            others.add(pool.submit((Callable<Boolean>) () -> flush(change)));
        }
        boolean isFlushed = flush(changes.get(0));
        for (Future<Boolean> other : others) {
            isFlushed &= other.get();
        }
        return isFlushed;
    }

    private boolean flush(KafkaLogs.Change change) throws ReflectiveOperationException {
        return logs.skipIfFlushed(change) || logs.flush(change);
    }

    /** Kafka forgets a failed directory's logs, while responses about them may still be under way. */
    private boolean hasDirectoryJustFailed() throws ReflectiveOperationException {
        int live = logs.countLiveDirectories();
        if (live != liveDirectories) {
            liveDirectories = live;
            refusalEndNs = System.nanoTime() + SECOND_NS;
        }
        return System.nanoTime() - refusalEndNs < 0;
    }
}
