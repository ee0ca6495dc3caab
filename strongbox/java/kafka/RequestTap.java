package strongbox;

import java.lang.reflect.Field;
import java.util.Map;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/**
 * Replaces the queue between the network threads and the request handlers. It shows a request to
 * its {@link ProducePipeline} when it arrives, and again when its handler is done with it.
 */
final class RequestTap extends ArrayBlockingQueue<Object> {
    /** By the ID of their network thread. */
    final Map<Object, ProducePipeline> pipelines = new ConcurrentHashMap<>();

    final ClusterSession session;

    private final Object channel;
    private final ThreadLocal<Object> handled = new ThreadLocal<>();

    private RequestTap(Object channel, ClusterSession session, int capacity) {
        super(capacity);
        this.channel = channel;
        this.session = session;
    }

    /** The listeners must not be open yet. */
    static RequestTap install(Object channel, ClusterSession session) throws ReflectiveOperationException {
        Field queue = CurrentRequest.openField(channel.getClass(), "requestQueue");
        int capacity = ((ArrayBlockingQueue<?>) queue.get(channel)).remainingCapacity();
        RequestTap tap = new RequestTap(channel, session, capacity);
        queue.set(channel, tap);
        return tap;
    }

    @Override
    public void put(Object request) throws InterruptedException {
        if (!isFromNetwork(request) || findPipeline(request).admit(request)) {
            super.put(request);
        }
    }

    /** Passes on a request that its pipeline has held back. */
    void putAdmitted(Object request) {
        try {
            super.put(request);
        } catch (InterruptedException stopped) {
            throw new IllegalStateException(stopped);
        }
    }

    /** Closes a request's connection instead of answering it. The client tries again. */
    void closeConnection(Object request) {
        try {
            channel.getClass()
                    .getMethod("closeConnection", request.getClass(), Map.class)
                    .invoke(channel, request, Map.of());
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }

    /** A handler asks for its next request, so it is done with the former. */
    @Override
    public Object poll(long timeout, TimeUnit unit) throws InterruptedException {
        Object former = handled.get();
        handled.set(null);
        if (isFromNetwork(former)) {
            findPipeline(former).noteHandled(former);
        }
        Object request = super.poll(timeout, unit);
        handled.set(request);
        // The gate checks again after the handler, as the metadata may change at any moment.
        if (isFromNetwork(request) && session.wouldListNoBroker(request)) {
            closeConnection(request);
            return null;
        }
        return request;
    }

    /** The other kinds wake or stop a handler. */
    private static boolean isFromNetwork(Object request) {
        return request != null && request.getClass().getSimpleName().equals("Request");
    }

    private ProducePipeline findPipeline(Object request) {
        return pipelines.get(KafkaLogs.read(request, "processor"));
    }
}
