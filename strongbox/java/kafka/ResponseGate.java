package strongbox;

import java.lang.reflect.Field;
import java.util.EnumSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingDeque;
import org.apache.kafka.common.network.Selector;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.FetchRequest;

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

    private final RequestTap tap;
    private final Selector selector;
    private final GroupCommit commit;
    private final boolean doFollowersServeReads;
    private final ProducePipeline pipeline;

    private ResponseGate(Object processor, GroupCommit commit, RequestTap tap, boolean doFollowersServeReads) {
        this.tap = tap;
        this.commit = commit;
        this.doFollowersServeReads = doFollowersServeReads;
        selector = (Selector) KafkaLogs.read(processor, "selector");
        pipeline = new ProducePipeline(selector, commit, tap);
        tap.pipelines.put(KafkaLogs.read(processor, "id"), pipeline);
    }

    /** Gives each network thread a gate, also one that a dynamic setting adds later. */
    static void install(GroupCommit commit, ClusterSession session, boolean doFollowersServeReads)
            throws ReflectiveOperationException {
        Object channel = KafkaLogs.findByGauge("RequestChannel", "RequestQueueSize");
        RequestTap tap = RequestTap.install(channel, session);
        Reauthentication.prepare();
        Field queue = CurrentRequest.openField(Class.forName("kafka.network.Processor"), "responseQueue");
        Map<Object, Object> gated =
                new ConcurrentHashMap<>() {
                    @Override
                    public Object putIfAbsent(Object id, Object processor) {
                        try {
                            queue.set(processor, new ResponseGate(processor, commit, tap, doFollowersServeReads));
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
        Object request = KafkaLogs.read(response, "request");
        decide(request).thenAccept(isAllowed -> release(request, response, isAllowed));
        return true;
    }

    /** The network thread calls this until it returns null, and then reads and writes. */
    @Override
    public Object poll() {
        for (Object response = super.poll(); response != null; response = super.poll()) {
            if (!pipeline.keep(response)) {
                return response;
            }
        }
        return pipeline.advance();
    }

    /** Returns whether the response to a request may be sent. */
    private CompletableFuture<Boolean> decide(Object request) {
        AbstractRequest body = CurrentRequest.readBody(request);
        // A follower's response has the high watermark, up to which it would serve consumers.
        boolean isOnlyReplicated =
                body instanceof FetchRequest fetch && fetch.isFromFollower() && !doFollowersServeReads;
        if (isOnlyReplicated) {
            commit.requestRound(); // leader and follower flush at the same time
        }
        if (tap.session.wouldListNoBroker(request)) {
            return CompletableFuture.completedFuture(false);
        }
        if (isOnlyReplicated || WITHOUT_RECORDS.contains(body.apiKey())) {
            return CompletableFuture.completedFuture(!commit.hasGivenWay());
        }
        return pipeline.findRound(request);
    }

    private void release(Object request, Object response, boolean isAllowed) {
        if (isAllowed) {
            super.offerLast(response);
            selector.wakeup();
        } else {
            tap.closeConnection(request);
        }
    }
}
