package strongbox.messages;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import java.security.Provider;
import java.security.ProviderException;
import java.security.Security;
import java.util.Arrays;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestFactory;

/** Records that every implementation must accept or refuse. */
class VectorsTest {
    private final Decryptor reader =
            new Decryptor(new Settings(Vectors.settings()), Vectors.providers(), new Clock());

    @TestFactory
    Stream<DynamicTest> validVectorsDecryptToTheirMessages() {
        return each(
                "taken",
                vector -> {
                    byte[] message = Vectors.hex(vector, "message");
                    byte[] value = Vectors.hex(vector, "value");
                    for (int cold = 0; cold < 2; cold++) {
                        assertArrayEquals(message, reader.decrypt(value, topic(vector)));
                    }
                });
    }

    @TestFactory
    Stream<DynamicTest> invalidVectorsAreRefusedWithAColdAndAWarmCache() {
        return each(
                "refused",
                vector -> {
                    for (int cold = 0; cold < 2; cold++) {
                        assertEquals(
                                vector.get("reason").asText(),
                                refusal(Vectors.hex(vector, "value"), topic(vector)));
                    }
                });
    }

    @TestFactory
    Stream<DynamicTest> keyDerivationAndEncryptionMatchTheVectors() {
        return each(
                "taken",
                vector -> {
                    if (!vector.has("salt")) {
                        return;
                    }
                    byte[] value = Vectors.hex(vector, "value");
                    SessionHeader.Parsed parsed =
                            SessionHeader.parse(SessionHeader.split(value, 0, value.length));
                    assertArrayEquals(parsed.bound(), parsed.header.pack());
                    assertArrayEquals(Vectors.hex(vector, "commitment"), parsed.commitment());
                    assertNotNull(Session.open(parsed, Vectors.hex(vector, "data_key")));
                });
    }

    @Test
    void refusesARecordCutShortAtEveryByte() {
        byte[] value = Vectors.hex(Vectors.ALL.get("taken").get(0), "value");
        for (int warm = 0; warm < 2; warm++) {
            for (int length = 0; length < value.length; length++) {
                String reason = refusal(Arrays.copyOf(value, length), "orders");
                int head =
                        value.length - "hello".length() - SessionHeader.TAG - SessionHeader.NONCE;
                String expectedResult =
                        length < 3
                                ? "clear"
                                : length < 4
                                        ? "version"
                                        : length < head + SessionHeader.NONCE + SessionHeader.TAG
                                                ? "malformed"
                                                : "content";
                assertEquals(expectedResult, reason, "cut to " + length);
            }
            reader.decrypt(value, "orders");
        }
    }

    @Test
    void refusesARecordWithAnyByteChanged() {
        byte[] value = Vectors.hex(Vectors.ALL.get("taken").get(0), "value");
        reader.decrypt(value, "orders");
        for (int at = 0; at < value.length; at++) {
            byte[] changed = value.clone();
            changed[at] ^= 1;
            String reason = refusal(changed, "orders");
            assertTrue(!reason.isEmpty(), "changed at " + at);
        }
    }

    /** As SunPKCS11 fails once its token has failed a self-test. */
    @Test
    void failingProviderIsNotTreatedAsABadRecord() {
        byte[] value = Vectors.hex(Vectors.ALL.get("taken").get(0), "value");
        Provider failing =
                new Provider("Failing", "1", "") {
                    @Override
                    public Service getService(String type, String algorithm) {
                        throw new ProviderException("CKR_DEVICE_ERROR");
                    }
                };
        Security.insertProviderAt(failing, 1);
        try {
            assertThrows(StoppedError.class, () -> reader.decrypt(value, "orders"));
        } finally {
            Security.removeProvider(failing.getName());
        }
    }

    private String refusal(byte[] value, String topic) {
        RefusedException refused =
                assertThrows(RefusedException.class, () -> reader.decrypt(value, topic));
        assertTrue(refused.getMessage().startsWith("topic " + topic + ": refused ("));
        return refused.reason();
    }

    private static String topic(JsonNode vector) {
        return vector.get("topic").asText();
    }

    private interface Check {
        void of(JsonNode vector) throws Exception;
    }

    private static Stream<DynamicTest> each(String kind, Check check) {
        return Vectors.of(kind)
                .map(v -> DynamicTest.dynamicTest(v.get("name").asText(), () -> check.of(v)));
    }
}
