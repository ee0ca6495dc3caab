package strongbox.messages;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.ObjectOutputStream;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.errors.SerializationException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.json.JsonConverter;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/**
 * A failure of the application's serializer leaks no plaintext, and is never returned as a value.
 */
class InnerFailureTest {
    private static final String CANARY = "ErikaExample";

    @TempDir Path folder;
    private Map<String, Object> properties;
    private final RecordHeaders headers = new RecordHeaders();

    /** Stores the input in a field, and has no constructor that takes a message. */
    static final class InvalidOrderException extends IllegalArgumentException {
        final String input = CANARY;
    }

    @BeforeEach
    void settings() {
        TestService.Factory.service = new TestService();
        properties = TestSettings.in(folder);
    }

    /** Each failure, and the class that the caller gets. */
    static Stream<Arguments> failures() {
        RuntimeException suppressing = new IllegalStateException("closed");
        suppressing.addSuppressed(new IOException(CANARY));
        RuntimeException cycle = new RuntimeException(CANARY);
        cycle.initCause(new RuntimeException(CANARY, cycle));
        IOException cause = new IOException(CANARY);
        return Stream.of(
                Arguments.of(new NumberFormatException(CANARY), NumberFormatException.class),
                Arguments.of(new SerializationException("", cause), SerializationException.class),
                Arguments.of(new TimeoutException(CANARY), TimeoutException.class), // retriable
                Arguments.of(new UncheckedIOException(cause), RuntimeException.class),
                Arguments.of(new InvalidOrderException(), IllegalArgumentException.class),
                Arguments.of(suppressing, IllegalStateException.class),
                Arguments.of(cycle, RuntimeException.class),
                Arguments.of(cause, SerializationException.class),
                Arguments.of(new ExceptionInInitializerError(cause), LinkageError.class),
                Arguments.of(new AssertionError(CANARY), Error.class));
    }

    @ParameterizedTest
    @MethodSource("failures")
    void exceptionsKeepTheirTypeButNoText(Throwable failure, Class<? extends Throwable> kind)
            throws IOException {
        Serializer<String> serializer = serializer((topic, data) -> fail(failure));
        Deserializer<String> deserializer = deserializer((topic, data) -> fail(failure));
        byte[] value = encrypt(CANARY);
        for (Executable call :
                List.<Executable>of(
                        () -> serializer.serialize("orders", CANARY),
                        () -> serializer.serialize("orders", headers, CANARY),
                        () -> deserializer.deserialize("orders", value),
                        () -> deserializer.deserialize("orders", headers, value),
                        () -> deserializer.deserialize("orders", headers, ByteBuffer.wrap(value)))) {
            Throwable thrown = assertThrows(Throwable.class, call);
            assertEquals(kind, thrown.getClass());
            assertTrue(thrown.getMessage().contains("with " + failure.getClass().getName()));
            assertNoPlaintext(thrown);
        }
    }

    @Test
    void causesKeepTheirClassAndStackTrace() {
        IOException cause = new IOException(CANARY);
        Deserializer<String> deserializer =
                deserializer((topic, data) -> fail(new SerializationException(cause)));
        Throwable thrown =
                assertThrows(
                        SerializationException.class,
                        () -> deserializer.deserialize("orders", encrypt(CANARY)));
        assertEquals(IOException.class, thrown.getCause().getClass());
        assertArrayEquals(cause.getStackTrace(), thrown.getCause().getStackTrace());
    }

    @Test
    void aConverterShowsNoPlaintext() throws IOException {
        properties.put("strongbox.converter", JsonConverter.class);
        EncryptingConverter converter = new EncryptingConverter();
        converter.configure(properties, false);
        byte[] value = encrypt(CANARY);
        Map<Object, Object> order = Map.of("amount", List.of(CANARY));
        for (Executable call :
                List.<Executable>of(
                        () -> converter.toConnectData("orders", value),
                        () -> converter.toConnectData("orders", headers, value),
                        () -> converter.fromConnectData("orders", Schema.INT32_SCHEMA, order))) {
            assertNoPlaintext(assertThrows(DataException.class, call));
        }
    }

    @Test
    void failureSwallowedByTheInnerSerdeDoesNotBecomeATombstone() {
        Deserializer<String> deserializer = deserializer((topic, data) -> null);
        byte[] value = encrypt(CANARY);
        for (Executable call :
                List.<Executable>of(
                        () -> serializer((topic, data) -> null).serialize("orders", CANARY),
                        () -> deserializer.deserialize("orders", value),
                        () -> deserializer.deserialize("orders", headers, value))) {
            Throwable thrown = assertThrows(SerializationException.class, call);
            assertTrue(thrown.getMessage().contains("tombstone"));
        }
        assertNull(deserializer.deserialize("orders", encrypt("null\n")));
        assertNull(deserializer.deserialize("orders", encrypt("")));
    }

    @Test
    void fallbackValueWithAnErrorHeaderIsRefused() {
        properties.put("strongbox.headers", "last-error");
        headers.add("last-error", new byte[1]);
        Deserializer<String> deserializer =
                deserializer(
                        new StringDeserializer() {
                            @Override
                            public String deserialize(String topic, Headers given, byte[] data) {
                                if (data.length > 1) {
                                    given.add("springDeserializerExceptionValue", data);
                                }
                                return "value";
                            }
                        });
        assertEquals("value", deserializer.deserialize("orders", headers, encrypt("x")));
        assertThrows(
                SerializationException.class,
                () -> deserializer.deserialize("orders", headers, encrypt(CANARY)));
        assertEquals(1, headers.toArray().length);
    }

    @Test
    void exceptionTextInDeadLetterHeadersIsWithheld() {
        List<String> names =
                List.of(
                        "kafka_dlt-exception-message",
                        "kafka_dlt-exception-stacktrace",
                        "springDeserializerExceptionValue",
                        "dead-letter-reason",
                        "dead-letter-cause",
                        "kafka_exception-message");
        names.forEach(name -> headers.add(name, CANARY.getBytes(UTF_8)));
        headers.add("kafka_exception-message", CANARY.getBytes(UTF_8));
        headers.add("trace", new byte[] {1});
        Serializer<String> serializer = serializer(new StringSerializer());
        serializer.serialize("orders", headers, CANARY);
        headers.setReadOnly();
        serializer.serialize("orders", headers, CANARY);
        headers.forEach(header -> assertFalse(new String(header.value(), UTF_8).contains(CANARY)));
        assertEquals(7, headers.toArray().length);
        assertArrayEquals(new byte[] {1}, headers.lastHeader("trace").value());
    }

    @Test
    void anInstanceWithoutSettingsSaysToConfigureIt() {
        byte[] value = encrypt("x");
        for (Executable call :
                List.<Executable>of(
                        () -> new EncryptingSerializer<>(new StringSerializer()).serialize("a", ""),
                        () -> new EncryptingSerde<>().serializer().serialize("a", headers, ""),
                        () -> new DecryptingDeserializer<>().deserialize("a", headers, value),
                        () -> new ConsoleDeserializer().deserialize("a", value),
                        () -> new EncryptingConverter().toConnectData("a", value),
                        () -> new EncryptingConverter().fromConnectData("a", null, ""),
                        () -> new EncryptingLineReader().readRecords(InputStream.nullInputStream()))) {
            assertTrue(assertThrows(ConfigException.class, call).getMessage().contains("configure"));
        }
    }

    @Test
    void classpathAndUrlPrefixesInFileSettingsAreRefused() {
        for (String name : List.of("settings", "writer.key", "vault.ca", "age.identity")) {
            for (String prefix : List.of("classpath:", "classpath*:", "file:", "https:")) {
                Map<String, Object> changed = new HashMap<>(properties);
                changed.put("strongbox." + name + ".file", prefix + "/a");
                String message =
                        assertThrows(ConfigException.class, () -> Encryptor.of(changed))
                                .getMessage();
                assertTrue(message.contains("the prefix " + prefix + " is not supported"), message);
            }
        }
    }

    private byte[] encrypt(String message) {
        return Encryptor.of(properties).encrypt(message.getBytes(UTF_8), "orders");
    }

    private Serializer<String> serializer(Serializer<String> inner) {
        Serializer<String> serializer = new EncryptingSerializer<>(inner);
        serializer.configure(properties, false);
        return serializer;
    }

    private Deserializer<String> deserializer(Deserializer<String> inner) {
        Deserializer<String> deserializer = new DecryptingDeserializer<>(inner);
        deserializer.configure(properties, false);
        return deserializer;
    }

    @SuppressWarnings("unchecked")
    private static <T, E extends Throwable> T fail(Throwable failure) throws E {
        throw (E) failure;
    }

    /** Frameworks print exceptions, and Spring also puts the serialized object into a header. */
    private static void assertNoPlaintext(Throwable thrown) throws IOException {
        ByteArrayOutputStream shown = new ByteArrayOutputStream();
        thrown.printStackTrace(new PrintStream(shown, true, UTF_8));
        try (ObjectOutputStream objects = new ObjectOutputStream(shown)) {
            objects.writeObject(thrown);
        }
        assertFalse(shown.toString(ISO_8859_1).contains(CANARY));
    }
}
