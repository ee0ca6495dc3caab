package strongbox;

import java.nio.ByteBuffer;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.DefaultRecordBatch;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.record.SimpleRecord;

/** Tests that Kafka reads compressed batches through {@link LimitedCodec}. */
final class CodecTrial implements Runnable {
    @Override
    public void run() {
        // The other codecs would unpack a native library, and have the same wrapper.
        byte[] value = {1, 2, 3};
        MemoryRecords batch =
                MemoryRecords.withRecords(Compression.gzip().build(), new SimpleRecord(value));
        if (!batch.records().iterator().next().value().equals(ByteBuffer.wrap(value))) {
            throw new IllegalStateException("a compressed record was not read as it was written");
        }
        // More records than the limit allows, and few enough that Kafka alone survives the number.
        int count = (int) (CheckedRecords.BATCH_LIMIT / 128);
        batch.buffer().putInt(DefaultRecordBatch.RECORDS_COUNT_OFFSET, count);
        try {
            batch.batches().iterator().next().iterator();
        } catch (InvalidRecordException refused) {
            if (refused.getMessage().contains(" " + CheckedRecords.BATCH_LIMIT + " ")) {
                return;
            }
        }
        throw new IllegalStateException("Kafka reads batches without the limits");
    }
}
