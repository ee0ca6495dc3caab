package strongbox;

import java.io.IOException;
import java.lang.reflect.Field;
import java.nio.ByteBuffer;
import org.apache.kafka.common.network.KafkaChannel;
import org.apache.kafka.common.network.NetworkReceive;
import org.apache.kafka.common.requests.SaslHandshakeRequest;

/**
 * Has a SASL client's new login wait for its turn in the {@link ProducePipeline}.
 *
 * <p>A network thread answers such a login at once, ahead of earlier responses. But if the last one
 * began under a second ago, it passes the request on as any other. So that time is moved into the
 * future while responses are outstanding. If the session expires meanwhile, Kafka closes the
 * connection, as for any other request.
 */
final class Reauthentication {
    private static final long FAR_NS = 1L << 62;
    private static Field lastStart;

    private Reauthentication() {}

    /** Throws if this Kafka's connections are not the known ones. */
    static void prepare() throws NoSuchFieldException {
        lastStart = CurrentRequest.openField(KafkaChannel.class, "lastReauthenticationStartNanos");
    }

    static void postpone(KafkaChannel connection) {
        moveLastStart(connection, FAR_NS);
    }

    static void allow(KafkaChannel connection) {
        moveLastStart(connection, -FAR_NS);
    }

    /** Begins the login that a request asks for. Returns false if a handler must answer it instead. */
    static boolean begin(KafkaChannel connection, Object request) throws IOException {
        if (!(CurrentRequest.readBody(request) instanceof SaslHandshakeRequest handshake)) {
            return false;
        }
        ByteBuffer bytes = handshake.serializeWithHeader(CurrentRequest.readContext(request).header);
        NetworkReceive received = new NetworkReceive(connection.id(), bytes);
        return connection.maybeBeginServerReauthentication(received, System::nanoTime);
    }

    private static void moveLastStart(KafkaChannel connection, long byNs) {
        try {
            lastStart.setLong(connection, lastStart.getLong(connection) + byNs);
        } catch (IllegalAccessException refused) {
            throw new IllegalStateException(refused);
        }
    }
}
