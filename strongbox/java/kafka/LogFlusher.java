package strongbox;

import java.io.File;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.channels.FileChannel;
import java.nio.file.NoSuchFileException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Flushes a broker's changed partitions in turn: each at most once a second, and a limited number
 * per second. Kafka's own flush has a fixed interval, so its cost grows with the busy partitions.
 *
 * <p>Only the active segment's records are flushed. Kafka flushes a segment when it rolls, and
 * rebuilds the indexes after a crash. Partitions with their own flush.ms are left to Kafka.
 *
 * <p>A failed flush takes the log directory offline, as one of Kafka's own does. Trying again would
 * prove nothing, as the kernel may have dropped the pages that it could not write. Kafka logs the
 * error, and so {@link DiskFailures} records it.
 *
 * <p>Kafka has no API for its logs. They are read by reflection, as their classes are in different
 * packages in Kafka 3 and 4.
 */
final class LogFlusher {
    private static final Logger LOG = LoggerFactory.getLogger(LogFlusher.class);
    private static final long SECOND_NS = TimeUnit.SECONDS.toNanos(1);
    private static final long WARNING_INTERVAL_NS = TimeUnit.MINUTES.toNanos(10);

    private final long flushIntervalNs;
    private final Map<Object, Object> flushedOffsetByLog = new WeakHashMap<>();
    private final Map<String, Method> getters = new HashMap<>();
    private final BackgroundTask task = BackgroundTask.named("flush");
    private boolean hasPassFailed;
    private boolean hasFormerPassFailed;
    private long lastWarningNs = System.nanoTime() - WARNING_INTERVAL_NS;

    private LogFlusher(int flushesPerSecond) {
        flushIntervalNs = SECOND_NS / flushesPerSecond;
    }

    /** Starts flushing if the properties ask for it. Kafka's LogManager must already exist. */
    static void start(Map<String, ?> configs) {
        if (configs.get("strongbox.flushes.per.second") instanceof String rate) {
            Thread thread = new Thread(new LogFlusher(Integer.parseInt(rate))::run, "strongbox-flush");
            thread.setDaemon(true);
            thread.start();
        }
    }

    private void run() {
        try {
            Object manager = findLogManager();
            while (true) {
                long start = System.nanoTime();
                hasFormerPassFailed = hasPassFailed;
                hasPassFailed = false;
                for (Object log : listLogs(manager)) {
                    flushIfChanged(log);
                }
                if (!hasPassFailed) {
                    task.recordSuccess();
                }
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

    private void flushIfChanged(Object log) throws ReflectiveOperationException, InterruptedException {
        long start = System.nanoTime();
        try {
            Object end = get(log, "logEndOffset");
            Object flushed = flushedOffsetByLog.get(log);
            if (end.equals(flushed == null ? get(log, "recoveryPoint") : flushed)
                    || hasOwnInterval(get(log, "config"))) {
                return;
            }
            File segment = (File) get(get(get(log, "activeSegment"), "log"), "file");
            // The kernel reports a write error once per open file, and Kafka must see it too.
            try (FileChannel channel = FileChannel.open(segment.toPath())) {
                forceOrTakeOffline(channel, log);
            }
            flushedOffsetByLog.put(log, end);
            // A pass over many partitions on a slow disk takes minutes, and is no stall.
            if (!hasPassFailed && !hasFormerPassFailed) {
                task.recordSuccess();
            }
        } catch (NoSuchFileException | InvocationTargetException deleted) {
            return; // the partition is being deleted, truncated or moved
        } catch (IOException failed) {
            // The file cannot be opened, as for lack of descriptors. No written page is lost.
            hasPassFailed = true;
            task.recordError(failed.toString());
            if (start - lastWarningNs >= WARNING_INTERVAL_NS) {
                lastWarningNs = start;
                LOG.warn("Cannot flush {}", log, failed);
            }
        }
        sleepUntil(start + flushIntervalNs);
    }

    private void forceOrTakeOffline(FileChannel segment, Object log) throws ReflectiveOperationException {
        try {
            segment.force(false);
        } catch (IOException failed) {
            String directory = (String) get(log, "parentDir");
            task.recordFailure("the log directory " + directory + " is offline after " + failed);
            Object failures = get(log, "logDirFailureChannel");
            failures.getClass()
                    .getMethod("maybeAddOfflineLogDir", String.class, String.class, IOException.class)
                    .invoke(failures, directory, "Error while flushing " + log, failed);
        }
    }

    private static boolean hasOwnInterval(Object config) throws ReflectiveOperationException {
        Class<?> type = config.getClass();
        return type.getField("flushMs").getLong(config) != Long.MAX_VALUE
                || ((Set<?>) type.getField("overriddenConfigs").get(config)).contains("flush.ms");
    }

    private Iterable<?> listLogs(Object manager) throws ReflectiveOperationException {
        Object logs = get(manager, "allLogs");
        if (logs instanceof scala.collection.Iterable<?> ofScala) {
            List<Object> list = new ArrayList<>();
            for (var iterator = ofScala.iterator(); iterator.hasNext(); ) {
                list.add(iterator.next());
            }
            return list;
        }
        return (Iterable<?>) logs;
    }

    private Object get(Object owner, String getter) throws ReflectiveOperationException {
        if (!getters.containsKey(getter)) {
            getters.put(getter, owner.getClass().getMethod(getter));
        }
        return getters.get(getter).invoke(owner);
    }

    /** Returns the LogManager through its gauge, which holds a lambda, which holds the manager. */
    static Object findLogManager() throws ReflectiveOperationException {
        for (var metric : KafkaYammerMetrics.defaultRegistry().allMetrics().entrySet()) {
            if (metric.getKey().getName().equals("OfflineLogDirectoryCount")) {
                return readField(readField(metric.getValue(), "Supplier"), "LogManager");
            }
        }
        throw new IllegalStateException("the LogManager has no gauge");
    }

    private static Object readField(Object owner, String type) throws ReflectiveOperationException {
        for (Field field : owner.getClass().getDeclaredFields()) {
            if (field.getType().getSimpleName().equals(type)) {
                field.setAccessible(true);
                return field.get(owner);
            }
        }
        throw new NoSuchFieldException(owner.getClass() + " has no " + type);
    }

    private static void sleepUntil(long deadlineNs) throws InterruptedException {
        TimeUnit.NANOSECONDS.sleep(deadlineNs - System.nanoTime());
    }
}
