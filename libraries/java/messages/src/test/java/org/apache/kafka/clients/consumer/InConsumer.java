package org.apache.kafka.clients.consumer;

import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Deserializer;

/** Runs code below a class of Kafka's consumer, without a broker. */
public final class InConsumer {
    private InConsumer() {}

    public static void run(Runnable code) {
        code.run();
    }

    public static <T> T deserialize(Deserializer<T> deserializer, String topic, byte[] value) {
        return deserializer.deserialize(topic, new RecordHeaders(), value);
    }
}
