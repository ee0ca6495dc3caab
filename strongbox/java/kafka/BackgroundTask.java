package strongbox;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Collection;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/**
 * Records when a thread's repeated work last succeeded, so that a stopped, stalled or failing
 * thread can be seen from outside the process.
 *
 * <p>{@link Metrics} exports the age. The check service.tasks reads the file task-NAME in the
 * service's folder under /run. Its one line has the time of the last success, in seconds of the
 * monotonic clock, then "running" or "failed", then the last error.
 */
final class BackgroundTask {
    /** Throws if something that the process depends on is unusable. */
    interface Check {
        void run() throws Exception;
    }

    private static final long CHECK_INTERVAL_S = 5;
    private static final long PUBLISH_INTERVAL_NS = TimeUnit.SECONDS.toNanos(10);
    private static final Map<String, BackgroundTask> TASKS = new ConcurrentHashMap<>();

    final String name;
    private final Map<Object, Check> checks = new ConcurrentHashMap<>();
    private volatile long lastSuccessNs = System.nanoTime();
    private long lastPublishedNs;
    private String error = "";
    private boolean hasFailedPermanently;

    private BackgroundTask(String name) {
        this.name = name;
        publish();
    }

    /** Returns the task with this name. Its start counts as its first success. */
    static BackgroundTask named(String name) {
        return TASKS.computeIfAbsent(name, BackgroundTask::new);
    }

    static Collection<BackgroundTask> all() {
        return TASKS.values();
    }

    /**
     * Repeats a check, for work that has no loop of its own. The task succeeds while all its checks
     * do. Only the first check of each subject counts.
     */
    synchronized void watch(Object subject, Check check) {
        boolean isFirst = checks.isEmpty();
        checks.putIfAbsent(subject, check);
        if (isFirst) {
            Executors.newSingleThreadScheduledExecutor(this::createThread)
                    .scheduleWithFixedDelay(this::runChecks, 0, CHECK_INTERVAL_S, TimeUnit.SECONDS);
        }
    }

    private Thread createThread(Runnable work) {
        Thread thread = new Thread(work, "strongbox-" + name);
        thread.setDaemon(true);
        return thread;
    }

    private void runChecks() {
        for (var check : checks.entrySet()) {
            try {
                check.getValue().run();
            } catch (Exception failed) {
                recordError(check.getKey() + ": " + failed);
                return;
            }
        }
        recordSuccess();
    }

    long secondsSinceSuccess() {
        return TimeUnit.NANOSECONDS.toSeconds(System.nanoTime() - lastSuccessNs);
    }

    synchronized void recordSuccess() {
        if (hasFailedPermanently) {
            return;
        }
        lastSuccessNs = System.nanoTime();
        if (!error.isEmpty() || lastSuccessNs - lastPublishedNs >= PUBLISH_INTERVAL_NS) {
            error = "";
            publish();
        }
    }

    /** Records an error that the next attempt may not have. */
    synchronized void recordError(String cause) {
        if (!hasFailedPermanently && !cause.equals(error)) {
            error = cause;
            publish();
        }
    }

    /** Records a failure that lasts until the process is restarted. */
    synchronized void recordFailure(String cause) {
        hasFailedPermanently = true;
        error = cause;
        publish();
    }

    private void publish() {
        lastPublishedNs = System.nanoTime();
        String folder = System.getenv("RUNTIME_DIRECTORY"); // set by systemd
        if (folder == null) {
            return;
        }
        String line =
                TimeUnit.NANOSECONDS.toSeconds(lastSuccessNs)
                        + (hasFailedPermanently ? " failed " : " running ")
                        + error.replaceAll("\\p{Cntrl}", " ");
        try {
            Path written = Files.writeString(Path.of(folder, "new-task-" + name), line + "\n");
            Files.move(written, Path.of(folder, "task-" + name), StandardCopyOption.ATOMIC_MOVE);
        } catch (IOException unwritable) {
            // The time in the former file ages, which the check reports.
        }
    }
}
