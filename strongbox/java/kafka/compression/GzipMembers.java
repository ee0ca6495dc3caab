package strongbox;

import java.io.IOException;
import java.io.InputStream;
import java.util.zip.GZIPInputStream;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.KafkaException;

/**
 * Decompresses gzip, and rejects a series of empty members.
 *
 * <p>Java 17's {@code read} calls itself at the end of each member, so such a series overflows the
 * stack. Members have no length, so they cannot be checked before they are decompressed.
 */
final class GzipMembers extends GZIPInputStream {
    private static final int BUFFER_BYTES = 8 * 1024; // as in Kafka's codec
    private static final int MAX_DEPTH = 16;

    private int depth;

    private GzipMembers(InputStream compressed) throws IOException {
        super(compressed, BUFFER_BYTES);
    }

    static InputStream open(InputStream compressed) {
        try {
            return new GzipMembers(compressed);
        } catch (IOException error) {
            throw new KafkaException(error);
        }
    }

    @Override
    public int read(byte[] target, int offset, int length) throws IOException {
        if (depth == MAX_DEPTH) {
            throw new InvalidRecordException("Invalid gzip data: too many empty members in a row");
        }
        depth++;
        try {
            return super.read(target, offset, length);
        } finally {
            depth--;
        }
    }
}
