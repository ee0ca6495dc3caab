package strongbox;

import java.io.File;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.LongAdder;
import javax.net.ssl.SSLException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Lets a broker report a record as stored only once it is on disk.
 *
 * <p>One thread repeats a round: it flushes every changed log, and lets all go on that waited when
 * it began. The logs are flushed at the same time, so that the file system commits them together.
 * Kafka's flush.messages=1 gives the same guarantee, but flushes one partition after the other.
 *
 * <p>Responses wait for a round ({@link ResponseGate}), and so do some of the broker's own requests
 * ({@link #awaitBeforeRequest}). Kafka's flush settings have no say in this. The {@link DiskWatchdog}
 * limits the wait.
 */
final class GroupCommit {
    private static final class Round {
        final CompletableFuture<Boolean> isOnDisk = new CompletableFuture<>();
        // The same result, but giving way does not anticipate it.
        final CompletableFuture<Boolean> end = new CompletableFuture<>();
        boolean isRequested;
        boolean isProbe;
    }

    private static final Logger LOG = LoggerFactory.getLogger(GroupCommit.class);
    private static final int THREADS = 128;
    // For appends that nothing waits for, such as those with acks=0.
    private static final long IDLE_INTERVAL_MS = 200;
    private static final long SECOND_NS = TimeUnit.SECONDS.toNanos(1);
    private static volatile GroupCommit running;

    private final BackgroundTask task = BackgroundTask.named("commit");
    private final KafkaLogs logs = new KafkaLogs(task);
    private final ExecutorService pool = Executors.newFixedThreadPool(THREADS, GroupCommit::createThread);
    private final Map<Thread, String> busyDirectories = new ConcurrentHashMap<>();
    private final LongAdder endedFlushes = new LongAdder();
    private final Class<?> fetcher = Class.forName("kafka.server.ReplicaFetcherThread");
    private final Class<?> markerSender =
            Class.forName("kafka.coordinator.transaction.TransactionMarkerChannelManager");
    private Round current = new Round();
    private Round next = new Round();
    // Is incomplete while the broker has given way.
    private volatile CompletableFuture<Void> resumption = CompletableFuture.completedFuture(null);
    private int liveDirectories = logs.listLiveDirectories().size();
    private long refusalEndNs = System.nanoTime();

    private GroupCommit() throws ReflectiveOperationException {}

    /** Throws, and so stops the broker's start, if this Kafka's internals are not the known ones. */
    static void start(Map<String, ?> configs) {
        DiskWatchdog watchdog;
        try {
            FutureLogs.install();
            ClusterSession session = new ClusterSession();
            running = new GroupCommit();
            watchdog = new DiskWatchdog(running, session);
            ResponseGate.install(running, session, configs.get("replica.selector.class") != null);
        } catch (ReflectiveOperationException | RuntimeException unknown) {
            throw new IllegalStateException(
                    "strongbox cannot flush this Kafka's records before they are acknowledged: install"
                            + " a release in `strongbox help support-matrix`",
                    unknown);
        }
        repeat(running::runRound);
        repeat(watchdog::watch);
    }

    /**
     * Returns whether all that was appended before this call is on disk. The result is false if it
     * may be lost, or if the broker gives way.
     */
    synchronized CompletableFuture<Boolean> requestRound() {
        if (hasGivenWay()) {
            return CompletableFuture.completedFuture(false);
        }
        next.isRequested = true;
        notify();
        return next.isOnDisk;
    }

    /** Returns whether a round succeeds that also writes to each log directory, changed or not. */
    synchronized CompletableFuture<Boolean> requestProbe() {
        next.isRequested = true;
        next.isProbe = true;
        notify();
        return next.end;
    }

    /** Returns the log directories that the round is waiting for. */
    Set<String> listBusyDirectories() {
        return Set.copyOf(busyDirectories.values());
    }

    int countSoundDirectories() throws ReflectiveOperationException {
        return logs.listSoundDirectories().size();
    }

    long countFlushes() {
        return endedFlushes.sum();
    }

    boolean hasGivenWay() {
        return !resumption.isDone();
    }

    /** Refuses all that wait for a round, and all later ones until the caller completes the result. */
    CompletableFuture<Void> giveWay() {
        List<Round> refused;
        synchronized (this) {
            resumption = new CompletableFuture<>();
            refused = List.of(current, next);
        }
        refused.forEach(round -> round.isOnDisk.complete(false));
        return resumption;
    }

    /**
     * Waits until this thread may send its request to a broker or controller.
     *
     * <p>A follower's fetch tells the leader what the follower has. A transaction's markers must not
     * outlive the decision to commit. A leader whose own disk hangs must not remove its followers
     * from the ISR.
     */
    static void awaitBeforeRequest() throws SSLException {
        GroupCommit commit = running;
        if (commit == null) {
            return;
        }
        Thread thread = Thread.currentThread();
        boolean needsRound =
                commit.fetcher.isInstance(thread)
                        || commit.markerSender.isInstance(thread)
                        || thread.getName().endsWith("-alter-partition-channel-manager");
        if (!needsRound) {
            return;
        }
        commit.resumption.join(); // or the thread would log a failure each second
        if (!commit.requestRound().join()) {
            throw new SSLException("a log could not be flushed");
        }
    }

    static Thread createThread(Runnable work) {
        Thread thread = new Thread(work, "strongbox-flush");
        thread.setDaemon(true);
        return thread;
    }

    /** Repeats the work in a thread of its own. */
    private static void repeat(BackgroundTask.Check work) {
        Runnable loop =
                () -> {
                    while (true) {
                        runOrHalt(work);
                    }
                };
        createThread(loop).start();
    }

    static void runOrHalt(BackgroundTask.Check work) {
        try {
            work.run();
        } catch (Exception | Error failed) {
            try {
                LOG.error("Stopping, as records can no longer be flushed", failed);
            } finally {
                Runtime.getRuntime().halt(1); // no response would ever be sent again
            }
        }
    }

    private void runRound() throws Exception {
        Round round = beginRound();
        boolean isFlushed = runTogether(listFlushes(round));
        boolean isOnDisk = !hasDirectoryJustFailed() && isFlushed;
        round.isOnDisk.complete(isOnDisk);
        round.end.complete(isOnDisk);
        if (isOnDisk) {
            task.recordSuccess();
        }
    }

    private synchronized Round beginRound() throws InterruptedException {
        if (!next.isRequested) {
            wait(IDLE_INTERVAL_MS);
        }
        current = next;
        next = new Round();
        return current;
    }

    private List<Callable<Boolean>> listFlushes(Round round) throws ReflectiveOperationException {
        List<Callable<Boolean>> flushes = new ArrayList<>();
        for (KafkaLogs.Change change : logs.listChanges()) {
            flushes.add(track(change.directory(), () -> logs.skipIfFlushed(change) || logs.flush(change)));
        }
        if (round.isProbe) {
            for (File directory : logs.listSoundDirectories()) {
                flushes.add(track(directory.getPath(), () -> logs.touch(directory)));
            }
        }
        return flushes;
    }

    private Callable<Boolean> track(String directory, Callable<Boolean> flush) {
        return () -> {
            busyDirectories.put(Thread.currentThread(), directory);
            boolean isFlushed = flush.call();
            busyDirectories.remove(Thread.currentThread());
            endedFlushes.increment();
            return isFlushed;
        };
    }

    private boolean runTogether(List<Callable<Boolean>> flushes) throws Exception {
        if (flushes.isEmpty()) {
            return true;
        }
        List<Future<Boolean>> others = flushes.stream().skip(1).map(pool::submit).toList();
        boolean isFlushed = flushes.get(0).call();
        for (Future<Boolean> other : others) {
            isFlushed &= other.get();
        }
        return isFlushed;
    }

    /** Kafka forgets a failed directory's logs, while responses about them may still be under way. */
    private boolean hasDirectoryJustFailed() throws ReflectiveOperationException {
        int live = logs.listLiveDirectories().size();
        if (live != liveDirectories) {
            liveDirectories = live;
            refusalEndNs = System.nanoTime() + SECOND_NS;
        }
        return System.nanoTime() - refusalEndNs < 0;
    }
}
