package strongbox;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/**
 * Lets the copy of a replica that moves to another disk replace the original only if it has all the
 * original's records on disk.
 *
 * <p>Kafka calls such a copy a future log, and has no hook for the replacement. So this takes the
 * place of the LogManager's map of future logs, which both ways to a replacement read first.
 */
final class FutureLogs extends ConcurrentHashMap<Object, Object> {
    private static final String END_OF_MOVE = "replaceCurrentWithFutureLog";
    private static final String SEARCH_AT_START = "findAbandonedFutureLogs";

    private final Object manager;

    private FutureLogs(Object manager) {
        this.manager = manager;
    }

    /** This must precede any other reference to the map, and the start of any move. */
    @SuppressWarnings("unchecked")
    static void install() throws ReflectiveOperationException {
        Object manager = KafkaLogs.findLogManager();
        List<String> methods = Stream.of(manager.getClass().getDeclaredMethods()).map(Method::getName).toList();
        if (!methods.containsAll(List.of(END_OF_MOVE, SEARCH_AT_START))) {
            throw new NoSuchMethodException("the LogManager ends moves in another way");
        }
        Object owner = manager;
        Field field = CurrentRequest.openField(manager.getClass(), "futureLogs");
        if (!(field.get(owner) instanceof Map)) { // Kafka 3 wraps the map in a Pool
            owner = field.get(owner);
            field = Stream.of(owner.getClass().getDeclaredFields())
                    .filter(inner -> Map.class.isAssignableFrom(inner.getType()))
                    .findFirst()
                    .orElseThrow();
            field.setAccessible(true);
        }
        FutureLogs logs = new FutureLogs(manager);
        logs.putAll((Map<Object, Object>) field.get(owner));
        field.set(owner, logs);
    }

    /** At the end of a move, Kafka holds the partition's write lock, so no append can follow. */
    @Override
    public Object get(Object partition) {
        Object copy = super.get(partition);
        if (copy != null && isCalledBy(END_OF_MOVE)) {
            flush(copy);
        }
        return copy;
    }

    /**
     * With KRaft, a start puts a copy in place if the controller already knows its disk, however far
     * behind it is. A copy that is hidden then stays a future log, and its move goes on.
     */
    @Override
    public Collection<Object> values() {
        if (isEmpty() || !isCalledBy(SEARCH_AT_START)) {
            return super.values();
        }
        Collection<Object> complete = super.values().stream().filter(copy -> !isBehind(copy)).toList();
        complete.forEach(FutureLogs::flush);
        return complete;
    }

    private boolean isBehind(Object copy) {
        try {
            Object logs = CurrentRequest.openField(manager.getClass(), "currentLogs").get(manager);
            Object partition = KafkaLogs.get(copy, "topicPartition");
            Object original = logs.getClass().getMethod("get", Object.class).invoke(logs, partition);
            return original != null
                    && KafkaLogs.get(original, "topicId").equals(KafkaLogs.get(copy, "topicId"))
                    && (Long) KafkaLogs.get(original, "logEndOffset")
                            > (Long) KafkaLogs.get(copy, "logEndOffset");
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }

    /** Kafka's own flush includes the folder's entries. If it fails, it takes the disk offline and throws. */
    private static void flush(Object copy) {
        try {
            copy.getClass().getMethod("flush", boolean.class).invoke(copy, true);
        } catch (ReflectiveOperationException failed) {
            throw failed.getCause() instanceof RuntimeException cause
                    ? cause
                    : new IllegalStateException(failed);
        }
    }

    private static boolean isCalledBy(String method) {
        return StackWalker.getInstance()
                .walk(frames -> frames.limit(4).anyMatch(frame -> frame.getMethodName().equals(method)));
    }
}
