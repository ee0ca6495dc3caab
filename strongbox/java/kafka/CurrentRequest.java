package strongbox;

import java.lang.reflect.Field;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.RequestAndSize;
import org.apache.kafka.common.requests.RequestContext;

/**
 * Finds the request that this thread handles, which Kafka does not pass to an authorizer.
 *
 * <p>Kafka's internals are read by name, so that a release that moves them still starts.
 */
final class CurrentRequest {
    private static volatile ThreadLocal<?> requests;
    private static volatile Field body;

    private CurrentRequest() {}

    static AbstractRequest get() throws ReflectiveOperationException {
        if (requests == null) {
            Class<?> handler = Class.forName("kafka.server.KafkaRequestHandler$");
            String name = "kafka$server$KafkaRequestHandler$$threadCurrentRequest";
            requests = (ThreadLocal<?>) openField(handler, name).get(null);
        }
        return openBody(requests.get());
    }

    /** Returns the body of one of the network layer's requests. */
    static AbstractRequest readBody(Object request) {
        try {
            return openBody(request);
        } catch (ReflectiveOperationException unknown) {
            throw new IllegalStateException(unknown);
        }
    }

    static RequestContext readContext(Object request) {
        return (RequestContext) KafkaLogs.read(request, "context");
    }

    private static AbstractRequest openBody(Object request) throws ReflectiveOperationException {
        if (body == null) {
            body = openField(request.getClass(), "bodyAndSize");
        }
        return ((RequestAndSize) body.get(request)).request;
    }

    static Field openField(Class<?> owner, String name) throws NoSuchFieldException {
        Field field = owner.getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }
}
