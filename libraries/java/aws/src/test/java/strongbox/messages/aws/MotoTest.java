package strongbox.messages.aws;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.kms.KmsClient;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.WrappedKey;

/** Tests against moto's KMS, from the clone's {@code .venv}. */
class MotoTest {
    private static final Path SERVER =
            Path.of("..", "..", "..", ".venv", "bin", "moto_server").toAbsolutePath().normalize();

    private static final Socket taken = new Socket();
    private static Process moto;
    private static URI address;

    @BeforeAll
    static void start() throws Exception {
        assumeTrue(Files.exists(SERVER), "no moto_server");
        AwsKmsTest.settings();
        // Reserves the port. A server that sets SO_REUSEADDR can still bind it.
        taken.setReuseAddress(true);
        taken.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
        int port = taken.getLocalPort();
        address = URI.create("http://127.0.0.1:" + port);
        moto =
                new ProcessBuilder(SERVER.toString(), "-H", "127.0.0.1", "-p", "" + port)
                        .redirectErrorStream(true)
                        .redirectOutput(ProcessBuilder.Redirect.DISCARD)
                        .start();
        while (!answers(port)) {
            Thread.sleep(100);
            assertEquals(true, moto.isAlive(), "moto_server ended");
        }
    }

    private static boolean answers(int port) {
        try (Socket socket = new Socket(InetAddress.getLoopbackAddress(), port)) {
            return socket.isConnected();
        } catch (IOException e) {
            return false;
        }
    }

    @AfterAll
    static void stop() throws InterruptedException {
        if (moto != null) {
            moto.destroyForcibly().waitFor();
        }
    }

    @Test
    void wrappedKeyIsBoundToItsTopic() throws KeyProviderException {
        try (KmsClient admin =
                KmsClient.builder().region(Region.EU_CENTRAL_1).endpointOverride(address).build()) {
            String arn = admin.createKey().keyMetadata().arn();
            KeyProvider kms =
                    new AwsKmsFactory()
                            .create(Map.of("strongbox.aws.endpoint", address.toString()), true);
            DataKey key = kms.newKey(arn, "production", "orders");
            assertArrayEquals(key.open, kms.unwrap(wrapped(arn, key, "orders")));
            WrappedKey moved = wrapped(arn, key, "invoices");
            KeyProviderException answer =
                    assertThrows(KeyProviderException.class, () -> kms.unwrap(moved));
            assertEquals(Kind.DAMAGED, answer.kind);
        }
    }

    private static WrappedKey wrapped(String arn, DataKey key, String topic) {
        return new WrappedKey("production", topic, arn, key.version, key.wrapped);
    }
}
