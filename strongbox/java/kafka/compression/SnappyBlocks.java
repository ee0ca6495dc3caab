package strongbox;

import java.nio.ByteBuffer;
import org.apache.kafka.common.InvalidRecordException;

/**
 * Checks the lengths in Snappy data, as snappy-java allocates them before it reads the data.
 *
 * <p>Java producers send a stream: a header, then blocks that each follow their compressed length.
 * librdkafka sends one bare block. It holds the whole batch, so the limit for records cannot apply.
 */
final class SnappyBlocks {
    private static final long STREAM_MAGIC = 0x82534e4150505900L; // 0x82, "SNAPPY", 0
    private static final int STREAM_HEADER_BYTES = 16;
    private static final int MAX_VARINT_BYTES = 5;

    /** The format's densest element yields 64 bytes from 3. */
    private static final long MAX_EXPANSION = 22;

    private SnappyBlocks() {}

    /** Consumes the data, and throws if a length in it is impossible or too large for the heap. */
    static void check(ByteBuffer data) {
        if (!skipStreamHeader(data)) {
            checkBlock(data);
            return;
        }
        boolean isAfterHeader = true;
        while (data.remaining() >= Integer.BYTES) {
            if (skipStreamHeader(data)) { // streams may be concatenated
                if (isAfterHeader) { // snappy-java recurses on each (GHSA-6gp7-6wmv-gxqw)
                    throw new InvalidRecordException("Invalid Snappy data: consecutive headers");
                }
                isAfterHeader = true;
                continue;
            }
            isAfterHeader = false;
            int length = data.getInt();
            if (length < 0 || length > data.remaining()) {
                throw new InvalidRecordException("Invalid Snappy block length " + length);
            }
            checkBlock(data.slice(data.position(), length));
            data.position(data.position() + length);
        }
    }

    private static boolean skipStreamHeader(ByteBuffer data) {
        if (data.remaining() < STREAM_HEADER_BYTES
                || data.getLong(data.position()) != STREAM_MAGIC) {
            return false;
        }
        data.position(data.position() + STREAM_HEADER_BYTES);
        return true;
    }

    /** A block begins with its decompressed size, as an unsigned varint. */
    private static void checkBlock(ByteBuffer block) {
        long most = Math.min(MAX_EXPANSION * block.remaining(), CheckedRecords.BATCH_LIMIT);
        long size = 0;
        for (int at = 0; at < MAX_VARINT_BYTES && block.hasRemaining(); at++) {
            byte next = block.get();
            size |= (next & 0x7fL) << 7 * at;
            if (next >= 0 && size <= most) {
                return;
            }
        }
        throw new InvalidRecordException(
                "Invalid Snappy block: it must declare a size of at most " + most + " bytes");
    }
}
