package strongbox;

import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.util.function.Supplier;
import org.apache.kafka.common.InvalidRecordException;

/**
 * Passes on the decompressed records of a batch unchanged, and throws in place of the last byte of
 * a size or count that is too large (CVE-2026-114349).
 *
 * <p>Kafka allocates the size that a record declares. It also keeps an object for each record of a
 * batch and, to recompress or compact it, their content and an object for each header.
 */
final class CheckedRecords extends InputStream {
    /** The most memory that one batch may need, apart from the content of its last record. */
    static final long BATCH_LIMIT = Runtime.getRuntime().maxMemory() / 4;

    private static final String PROPERTY = "max.decompressed.message.bytes";

    /** Set on Kafka 3.9 brokers only: Kafka 4.4 enforces the property itself. */
    private static final int RECORD_LIMIT =
            Integer.getInteger("strongbox." + PROPERTY, Integer.MAX_VALUE);

    // Estimates of the heap that Kafka's objects take.
    private static final long BYTES_PER_RECORD = 256;
    private static final long BYTES_PER_HEADER = 160;

    /** In message formats 0 and 1, a record begins with an offset of 8 bytes and a size of 4. */
    private static final int LEGACY_PREFIX_BYTES = 12;

    /** The numbers in a record of format 2. All but the attributes are zigzag varints. */
    private enum Field {
        SIZE,
        ATTRIBUTES,
        TIMESTAMP,
        OFFSET,
        KEY_SIZE,
        VALUE_SIZE,
        HEADER_COUNT
    }

    private static final Field[] FIELDS = Field.values();

    private final InputStream in;
    private final boolean isLegacy;
    private long memoryNeeded;
    private int recordSize;
    private int recordBytesLeft;

    /** The bytes to pass on unexamined before the next field. */
    private int contentBytesLeft;

    private Field field = Field.SIZE;
    private int fieldBytesRead;
    private int fieldBits;

    private CheckedRecords(Supplier<InputStream> decompress, boolean isLegacy, int recordCount) {
        this.isLegacy = isLegacy;
        reserve(recordCount * BYTES_PER_RECORD);
        this.in = decompress.get();
    }

    /**
     * @param input a codec's input; in format 2, a batch that is positioned after its header
     * @param magic the message format
     */
    static InputStream open(ByteBuffer input, byte magic, Supplier<InputStream> decompress) {
        if (magic < 2) {
            return new CheckedRecords(decompress, true, 0);
        }
        if (input.position() == 0) {
            // No batch header: client telemetry, or records for BatchCheck, which has its own limit.
            return decompress.get();
        }
        int recordCount = input.getInt(input.position() - Integer.BYTES); // ends the header
        return new CheckedRecords(decompress, false, recordCount);
    }

    @Override
    public int read() throws IOException {
        int next = in.read();
        if (next >= 0 && contentBytesLeft > 0) {
            contentBytesLeft--;
        } else if (next >= 0 && isLegacy) {
            addToLegacyPrefix(next);
        } else if (next >= 0) {
            addToField(next);
        }
        return next;
    }

    @Override
    public int read(byte[] target, int offset, int length) throws IOException {
        if (length == 0) {
            return 0;
        }
        if (contentBytesLeft > 0) {
            int count = in.read(target, offset, Math.min(length, contentBytesLeft));
            contentBytesLeft -= Math.max(count, 0);
            return count;
        }
        int next = read();
        if (next < 0) {
            return -1;
        }
        target[offset] = (byte) next;
        return 1;
    }

    @Override
    public long skip(long length) throws IOException {
        if (length <= 0) {
            return 0;
        }
        if (contentBytesLeft == 0) {
            return read() < 0 ? 0 : 1;
        }
        long count = in.skip(Math.min(length, contentBytesLeft));
        contentBytesLeft -= (int) count;
        return count;
    }

    @Override
    public void close() throws IOException {
        in.close();
    }

    private void addToLegacyPrefix(int next) {
        fieldBits = fieldBits << 8 | next; // the offset is shifted out
        if (++fieldBytesRead == LEGACY_PREFIX_BYTES) {
            fieldBytesRead = 0;
            reserve(BYTES_PER_RECORD);
            beginRecord(fieldBits);
            beginContent(recordBytesLeft);
        }
    }

    private void addToField(int next) {
        recordBytesLeft--;
        fieldBits |= (next & 0x7f) << 7 * fieldBytesRead++;
        if (next >= 0x80 && field != Field.ATTRIBUTES) {
            return; // Kafka rejects a varint that is too long
        }
        int value = fieldBits >>> 1 ^ -(fieldBits & 1);
        switch (field) {
            case SIZE -> beginRecord(value);
            case KEY_SIZE, VALUE_SIZE -> beginContent(Math.max(value, 0)); // -1 stands for null
            case HEADER_COUNT -> {
                reserve(value * BYTES_PER_HEADER);
                beginContent(recordBytesLeft);
            }
            default -> {}
        }
        field = FIELDS[(field.ordinal() + 1) % FIELDS.length];
        fieldBytesRead = 0;
        fieldBits = 0;
    }

    private void beginRecord(int size) {
        if (size < 0 || size > RECORD_LIMIT) {
            throw new InvalidRecordException(
                    "Invalid record size " + size + ": " + PROPERTY + " is " + RECORD_LIMIT);
        }
        // Only the previous record counts, so that the record limit alone decides on a single one.
        reserve(recordSize);
        recordSize = size;
        recordBytesLeft = size;
    }

    private void beginContent(int size) {
        if (size < 0 || size > recordBytesLeft) {
            throw new InvalidRecordException("Invalid record: it exceeds its size " + recordSize);
        }
        contentBytesLeft = size;
        recordBytesLeft -= size;
    }

    private void reserve(long bytes) {
        memoryNeeded += Math.max(bytes, 0); // Kafka rejects a negative count
        if (memoryNeeded > BATCH_LIMIT) {
            throw new InvalidRecordException(
                    "The decompressed batch needs more than "
                            + BATCH_LIMIT
                            + " bytes, a quarter of the broker's heap: send smaller batches");
        }
    }
}
