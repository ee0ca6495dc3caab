package strongbox.messages;

import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.header.internals.RecordHeaders;
import strongbox.messages.age.NewIdentity;

/** Calls the library's classes for Kafka as a producer and a consumer do, without a broker. */
final class KafkaClasses {
    private static final String TOPIC = "orders";

    private final EncryptingSerializer<byte[]> serializer = new EncryptingSerializer<>();
    private final PlaintextGuard guard = new PlaintextGuard();
    private final DecryptingDeserializer<byte[]> deserializer = new DecryptingDeserializer<>();

    KafkaClasses() throws Exception {
        Path folder = Files.createTempDirectory("bench");
        Path identity = folder.resolve("identity");
        Path key = folder.resolve("writer.pem");
        Map<String, String> properties = new HashMap<>();
        properties.put("bootstrap.servers", "unused.invalid:9093");
        properties.put("enable.auto.commit", "false");
        properties.put("strongbox.domain", "bench");
        properties.put("strongbox.keys." + TOPIC, "age:bench");
        properties.put("strongbox.age.recipients.bench", NewIdentity.create(identity));
        properties.put("strongbox.age.identity.file", identity.toString());
        properties.put("strongbox.writer", "bench");
        properties.put("strongbox.writers." + TOPIC, "bench:" + NewSigningKey.create(key));
        properties.put("strongbox.writer.key.file", key.toString());
        serializer.configure(properties, false);
        guard.configure(properties);
        deserializer.configure(properties, false);
    }

    /** Encrypts a message, and has the guard inspect the result. */
    byte[] produce(byte[] message) {
        byte[] value = serializer.serialize(TOPIC, new RecordHeaders(), message);
        return (byte[]) guard.onSend(new ProducerRecord<>(TOPIC, value)).value();
    }

    byte[] consume(byte[] value) {
        return deserializer.deserialize(TOPIC, new RecordHeaders(), ByteBuffer.wrap(value));
    }
}
