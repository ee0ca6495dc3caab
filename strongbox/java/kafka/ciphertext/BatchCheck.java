package strongbox;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;

/** Checks that every value in the batches of one request is null or encrypted. */
final class BatchCheck {
    // The header of a batch in message format 2.
    private static final int LENGTH_AT = 8;
    private static final int BYTES_BEFORE_LENGTH_COUNTS = 12;
    private static final int FORMAT_AT = 16;
    private static final int CODEC_AT = 22;
    private static final int CODEC_MASK = 7;
    private static final int COUNT_AT = 57;
    private static final int RECORDS_AT = 61;

    /** How much the rest of the request may decompress to. */
    private long bytesLeft = Runtime.getRuntime().maxMemory() / 4;

    /** Returns why a partition's batches are refused, or null if they are not. */
    Refusal check(ByteBuffer batches, ValueFormat values) {
        try {
            for (int at = batches.position(); at < batches.limit(); ) {
                Refusal.OLD_FORMAT.unless(batches.get(at + FORMAT_AT) >= 2);
                int size = BYTES_BEFORE_LENGTH_COUNTS + batches.getInt(at + LENGTH_AT);
                checkBatch(batches.slice(at, size).position(RECORDS_AT), values);
                at += size;
            }
            return null;
        } catch (Refusal.Thrown thrown) {
            return thrown.refusal;
        } catch (IOException | RuntimeException damaged) { // each codec has its own exceptions
            return Refusal.UNREADABLE;
        }
    }

    private void checkBatch(ByteBuffer batch, ValueFormat values) throws IOException {
        int count = batch.getInt(COUNT_AT);
        int codec = batch.get(CODEC_AT) & CODEC_MASK;
        if (codec == 0) {
            int start = batch.arrayOffset();
            var input = new RecordInput(batch.array(), start + RECORDS_AT, start + batch.limit());
            checkRecords(input, count, values);
            return;
        }
        Refusal.TOO_LARGE.unless(bytesLeft > 0);
        DecompressedBatches buffer = DecompressedBatches.of(batch.array());
        try (InputStream records = ProduceData.decompress(codec, batch.slice())) {
            var input = new RecordInput(records, buffer, bytesLeft);
            try {
                checkRecords(input, count, values);
            } finally {
                bytesLeft -= input.decompressedBytes();
            }
            if (input.isWhole()) {
                buffer.keep(batch, input.position);
            }
        }
    }

    private static void checkRecords(RecordInput input, int count, ValueFormat values)
            throws IOException {
        for (int index = 0; index < count; index++) {
            long size = input.readVarlong();
            long end = input.offset() + size;
            input.readByte(); // attributes
            input.readVarlong(); // timestamp
            input.readVarlong(); // offset
            long keyLength = Math.max(input.readVarlong(), 0);
            input.skipTo(input.offset() + keyLength);
            long valueLength = input.readVarlong();
            Refusal.UNREADABLE.unless(valueLength >= -1 && valueLength < end - input.offset());
            if (valueLength >= 0) {
                values.check(input, valueLength);
            }
            input.skipTo(end);
        }
        Refusal.UNREADABLE.unless(!input.has(1));
    }
}
