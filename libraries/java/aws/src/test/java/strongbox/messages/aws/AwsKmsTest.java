package strongbox.messages.aws;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.Base64;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.WrappedKey;

/** Tests KMS requests and the handling of responses, with a server on the loopback interface. */
class AwsKmsTest {
    private static final String ARN = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd";
    private static final byte[] KEY = new byte[DataKey.LENGTH];

    private HttpServer server;
    private KeyProvider kms;
    private int status;
    private String answer;
    private String lastRequest;

    /** Keeps the SDK from finding real credentials or contacting the metadata service. */
    @BeforeAll
    static void settings() {
        System.setProperty("aws.accessKeyId", "test");
        System.setProperty("aws.secretAccessKey", "test");
        System.setProperty("aws.disableEc2Metadata", "true");
        System.setProperty("aws.configFile", "/dev/null");
        System.setProperty("aws.sharedCredentialsFile", "/dev/null");
        System.setProperty("aws.maxAttempts", "1");
    }

    @BeforeEach
    void start() throws IOException {
        server = HttpServer.create(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0), 0);
        server.createContext("/", this::serve);
        server.start();
        String address = "http://127.0.0.1:" + server.getAddress().getPort();
        kms = new AwsKmsFactory().create(Map.of("strongbox.aws.endpoint", address), true);
    }

    @AfterEach
    void stop() {
        server.stop(0);
    }

    private void serve(HttpExchange exchange) throws IOException {
        lastRequest =
                exchange.getRequestHeaders().getFirst("X-Amz-Target")
                        + new String(exchange.getRequestBody().readAllBytes(), UTF_8);
        byte[] data = answer.getBytes(UTF_8);
        exchange.getResponseHeaders().set("Content-Type", "application/x-amz-json-1.1");
        exchange.sendResponseHeaders(status, data.length);
        exchange.getResponseBody().write(data);
        exchange.close();
    }

    private void answers(int status, String answer) {
        this.status = status;
        this.answer = answer.replace('\'', '"');
    }

    private static WrappedKey wrapped() {
        return new WrappedKey("production", "orders", ARN, "", "wrapped".getBytes(UTF_8));
    }

    @Test
    void sendsKeyIdAndEncryptionContextToKms() throws KeyProviderException {
        String plain = Base64.getEncoder().encodeToString(KEY);
        answers(
                200,
                String.format(
                        "{'KeyId':'%s','Plaintext':'%s','CiphertextBlob':'d3JhcHBlZA==','KeyMaterialId':'a1'}",
                        ARN, plain));
        DataKey key = kms.newKey(ARN, "production", "orders");
        assertTrue(lastRequest.startsWith("TrentService.GenerateDataKey{"));
        assertContext();
        assertEquals("a1", key.version);
        assertArrayEquals(KEY, key.open);
        assertArrayEquals(KEY, kms.unwrap(wrapped()));
        assertTrue(lastRequest.startsWith("TrentService.Decrypt{"));
        assertContext();
    }

    @Test
    void wrappedKeyOverTheKmsSizeLimitCountsAsDamaged() {
        answers(400, "{'__type':'ValidationException'}");
        for (int length : new int[] {6144, 6145}) {
            WrappedKey key = new WrappedKey("production", "orders", ARN, "", new byte[length]);
            KeyProviderException failure =
                    assertThrows(KeyProviderException.class, () -> kms.unwrap(key));
            assertEquals(length > 6144 ? Kind.DAMAGED : Kind.DENIED, failure.kind);
        }
    }

    private void assertContext() {
        assertTrue(lastRequest.contains("\"KeyId\":\"" + ARN + "\""), lastRequest);
        assertTrue(lastRequest.contains("\"strongbox:domain\":\"production\""), lastRequest);
        assertTrue(lastRequest.contains("\"strongbox:topic\":\"orders\""), lastRequest);
    }

    @ParameterizedTest
    @CsvSource({
        "400, ThrottlingException, '', UNAVAILABLE, is temporarily unavailable",
        "500, KMSInternalException, '', UNAVAILABLE, is temporarily unavailable",
        "503, '', '', UNAVAILABLE, is temporarily unavailable",
        "408, RequestTimeoutException, '', UNAVAILABLE, is temporarily unavailable",
        "403, '', '', UNAVAILABLE, not from AWS KMS",
        "400, ExpiredTokenException, '', UNAVAILABLE, renew them",
        "400, RequestInTheFuture, '', UNAVAILABLE, clock is wrong",
        "400, AccessDeniedException, '', DENIED, policy",
        "400, NotFoundException, '', DENIED, no such key",
        "400, DisabledException, ARN is disabled., DISABLED, enable-key --region",
        "400, DisabledException, ARN is pending deletion., DISABLED, deletion --region",
        "400, KMSInvalidStateException, ARN is pending deletion., DISABLED, deletion --region",
        "400, KMSInvalidStateException, The external key is not enabled in the external key manager"
                + ", DISABLED, in its key store",
        "400, KMSInvalidStateException, ARN is unavailable., UNAVAILABLE, custom key store",
        "400, KMSInvalidStateException, The external key store proxy did not respond in time."
                + ", UNAVAILABLE, custom key store",
        "400, InvalidCiphertextException, '', DAMAGED, was wrapped for another key",
        "400, IncorrectKeyException, '', DAMAGED, was wrapped for another key",
    })
    void distinguishesKmsRefusalsFromOutages(
            int status, String code, String message, Kind kind, String why) {
        answers(status, String.format("{'__type':'%s','message':'%s'}", code, message));
        KeyProviderException error =
                assertThrows(KeyProviderException.class, () -> kms.unwrap(wrapped()));
        assertEquals(kind, error.kind, error.getMessage());
        assertTrue(error.getMessage().startsWith("kms:Decrypt with " + ARN));
        assertTrue(error.getMessage().contains(why), error.getMessage());
    }

    @Test
    void responseForAnotherKeyIsDeniedAndAMalformedOneIsAnOutage() {
        answers(200, "{'KeyId':'" + ARN + "0','Plaintext':'AA=='}");
        assertEquals(
                Kind.DENIED,
                assertThrows(KeyProviderException.class, () -> kms.unwrap(wrapped())).kind);
        answers(200, "{'KeyId':'" + ARN + "','Plaintext':'AA==','CiphertextBlob':'AA=='}");
        assertEquals(
                Kind.UNAVAILABLE,
                assertThrows(
                                KeyProviderException.class,
                                () -> kms.newKey(ARN, "production", "orders"))
                        .kind);
        for (String invalidBody : new String[] {"{}", "<html>", ""}) {
            answers(200, invalidBody);
            assertEquals(
                    Kind.UNAVAILABLE,
                    assertThrows(KeyProviderException.class, () -> kms.unwrap(wrapped())).kind);
        }
        stop();
        assertEquals(
                Kind.UNAVAILABLE,
                assertThrows(KeyProviderException.class, () -> kms.unwrap(wrapped())).kind);
    }
}
