import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.net.SocketAddress;
import java.net.SocketOption;
import java.nio.ByteBuffer;
import java.nio.channels.*;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.Security;
import java.util.*;
import javax.net.ssl.*;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.network.*;
import org.apache.kafka.common.security.auth.SslEngineFactory;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/**
 * Compares strongbox's TLS engine with the JDK's, below Kafka's SslTransportLayer. The socket is in
 * memory and there is one thread, so a seed always gives the same conversation.
 *
 * <p>Arguments: the keystore of the listener INTERNAL, the truststore, and a line of the revocation
 * list for that certificate. Each line of stdin names a check, and is answered with one line.
 */
class JoinedRecords {
    static final int CHUNK = 32_768;
    static final int[] EDGES = {2, 16_367, 16_384, 32_734, CHUNK, 49_152, 2 * CHUNK};
    static final byte[] DATA = new byte[600_000];
    static final SslEngineFactory JDK = new DefaultSslEngineFactory();
    static final SslEngineFactory OURS = new strongbox.RenewedTls();
    static FileChannel log;

    public static void main(String[] arguments) throws Exception {
        // Not a multiple of the chunk, so that keys are updated after any of its records.
        Security.setProperty("jdk.tls.keyLimits", "AES/GCM/NoPadding KeyUpdate 150000");
        new Random(0).nextBytes(DATA);
        log = FileChannel.open(Files.write(Path.of("data"), DATA));
        var configs = new ConfigDef().withClientSslSupport().parse(Map.of(
                "ssl.keystore.type", "PEM", "ssl.keystore.location", arguments[0],
                "ssl.truststore.type", "PEM", "ssl.truststore.location", arguments[1]));
        configs.put("ssl.client.auth", "required");
        configs.put("strongbox.tls.join.listeners", "CLIENT,INTERNAL");
        JDK.configure(configs);
        OURS.configure(configs);
        for (Scanner input = new Scanner(System.in); input.hasNext(); ) {
            try {
                System.out.println(switch (input.next()) {
                    case "jdk" -> converse(JDK, input.nextLong());
                    case "ours" -> converse(OURS, input.nextLong());
                    case "buffers" -> measureBuffers();
                    case "many" -> countJoining(input.nextInt());
                    case "revoke" -> sendAfterRevocation(arguments[2]);
                    case "end" -> endAfterRevocation(arguments[2], input.next(), input.nextBoolean());
                    default -> throw new IllegalArgumentException();
                });
            } catch (Exception | AssertionError failed) {
                failed.printStackTrace();
                System.out.println(failed);
            }
        }
    }

    /** Returns the size of each record that the client got, and how the connection ended. */
    static String converse(SslEngineFactory factory, long seed) throws Exception {
        Random random = new Random(new SplittableRandom(seed).nextLong());
        boolean isTls13 = random.nextInt(3) > 0;
        try (var link = new Link(factory, isTls13 ? "TLSv1.3" : "TLSv1.2")) {
            int expected = factory == OURS ? 1 : isTls13 ? 3 : 2;
            check(link.countWritesPerChunk() == expected, "the number of writes");
            link.partial = random.nextBoolean() ? new Random(seed) : null;
            for (int step = random.nextInt(30); step > 0; step--) {
                int size = random.nextBoolean()
                        ? EDGES[random.nextInt(EDGES.length)] + random.nextInt(-1, 2)
                        : 1 + random.nextInt(1 << random.nextInt(20));
                int start = random.nextInt(DATA.length - size);
                switch (random.nextInt(isTls13 ? 6 : 4)) {
                    case 0 -> link.request(start, size);
                    case 1 -> link.respond(start, size, false);
                    case 2, 3 -> link.respond(start, size, true);
                    default -> {
                        (random.nextBoolean() ? link.client : link.server).beginHandshake();
                        link.request(0, 1);
                        link.respond(start, size, true);
                    }
                }
            }
            String end;
            int ending = random.nextInt(4);
            try {
                link.corruptAt = random.nextInt(1 << 20);
                if (ending == 0) {
                    link.request(0, CHUNK);
                } else if (ending == 1) {
                    link.respond(0, CHUNK, true);
                } else if (ending == 2) {
                    link.corruptAt = -1;
                    // As RenewedTls does when the peer's CA is removed.
                    (factory == OURS ? (SSLEngine) field(link.server, "delegate") : link.server)
                            .closeOutbound();
                    link.respond(0, CHUNK, true);
                }
                check(ending == 3, "a corrupt record or a closed engine passed data");
                link.corruptAt = -1;
                link.partial = null;
                link.transport.close();
                link.receive();
                // Kafka sends one more record, and a key update may be due.
                end = link.client.isInboundDone() ? "closed" : "closed without close_notify";
            } catch (IOException refused) {
                end = refused.getClass().getSimpleName();
            }
            return "records " + link.records + " " + end;
        }
    }

    /** Returns the KiB of Kafka's three buffers, after large messages and then after a fetch. */
    static List<Integer> measureBuffers() throws Exception {
        List<Integer> sizes = new ArrayList<>();
        try (var link = new Link(OURS, "TLSv1.3")) {
            for (boolean isFromLog : List.of(false, true)) {
                link.respond(0, 100_000, isFromLog);
                link.request(0, 100_000);
                for (String name : List.of("netWriteBuffer", "netReadBuffer", "appReadBuffer")) {
                    sizes.add(((ByteBuffer) field(link.transport, name)).capacity() >> 10);
                }
            }
        }
        return sizes;
    }

    /** Returns how many of that many open connections join their records. */
    static int countJoining(int count) throws Exception {
        List<Link> links = new ArrayList<>();
        int joining = 0;
        for (int index = 0; index < count; index++) {
            links.add(new Link(OURS, "TLSv1.3"));
            joining += links.get(index).countWritesPerChunk() == 1 ? 1 : 0;
        }
        for (Link link : links) {
            link.close();
            link.server.closeOutbound(); // a second time must free nothing more
        }
        return joining;
    }

    static String sendAfterRevocation(String entry) throws Exception {
        try (var link = new Link(OURS, "TLSv1.3")) {
            check(link.countWritesPerChunk() == 1, "the number of writes");
            setRevoked(entry);
            return "sent " + link.transport.transferFrom(log, 0, CHUNK);
        } catch (SSLException refused) {
            return refused.getMessage();
        } finally {
            setRevoked(null);
        }
    }

    /** Returns what a client gets whose certificate is revoked while it waits for a response. */
    static String endAfterRevocation(String entry, String protocol, boolean isFromLog) throws Exception {
        try (var link = new Link(OURS, protocol)) {
            link.respond(0, CHUNK, isFromLog);
            setRevoked(entry);
            try {
                link.respond(0, CHUNK, isFromLog);
                return "the response";
            } catch (SSLException refused) {
                link.transport.close();
            }
            int sent = link.toClient.position();
            link.receive();
            return link.client.isInboundDone() && sent < 100 ? "close_notify" : sent + " bytes";
        } finally {
            setRevoked(null);
        }
    }

    /** Loads a revocation list with one entry, or for null none. */
    static void setRevoked(String entry) throws Exception {
        Path list = Path.of(System.getProperty("strongbox.revoked"));
        Path written = Path.of("new-list");
        Files.writeString(written, entry == null ? "end\n" : entry + "\nend\n");
        Files.move(written, list, java.nio.file.StandardCopyOption.ATOMIC_MOVE);
        var reload = Class.forName("strongbox.RevokedCertificates").getDeclaredMethod("reloadIfChanged");
        reload.setAccessible(true);
        reload.invoke(null);
    }

    static Object field(Object owner, String name) throws ReflectiveOperationException {
        var field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field.get(owner);
    }

    static void check(boolean holds, String what) {
        if (!holds) {
            throw new AssertionError(what);
        }
    }

    /** Kafka's transport layer, connected to a client with the JDK's engine. */
    static final class Link implements AutoCloseable {
        final ByteBuffer toServer = ByteBuffer.allocate(40_000);
        final ByteBuffer toClient = ByteBuffer.allocate(102_400); // socket.send.buffer.bytes
        final ByteArrayOutputStream received = new ByteArrayOutputStream();
        final List<Integer> records = new ArrayList<>();
        final SSLEngine client;
        final SSLEngine server;
        final SslTransportLayer transport;
        /** If set, it chooses how many bytes each read or write moves. */
        Random partial;
        /** Unless negative, it selects a byte to change in the next record. */
        int corruptAt = -1;
        int writes;

        Link(SslEngineFactory factory, String protocol) throws IOException {
            client = JDK.createClientSslEngine(null, -1, null); // resumes no session
            client.setEnabledProtocols(new String[] {protocol});
            client.beginHandshake();
            server = factory.createServerSslEngine("localhost", 1);
            transport = SslTransportLayer.create("1", new Key(new Channel()), server, new Registry());
            for (int turn = 0; !transport.ready(); turn++) {
                check(turn < 1000, "the handshake hangs");
                client.wrap(ByteBuffer.allocate(0), toServer);
                transport.handshake();
                receive();
            }
            request(0, 1);
        }

        int countWritesPerChunk() throws IOException {
            respond(0, 1, false); // and any session ticket
            writes = 0;
            respond(0, CHUNK, true);
            return writes;
        }

        void request(int start, int size) throws IOException {
            ByteBuffer source = ByteBuffer.wrap(DATA, start, size);
            ByteBuffer target = ByteBuffer.allocate(size);
            for (int turn = 0; target.hasRemaining(); turn++) {
                check(turn < 100_000, "the request hangs");
                int position = toServer.position();
                client.wrap(source, toServer);
                corrupt(toServer, position, toServer.position());
                transport.read(target);
            }
            check(target.flip().equals(ByteBuffer.wrap(DATA, start, size)), "the request differs");
        }

        void respond(int start, int size, boolean isFromLog) throws IOException {
            ByteBuffer source = ByteBuffer.wrap(DATA, start, size);
            received.reset();
            long sent = 0;
            for (int turn = 0; sent < size || transport.hasPendingWrites(); turn++) {
                check(turn < 100_000, "the response hangs");
                sent += isFromLog
                        ? transport.transferFrom(log, start + sent, size - sent)
                        : transport.write(source);
                receive();
            }
            byte[] expected = Arrays.copyOfRange(DATA, start, start + size);
            check(sent == size && Arrays.equals(received.toByteArray(), expected), "the response differs");
        }

        void receive() throws SSLException {
            ByteBuffer plain = ByteBuffer.allocate(CHUNK);
            corrupt(toClient, 0, toClient.position());
            toClient.flip();
            try {
                while (client.unwrap(toClient, plain.clear()).bytesConsumed() > 0) {
                    if (plain.position() > 0) {
                        records.add(plain.position());
                        received.write(plain.array(), 0, plain.position());
                    }
                    for (Runnable task; (task = client.getDelegatedTask()) != null; ) {
                        task.run();
                    }
                    while (client.getHandshakeStatus() == HandshakeStatus.NEED_WRAP
                            && client.wrap(ByteBuffer.allocate(0), toServer).bytesProduced() > 0) {}
                }
            } finally {
                toClient.compact();
            }
        }

        /** Changes a bit in the body of the record at {@code start}, once it is complete. */
        void corrupt(ByteBuffer buffer, int start, int end) {
            if (corruptAt >= 0 && end > start + 5 && end >= start + 5 + buffer.getShort(start + 3)) {
                buffer.array()[start + 5 + corruptAt % buffer.getShort(start + 3)] ^= 1;
                corruptAt = -1;
            }
        }

        int move(ByteBuffer from, ByteBuffer to) {
            int limit = partial == null ? Integer.MAX_VALUE : partial.nextInt(1 << partial.nextInt(19));
            int count = Math.min(limit, Math.min(from.remaining(), to.remaining()));
            to.put(from.slice(from.position(), count));
            from.position(from.position() + count);
            return count;
        }

        @Override
        public void close() throws IOException {
            transport.close();
        }

        final class Channel extends SocketChannel {
            Channel() { super(null); }

            public int read(ByteBuffer target) {
                int count = move(toServer.flip(), target);
                toServer.compact();
                return count;
            }

            public int write(ByteBuffer source) {
                writes++;
                return move(source, toClient);
            }

            public Socket socket() { return new Socket(); }
            public boolean isConnected() { return true; }
            public boolean isConnectionPending() { return false; }
            public boolean connect(SocketAddress remote) { return true; }
            public boolean finishConnect() { return true; }
            public long read(ByteBuffer[] to, int at, int count) { throw new AssertionError(); }
            public long write(ByteBuffer[] from, int at, int count) { throw new AssertionError(); }
            public SocketChannel bind(SocketAddress local) { return this; }
            public <T> SocketChannel setOption(SocketOption<T> name, T value) { return this; }
            public <T> T getOption(SocketOption<T> name) { return null; }
            public Set<SocketOption<?>> supportedOptions() { return Set.of(); }
            public SocketChannel shutdownInput() { return this; }
            public SocketChannel shutdownOutput() { return this; }
            public SocketAddress getRemoteAddress() { return null; }
            public SocketAddress getLocalAddress() { return null; }
            protected void implCloseSelectableChannel() {}
            protected void implConfigureBlocking(boolean blocks) {}
        }
    }

    static final class Key extends SelectionKey {
        final SocketChannel channel;

        Key(SocketChannel channel) { this.channel = channel; }
        public SelectableChannel channel() { return channel; }
        public java.nio.channels.Selector selector() { return null; }
        public boolean isValid() { return true; }
        public void cancel() {}
        public int interestOps() { return readyOps(); }
        public SelectionKey interestOps(int operations) { return this; }
        public int readyOps() { return OP_READ | OP_WRITE; }
    }

    static final class Registry implements ChannelMetadataRegistry {
        public void registerCipherInformation(CipherInformation cipher) {}
        public CipherInformation cipherInformation() { return null; }
        public void registerClientInformation(ClientInformation client) {}
        public ClientInformation clientInformation() { return null; }
        public void close() {}
    }
}
