package strongbox;

import java.lang.reflect.Field;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.RequestAndSize;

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
        Object request = requests.get();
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
