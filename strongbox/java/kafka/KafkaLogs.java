package strongbox;

import java.io.File;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.channels.ClosedChannelException;
import java.nio.channels.FileChannel;
import java.nio.file.NoSuchFileException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Finds a broker's partition logs that have changed, and flushes them.
 *
 * <p>Only records and new files' directory entries are flushed. Kafka's recovery point stays where
 * it is, so Kafka flushes a segment's indexes when it rolls, and rebuilds them after a crash.
 *
 * <p>A failed flush takes the log directory offline, as one of Kafka's own does. Trying again would
 * prove nothing, as the kernel may have dropped the pages that it could not write. Kafka logs the
 * error, and so {@link DiskFailures} records it.
 *
 * <p>Kafka has no API for its logs. They are read by reflection, as their classes are in different
 * packages in Kafka 3 and 4.
 */
final class KafkaLogs {
    /** How far a log is on disk. */
    private static final class Progress {
        // Compared by identity: Kafka replaces it at each append and truncation.
        Object end;
        Object activeSegment;
    }

    /** A log with records that may not be on disk. */
    record Change(Object log, Progress progress) {
        String directory() {
            return (String) read(log, "parentDir");
        }
    }

    private static final Logger LOG = LoggerFactory.getLogger(KafkaLogs.class);
    private static final ClassValue<Map<String, Method>> GETTERS =
            new ClassValue<>() {
                @Override
                protected Map<String, Method> computeValue(Class<?> type) {
                    return new ConcurrentHashMap<>();
                }
            };

    private final Object manager = findLogManager();
    private final Object failures = readField(manager, "LogDirFailureChannel");
    private final Method hasOfflineLogDir = failures.getClass().getMethod("hasOfflineLogDir", String.class);
    // A future log is the copy of a partition that moves to another disk.
    private final List<Object> logMaps = List.of(readMap("futureLogs"), readMap("currentLogs"));
    private final BackgroundTask task;
    // In the same order. Every round visits every log, and a map's lookups would double that cost.
    private List<Object> knownLogs = List.of();
    private List<Progress> progresses = List.of();
    private Method endGetter;
    private volatile String lastWarning = "";

    /** Kafka's LogManager must already exist. */
    KafkaLogs(BackgroundTask task) throws ReflectiveOperationException {
        this.task = task;
    }

    private List<Object> list() throws ReflectiveOperationException {
        List<Object> all = new ArrayList<>();
        for (Object logs : logMaps) {
            all.addAll(toCollection(get(logs, "values")));
        }
        return all;
    }

    /** Returns the logs that have changed. Only one thread may call it. */
    List<Change> listChanges() throws ReflectiveOperationException {
        List<Object> logs = list();
        if (!logs.equals(knownLogs)) {
            replaceKnownLogs(logs);
        }
        List<Change> changes = new ArrayList<>();
        for (int index = 0; index < logs.size(); index++) {
            Object log = logs.get(index);
            Progress progress = progresses.get(index);
            if (readEnd(log) != progress.end) {
                changes.add(new Change(log, progress));
            }
        }
        return changes;
    }

    private void replaceKnownLogs(List<Object> logs) {
        Map<Object, Progress> former = new IdentityHashMap<>();
        for (int index = 0; index < knownLogs.size(); index++) {
            former.put(knownLogs.get(index), progresses.get(index));
        }
        knownLogs = logs;
        progresses = logs.stream().map(log -> former.computeIfAbsent(log, first -> new Progress())).toList();
    }

    /** A failed directory stays live until Kafka's handler of such failures has run. */
    Collection<?> listLiveDirectories() throws ReflectiveOperationException {
        return toCollection(get(manager, "liveLogDirs"));
    }

    /** Returns the log directories that have not failed. */
    List<File> listSoundDirectories() throws ReflectiveOperationException {
        List<File> sound = new ArrayList<>();
        for (Object live : listLiveDirectories()) {
            File directory = (File) live;
            if (!isOffline(directory.getPath())) {
                sound.add(directory);
            }
        }
        return sound;
    }

    /** Takes note of a log that Kafka has flushed itself, and returns whether it is one. */
    boolean skipIfFlushed(Change change) throws ReflectiveOperationException {
        Object end = readEnd(change.log());
        if (!get(change.log(), "logEndOffset").equals(get(change.log(), "recoveryPoint"))) {
            return false;
        }
        change.progress().end = end;
        return true;
    }

    /** Flushes a log, and returns false if its records may not be on disk. */
    boolean flush(Change change) throws ReflectiveOperationException {
        Object log = change.log();
        String directory = change.directory();
        Object end = readEnd(log);
        try {
            if (!isOffline(directory)) {
                flushSegments(log, change.progress());
                change.progress().end = end;
            }
        } catch (InvocationTargetException deleted) {
            // The log has no segment left.
        } catch (CannotOpenException failed) {
            task.recordError(failed.getMessage());
            if (!lastWarning.equals(directory)) {
                lastWarning = directory;
                LOG.warn("Cannot flush {}", log, failed);
            }
            return false;
        } catch (IOException failed) {
            takeOffline(directory, log, failed);
        }
        return !isOffline(directory);
    }

    /**
     * Changes a log directory's time and flushes it, which needs no space. That hangs on a file system
     * that blocks appends, where no log would change. Returns false if the flush has failed.
     */
    boolean touch(File directory) throws ReflectiveOperationException {
        try {
            directory.setLastModified(System.currentTimeMillis());
            flushEntries(directory);
        } catch (CannotOpenException untested) {
            // This says nothing about the disk.
        } catch (IOException failed) {
            takeOffline(directory.getPath(), directory, failed);
            return false;
        }
        return true;
    }

    private void takeOffline(String directory, Object flushed, IOException failed)
            throws ReflectiveOperationException {
        task.recordFailure("the log directory " + directory + " is offline after " + failed);
        failures.getClass()
                .getMethod("maybeAddOfflineLogDir", String.class, String.class, IOException.class)
                .invoke(failures, directory, "Error while flushing " + flushed, failed);
    }

    private boolean isOffline(String directory) throws ReflectiveOperationException {
        return (Boolean) hasOfflineLogDir.invoke(failures, directory);
    }

    private static void flushSegments(Object log, Progress progress)
            throws ReflectiveOperationException, IOException {
        Object active = get(log, "activeSegment");
        flushRecords(active);
        if (active == progress.activeSegment) {
            return;
        }
        // Kafka flushes a rolled segment in the background, and then moves the recovery point.
        long recoveryPoint = (Long) get(log, "recoveryPoint");
        Object previous = null;
        for (Object segment : toCollection(get(log, "logSegments"))) {
            if (previous != null && (Long) get(segment, "baseOffset") > recoveryPoint) {
                flushRecords(previous);
            }
            previous = segment;
        }
        File folder = (File) get(log, "dir");
        flushEntries(folder);
        flushEntries(folder.getParentFile());
        progress.activeSegment = active;
    }

    private static void flushRecords(Object segment) throws ReflectiveOperationException, IOException {
        try {
            ((FileChannel) get(get(segment, "log"), "channel")).force(false);
        } catch (ClosedChannelException closed) {
            // The segment is deleted, or was flushed as it was closed, or its directory is offline.
        }
    }

    private static void flushEntries(File folder) throws IOException {
        FileChannel entries;
        try {
            entries = FileChannel.open(folder.toPath());
        } catch (NoSuchFileException renamed) {
            return; // Kafka flushes the parent after it renames a folder
        } catch (IOException failed) {
            throw new CannotOpenException(failed);
        }
        try (entries) {
            entries.force(true);
        }
    }

    /** As for lack of descriptors. No written page is lost, so the next attempt can succeed. */
    private static final class CannotOpenException extends IOException {
        CannotOpenException(IOException cause) {
            super(cause);
        }
    }

    private Object readEnd(Object log) throws ReflectiveOperationException {
        if (endGetter == null) {
            endGetter = log.getClass().getMethod("logEndOffsetMetadata");
            endGetter.setAccessible(true); // saves a check at each call
        }
        return endGetter.invoke(log);
    }

    private Object readMap(String name) throws ReflectiveOperationException {
        return CurrentRequest.openField(manager.getClass(), name).get(manager);
    }

    static Collection<?> toCollection(Object items) {
        return items instanceof scala.collection.Iterable<?> ofScala
                ? scala.collection.JavaConverters.asJavaCollection(ofScala)
                : (Collection<?>) items;
    }

    static Object get(Object owner, String getter) throws ReflectiveOperationException {
        Map<String, Method> getters = GETTERS.get(owner.getClass());
        Method method = getters.get(getter);
        if (method == null) {
            method = owner.getClass().getMethod(getter);
            getters.put(getter, method);
        }
        return method.invoke(owner);
    }

    /** As {@link #get}, for callers that can throw no checked exception. */
    static Object read(Object owner, String getter) {
        try {
            return get(owner, getter);
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }

    static Object findLogManager() throws ReflectiveOperationException {
        return findByGauge("LogManager", "OfflineLogDirectoryCount");
    }

    /** Returns one of Kafka's objects through its gauge, which holds a lambda, which holds it. */
    static Object findByGauge(String type, String gauge) throws ReflectiveOperationException {
        for (var metric : KafkaYammerMetrics.defaultRegistry().allMetrics().entrySet()) {
            if (metric.getKey().getName().equals(gauge)) {
                return readField(readField(metric.getValue(), "Supplier"), type);
            }
        }
        throw new NoSuchFieldException("the " + type + " has no gauge");
    }

    static Object readField(Object owner, String type) throws ReflectiveOperationException {
        for (Field field : owner.getClass().getDeclaredFields()) {
            if (field.getType().getSimpleName().equals(type)) {
                field.setAccessible(true);
                return field.get(owner);
            }
        }
        throw new NoSuchFieldException(owner.getClass() + " has no " + type);
    }
}
