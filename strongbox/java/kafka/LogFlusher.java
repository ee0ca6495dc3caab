package strongbox;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Flushes the changed partitions of a broker without the {@link GroupCommit}: each at most once a
 * second, and a limited number per second. Kafka's own flush has a fixed interval, so its cost
 * grows with the busy partitions. Partitions with their own flush.ms are left to Kafka.
 */
final class LogFlusher {
    private static final Logger LOG = LoggerFactory.getLogger(LogFlusher.class);
    private static final long SECOND_NS = TimeUnit.SECONDS.toNanos(1);

    private final long flushIntervalNs;
    private final BackgroundTask task = BackgroundTask.named("flush");
    private boolean hasPassFailed;

    private LogFlusher(int flushesPerSecond) {
        flushIntervalNs = SECOND_NS / flushesPerSecond;
    }

    /** Starts the flushing that a broker's properties ask for, before its listeners open. */
    static void start(Map<String, ?> configs) {
        // Whatever its value, so that no dynamic setting can turn it off.
        if (configs.containsKey("strongbox.group.commit")) {
            GroupCommit.start(configs);
        } else if (configs.get("strongbox.flushes.per.second") instanceof String rate) {
            LogFlusher flusher = new LogFlusher(Integer.parseInt(rate));
            GroupCommit.createThread(flusher::run).start();
        }
    }

    private void run() {
        try {
            KafkaLogs logs = new KafkaLogs(task);
            while (true) {
                long start = System.nanoTime();
                flushChanges(logs);
                sleepUntil(start + SECOND_NS);
            }
        } catch (ReflectiveOperationException | InterruptedException | RuntimeException | Error failed) {
            task.recordFailure("its thread has stopped: " + failed);
            LOG.error(
                    "The periodic flush has stopped, so a power cut can lose more records: set"
                            + " log.flush.interval.ms in kafka_config to use Kafka's own",
                    failed);
        }
    }

    private void flushChanges(KafkaLogs logs) throws ReflectiveOperationException, InterruptedException {
        boolean hasFormerPassFailed = hasPassFailed;
        hasPassFailed = false;
        for (KafkaLogs.Change change : logs.listChanges()) {
            if (logs.skipIfFlushed(change) || hasOwnInterval(KafkaLogs.get(change.log(), "config"))) {
                continue;
            }
            long start = System.nanoTime();
            hasPassFailed |= !logs.flush(change);
            // A pass over many partitions on a slow disk takes minutes, and is no stall.
            if (!hasPassFailed && !hasFormerPassFailed) {
                task.recordSuccess();
            }
            sleepUntil(start + flushIntervalNs);
        }
        if (!hasPassFailed) {
            task.recordSuccess();
        }
    }

    private static boolean hasOwnInterval(Object config) throws ReflectiveOperationException {
        Class<?> type = config.getClass();
        return type.getField("flushMs").getLong(config) != Long.MAX_VALUE
                || ((Set<?>) type.getField("overriddenConfigs").get(config)).contains("flush.ms");
    }

    private static void sleepUntil(long deadlineNs) throws InterruptedException {
        TimeUnit.NANOSECONDS.sleep(deadlineNs - System.nanoTime());
    }
}
