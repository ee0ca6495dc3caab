package strongbox;

import java.lang.reflect.Field;
import java.util.EnumSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingDeque;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.FetchRequest;
import org.apache.kafka.common.requests.RequestAndSize;
import org.apache.kafka.common.requests.RequestHeader;

/**
 * Replaces a network thread's queue of responses, and admits a response only after a round of the
 * {@link GroupCommit}. So no producer is acknowledged, no offset or transaction is committed, and no
 * consumer reads a record, before the leader has it on disk. No thread blocks meanwhile.
 */
final class ResponseGate extends LinkedBlockingDeque<Object> {
    /** These say nothing about records, and must not wait for a slow disk. */
    private static final Set<ApiKeys> WITHOUT_RECORDS =
            EnumSet.of(
                    ApiKeys.API_VERSIONS,
                    ApiKeys.DESCRIBE_CLUSTER,
                    ApiKeys.FIND_COORDINATOR,
                    ApiKeys.HEARTBEAT,
                    ApiKeys.METADATA);

    private final Object channel;
    private final Object processor;
    private final GroupCommit commit;
    private volatile Field body;

    private ResponseGate(Object channel, Object processor, GroupCommit commit) {
        this.channel = channel;
        this.processor = processor;
        this.commit = commit;
    }

    /** Gives each network thread a gate, also one that a dynamic setting adds later. */
    static void install(GroupCommit commit) throws ReflectiveOperationException {
        Object channel = KafkaLogs.findByGauge("RequestChannel", "RequestQueueSize");
        Field queue = CurrentRequest.openField(Class.forName("kafka.network.Processor"), "responseQueue");
        Map<Object, Object> gated =
                new ConcurrentHashMap<>() {
                    @Override
                    public Object putIfAbsent(Object id, Object processor) {
                        try {
                            queue.set(processor, new ResponseGate(channel, processor, commit));
                        } catch (IllegalAccessException refused) {
                            throw new IllegalStateException(refused);
                        }
                        return super.putIfAbsent(id, processor);
                    }
                };
        Field processors = CurrentRequest.openField(channel.getClass(), "processors");
        ((Map<?, ?>) processors.get(channel)).forEach(gated::putIfAbsent);
        processors.set(channel, gated);
    }

    @Override
    public void putLast(Object response) {
        offerLast(response);
    }

    @Override
    public boolean offerLast(Object response) {
        // The other kinds send nothing: they close or throttle a connection.
        if (!response.getClass().getName().endsWith("SendResponse")) {
            return super.offerLast(response);
        }
        try {
            Object request = KafkaLogs.get(response, "request");
            ApiKeys api = ((RequestHeader) KafkaLogs.get(request, "header")).apiKey();
            if (WITHOUT_RECORDS.contains(api)) {
                return super.offerLast(response);
            }
            if (api == ApiKeys.FETCH && isFromFollower(request)) {
                commit.schedule(isOnDisk -> {}); // leader and follower flush at the same time
                return super.offerLast(response);
            }
            commit.schedule(isOnDisk -> release(request, response, isOnDisk));
            return true;
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }

    private boolean isFromFollower(Object request) throws ReflectiveOperationException {
        if (body == null) {
            body = CurrentRequest.openField(request.getClass(), "bodyAndSize");
        }
        return ((FetchRequest) ((RequestAndSize) body.get(request)).request).isFromFollower();
    }

    private void release(Object request, Object response, boolean isOnDisk)
            throws ReflectiveOperationException {
        if (isOnDisk) {
            super.offerLast(response);
            KafkaLogs.get(processor, "wakeup");
        } else { // the client tries again
            channel.getClass()
                    .getMethod("closeConnection", request.getClass(), Map.class)
                    .invoke(channel, request, Map.of());
        }
    }
}
