package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.data.SchemaBuilder;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.json.JsonConverter;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tests the classes that Kafka's clients, Connect and the console tools use. */
class ClientsTest {
    private static final Headers NONE = new RecordHeaders();

    @TempDir Path folder;
    private final TestService service = new TestService();
    private Map<String, Object> properties;

    @BeforeEach
    void settings() {
        TestService.Factory.service = service;
        properties = TestSettings.in(folder);
        properties.put("strongbox.serializer", StringSerializer.class.getName());
        properties.put("strongbox.deserializer", StringDeserializer.class);
    }

    private byte[] serialized(String message) {
        try (EncryptingSerializer<String> serializer = new EncryptingSerializer<>()) {
            serializer.configure(properties, false);
            return serializer.serialize("orders", NONE, message);
        }
    }

    @Test
    void roundTripsThroughAnyKindOfByteBuffer() {
        byte[] value = serialized("canary");
        assertFalse(new String(value, UTF_8).contains("canary"));
        ByteBuffer batch = ByteBuffer.allocate(value.length + 20);
        batch.position(9);
        batch.put(value).flip().position(9);
        ByteBuffer direct = ByteBuffer.allocateDirect(value.length).put(value).flip();
        try (DecryptingDeserializer<String> deserializer = new DecryptingDeserializer<>()) {
            deserializer.configure(properties, false);
            assertEquals("canary", deserializer.deserialize("orders", value));
            assertEquals("canary", deserializer.deserialize("orders", NONE, value));
            assertEquals("canary", deserializer.deserialize("orders", NONE, batch.slice()));
            assertEquals("canary", deserializer.deserialize("orders", NONE, batch));
            assertEquals("canary", deserializer.deserialize("orders", NONE, direct));
            assertNull(deserializer.deserialize("orders", NONE, (ByteBuffer) null));
            assertNull(deserializer.deserialize("orders", NONE, (byte[]) null));
        }
        assertNull(serialized(null));
    }

    @Test
    void tombstoneBypassesTheInnerSerializer() {
        try (EncryptingSerializer<String> serializer =
                        new EncryptingSerializer<>((topic, data) -> ("" + data).getBytes(UTF_8));
                DecryptingDeserializer<String> deserializer =
                        new DecryptingDeserializer<>((topic, data) -> "" + data.length)) {
            serializer.configure(properties, false);
            deserializer.configure(properties, false);
            assertNull(serializer.serialize("orders", null));
            assertNull(serializer.serialize("orders", NONE, null));
            assertNull(deserializer.deserialize("orders", null));
            assertNull(deserializer.deserialize("orders", NONE, (byte[]) null));
        }
    }

    @Test
    void allSerializersOfAProcessShareOneDataKey() {
        List<EncryptingSerializer<String>> many = new ArrayList<>();
        for (int count = 0; count < 10; count++) {
            EncryptingSerializer<String> serializer = new EncryptingSerializer<>();
            serializer.configure(properties, false);
            serializer.serialize("orders", "x");
            many.add(serializer);
        }
        assertEquals(1, service.createdKeys);
        many.forEach(EncryptingSerializer::close);
    }

    @Test
    void changedSettingsFileGivesANewWriter() throws IOException {
        Path file = folder.resolve("messages.properties");
        Files.writeString(file, "strongbox.headers = kind\n");
        properties.put("strongbox.settings.file", file.toString());
        Encryptor before = Encryptor.of(properties);
        assertSame(before, Encryptor.of(properties));
        Files.writeString(file, "strongbox.headers = trace\n");
        assertNotSame(before, Encryptor.of(properties));
    }

    @Test
    void theInnerDeserializerSeesListedHeadersOnly() {
        Headers headers = new RecordHeaders().add("type", new byte[1]).add("trace", new byte[1]);
        List<String> seen = new ArrayList<>();
        Deserializer<String> inner =
                new Deserializer<>() {
                    @Override
                    public String deserialize(String topic, byte[] data) {
                        throw new AssertionError();
                    }

                    @Override
                    public String deserialize(String topic, Headers headers, byte[] data) {
                        headers.forEach(header -> seen.add(header.key()));
                        return "";
                    }
                };
        byte[] value = serialized("x");
        properties.put("strongbox.headers", "trace, other");
        try (DecryptingDeserializer<String> deserializer = new DecryptingDeserializer<>(inner)) {
            deserializer.configure(properties, false);
            deserializer.deserialize("orders", headers, value);
        }
        assertEquals(List.of("trace"), seen);
    }

    @Test
    void producersAndConsumersAreSetUpByPropertiesAlone() {
        properties.put("bootstrap.servers", "127.0.0.1:1");
        properties.put("key.serializer", StringSerializer.class);
        properties.put("value.serializer", EncryptingSerializer.class.getName());
        properties.put("key.deserializer", StringDeserializer.class);
        properties.put("value.deserializer", DecryptingDeserializer.class.getName());
        new KafkaProducer<String, String>(properties).close();
        new KafkaConsumer<String, String>(properties).close();
        properties.put("strongbox.domian", "staging");
        Throwable error =
                assertThrows(KafkaException.class, () -> new KafkaProducer<>(properties).close());
        while (error.getCause() != null) {
            error = error.getCause();
        }
        assertTrue(
                error.getMessage().endsWith("did you mean strongbox.domain?"), error.getMessage());
    }

    @Test
    void refusesToEncryptRecordKeys() {
        assertThrows(
                ConfigException.class,
                () -> new EncryptingSerializer<>().configure(properties, true));
        assertThrows(
                ConfigException.class, () -> new EncryptingConverter().configure(properties, true));
    }

    @Test
    void connectConverterRoundTripsValuesAndTombstones() {
        properties.put("strongbox.converter", JsonConverter.class.getName());
        EncryptingConverter converter = new EncryptingConverter();
        converter.configure(properties, false);
        Schema schema = SchemaBuilder.struct().field("amount", Schema.INT32_SCHEMA).build();
        Struct order = new Struct(schema).put("amount", 12);
        byte[] value = converter.fromConnectData("orders", NONE, schema, order);
        assertFalse(new String(value, UTF_8).contains("amount"));
        assertEquals(
                new SchemaAndValue(schema, order), converter.toConnectData("orders", NONE, value));
        assertNull(converter.fromConnectData("orders", null, null));
        assertEquals(SchemaAndValue.NULL, converter.toConnectData("orders", null));
    }

    @Test
    void aConnectorThatOnlyReadsNeedsNoWriter() {
        byte[] value = serialized("{\"schema\":null,\"payload\":12}");
        properties.put("strongbox.converter", JsonConverter.class.getName());
        properties.remove("strongbox.writer");
        properties.remove("strongbox.writer.key.file");
        EncryptingConverter converter = new EncryptingConverter();
        converter.configure(properties, false);
        assertEquals(12L, converter.toConnectData("orders", value).value());
        assertThrows(StoppedError.class, () -> converter.fromConnectData("orders", null, 12));
    }

    @Test
    void theConsoleConsumerShowsTombstonesAsNull() {
        try (ConsoleDeserializer deserializer = new ConsoleDeserializer()) {
            properties.remove("strongbox.deserializer");
            deserializer.configure(properties, false);
            assertEquals("canary", deserializer.deserialize("orders", NONE, serialized("canary")));
            assertEquals("null", deserializer.deserialize("orders", NONE, "null".getBytes(UTF_8)));
            assertThrows(
                    RefusedException.class,
                    () -> deserializer.deserialize("orders", NONE, "clear".getBytes(UTF_8)));
        }
    }

    @Test
    void theConsoleProducerEncryptsLines() {
        properties.put("topic", "orders");
        properties.put("parse.key", "true");
        properties.put("key.separator", "=");
        properties.put("null.marker", "-");
        try (EncryptingLineReader reader = new EncryptingLineReader();
                ConsoleDeserializer deserializer = new ConsoleDeserializer()) {
            reader.configure(properties);
            deserializer.configure(properties, false);
            List<String> shown = new ArrayList<>();
            byte[] lines = "o1=a=b\no2=-\n-=c\n".getBytes(UTF_8);
            reader.readRecords(new ByteArrayInputStream(lines))
                    .forEachRemaining(record -> shown.add(shown(record, deserializer)));
            assertEquals(List.of("o1 a=b", "o2 null", "null c"), shown);
            assertThrows(
                    ConfigException.class,
                    () -> reader.readRecords(new ByteArrayInputStream("x".getBytes(UTF_8))).next());
        }
    }

    private static String shown(ProducerRecord<byte[], byte[]> record, ConsoleDeserializer values) {
        String key = record.key() == null ? "null" : new String(record.key(), UTF_8);
        return key + " " + values.deserialize(record.topic(), record.value());
    }
}
