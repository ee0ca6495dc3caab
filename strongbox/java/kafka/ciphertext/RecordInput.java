package strongbox;

import java.io.IOException;
import java.io.InputStream;

/**
 * Reads the records of one batch: in place or, if they are compressed, through a buffer of fixed
 * size. So no length that a record declares is ever allocated.
 */
final class RecordInput {
    final byte[] bytes;
    int position;

    private int limit;
    private final DecompressedBatches buffer;
    /** Null if all that is left is in {@link #bytes}. */
    private InputStream source;

    private final long maxBytes;
    private long decompressed;
    private long discarded;
    private boolean isWhole = true;

    RecordInput(byte[] bytes, int start, int end) {
        this.bytes = bytes;
        this.position = start;
        this.limit = end;
        this.buffer = null;
        this.maxBytes = 0;
    }

    RecordInput(InputStream source, DecompressedBatches buffer, long maxBytes) {
        this.bytes = buffer.bytes;
        this.position = buffer.start();
        this.limit = position;
        this.buffer = buffer;
        this.source = source;
        this.maxBytes = maxBytes;
    }

    /** Returns a position that stays valid when the buffer is refilled. */
    long offset() {
        return discarded + position;
    }

    long decompressedBytes() {
        return decompressed;
    }

    /** Returns whether the buffer still has all that was read. */
    boolean isWhole() {
        return isWhole;
    }

    /** Returns whether so many bytes, at most a MiB, follow {@link #position} in the array. */
    boolean has(int count) throws IOException {
        while (limit - position < count) {
            if (source == null) {
                return false;
            }
            fill();
        }
        return true;
    }

    /** Returns an unsigned byte that is ahead, without moving. */
    int peek(int distance) throws IOException {
        Refusal.UNREADABLE.unless(has(distance + 1));
        return bytes[position + distance] & 0xff;
    }

    int readByte() throws IOException {
        int next = peek(0);
        position++;
        return next;
    }

    int readInt() throws IOException {
        return readByte() << 24 | readByte() << 16 | readByte() << 8 | readByte();
    }

    /** Reads a zigzag varint or varlong. */
    long readVarlong() throws IOException {
        long bits = 0;
        for (int shift = 0; shift < Long.SIZE; shift += 7) {
            int next = readByte();
            bits |= (long) (next & 0x7f) << shift;
            if (next < 0x80) {
                return bits >>> 1 ^ -(bits & 1);
            }
        }
        throw new Refusal.Thrown(Refusal.UNREADABLE);
    }

    void skipTo(long target) throws IOException {
        Refusal.UNREADABLE.unless(target >= offset());
        while (target - discarded > limit) {
            position = limit;
            Refusal.UNREADABLE.unless(has(1));
        }
        position = (int) (target - discarded);
    }

    private void fill() throws IOException {
        if (limit == bytes.length) {
            buffer.clear();
            isWhole = false;
            System.arraycopy(bytes, position, bytes, 0, limit - position);
            discarded += position;
            limit -= position;
            position = 0;
        }
        int count = source.read(bytes, limit, bytes.length - limit);
        if (count < 0) {
            source = null;
            return;
        }
        Refusal.UNREADABLE.unless(count > 0);
        limit += count;
        decompressed += count;
        Refusal.TOO_LARGE.unless(decompressed <= maxBytes);
    }
}
