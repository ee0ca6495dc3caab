package strongbox;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.ByteBuffer;
import java.util.concurrent.Semaphore;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLEngineResult.Status;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLSession;

/**
 * Puts several TLS records into a connection's write buffer, as Kafka makes one system call for each
 * call of {@code wrap}. The records are the JDK's own, and no data is held back.
 *
 * <p>Kafka sends a log in chunks of 32 KiB. In TLS 1.3 that is three records, the last with 34 bytes.
 */
final class RecordJoiner {
    private static final int RECORD_BYTES = 16 << 10;
    /** The JDK demands room for a full record, even for the short third one. */
    private static final int BUFFER_BYTES = 49 << 10;

    /** One permit for each MiB of heap, so that larger buffers add at most about 3% of it. */
    private static final Semaphore LARGE_BUFFERS =
            new Semaphore((int) (Runtime.getRuntime().maxMemory() >> 20));

    private final SSLEngine engine;
    private boolean isEnabled;
    private boolean hasPermit;
    private boolean isRequestingBuffer;

    RecordJoiner(SSLEngine engine, boolean isEnabled) {
        this.engine = engine;
        this.isEnabled = isEnabled;
    }

    SSLEngineResult wrap(ByteBuffer[] sources, int offset, int length, ByteBuffer target)
            throws SSLException {
        isRequestingBuffer = false;
        if (!isEnabled || length != 1) {
            return engine.wrap(sources, offset, length, target);
        }
        ByteBuffer source = sources[offset];
        if (!hasPermit && isLogChunk(source) && LARGE_BUFFERS.tryAcquire()) {
            hasPermit = true;
            // Kafka enlarges the target to the session's packet size, and calls again.
            isRequestingBuffer = true;
            return new SSLEngineResult(Status.BUFFER_OVERFLOW, engine.getHandshakeStatus(), 0, 0);
        }
        SSLEngineResult last = engine.wrap(sources, offset, length, target);
        SSLEngineResult total = last;
        while (hasPermit && source.hasRemaining() && isApplicationRecord(last)) {
            last = engine.wrap(sources, offset, length, target);
            // Kafka counts bytes only with OK. The engine repeats CLOSED at the next call.
            total =
                    new SSLEngineResult(
                            Status.OK,
                            (last.getStatus() == Status.OK ? last : total).getHandshakeStatus(),
                            total.bytesConsumed() + last.bytesConsumed(),
                            total.bytesProduced() + last.bytesProduced());
        }
        return total;
    }

    /**
     * Whether the source has more than one TLS record of a log's data, which Kafka sends only for an
     * authorized fetch. All other responses are on the heap. The size alone would not prove a login:
     * SCRAM's challenge repeats a nonce whose length the client chooses.
     */
    private static boolean isLogChunk(ByteBuffer source) {
        return source.isDirect() && source.remaining() > RECORD_BYTES;
    }

    private static boolean isApplicationRecord(SSLEngineResult result) {
        return result.getStatus() == Status.OK
                && result.getHandshakeStatus() == HandshakeStatus.NOT_HANDSHAKING
                && result.bytesConsumed() > 0;
    }

    /**
     * Returns the engine's session. It has a larger packet size only while Kafka enlarges the write
     * buffer, because Kafka sizes the read buffer by the same value.
     */
    SSLSession getSession() {
        return isRequestingBuffer ? withLargePackets(engine.getSession()) : engine.getSession();
    }

    private static SSLSession withLargePackets(SSLSession session) {
        InvocationHandler handler =
                (proxy, method, arguments) -> {
                    try {
                        return method.getName().equals("getPacketBufferSize")
                                ? BUFFER_BYTES
                                : method.invoke(session, arguments);
                    } catch (InvocationTargetException failed) {
                        throw failed.getCause();
                    }
                };
        Class<?>[] interfaces = {SSLSession.class};
        return (SSLSession)
                Proxy.newProxyInstance(RecordJoiner.class.getClassLoader(), interfaces, handler);
    }

    /** Stops joining, and lets another connection have a larger buffer. */
    void close() {
        isEnabled = false;
        if (hasPermit) {
            hasPermit = false;
            LARGE_BUFFERS.release();
        }
    }
}
