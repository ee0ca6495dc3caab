package strongbox;

import java.io.InputStream;
import java.nio.ByteBuffer;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.message.ProduceRequestData.PartitionProduceData;
import org.apache.kafka.common.message.ProduceRequestData.TopicProduceData;
import org.apache.kafka.common.record.CompressionType;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.utils.BufferSupplier;

/** Reads the content of a Produce request with Kafka 3.9's classes. */
final class ProduceData {
    private static final byte MESSAGE_FORMAT = 2;
    private static final ThreadLocal<BufferSupplier> BUFFERS =
            ThreadLocal.withInitial(BufferSupplier::create);

    private ProduceData() {}

    static String findName(TopicProduceData topic) {
        return topic.name();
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
