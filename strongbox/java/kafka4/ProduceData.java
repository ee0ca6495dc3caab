package strongbox;

import java.io.InputStream;
import java.nio.ByteBuffer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ProduceRequestData.PartitionProduceData;
import org.apache.kafka.common.message.ProduceRequestData.TopicProduceData;
import org.apache.kafka.common.record.internal.CompressionType;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.utils.internals.BufferSupplier;
import org.apache.kafka.metadata.MetadataCache;

/** Reads the content of a Produce request with Kafka 4.4's classes. */
final class ProduceData {
    private static final byte MESSAGE_FORMAT = 2;
    private static final ThreadLocal<BufferSupplier> BUFFERS =
            ThreadLocal.withInitial(BufferSupplier::create);
    private static volatile MetadataCache metadata;

    private ProduceData() {}

    /** Returns a topic's name, or null if the request has an ID that this broker does not know. */
    static String findName(TopicProduceData topic) throws ReflectiveOperationException {
        if (topic.topicId().equals(Uuid.ZERO_UUID)) {
            return topic.name();
        }
        if (metadata == null) {
            Object logs = KafkaLogs.findLogManager();
            var field = CurrentRequest.openField(logs.getClass(), "configRepository");
            metadata = (MetadataCache) field.get(logs);
        }
        return metadata.getTopicName(topic.topicId()).orElse(null);
    }

    static ByteBuffer batches(PartitionProduceData partition) {
        var records = (MemoryRecords) partition.records();
        return records == null ? ByteBuffer.allocate(0) : records.buffer();
    }

    static void removeBatches(PartitionProduceData partition) {
        partition.setRecords(MemoryRecords.EMPTY);
    }

    /** @param records without the batch's header, so the caller must limit how much it reads */
    static InputStream decompress(int codec, ByteBuffer records) {
        Compression compression = Compression.of(CompressionType.forId(codec)).build();
        return compression.wrapForInput(records, MESSAGE_FORMAT, BUFFERS.get());
    }
}
