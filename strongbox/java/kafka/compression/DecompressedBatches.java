package strongbox;

import java.io.InputStream;
import java.lang.ref.WeakReference;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * The batches that a thread has decompressed to check its current request for plaintext. Kafka
 * validates them next, and reads them from here. A batch that is not here is decompressed again.
 */
final class DecompressedBatches {
    private static final int MIB = 1 << 20;
    private static final int CAPACITY =
            (int) Math.max(MIB, Math.min(4 * MIB, Runtime.getRuntime().maxMemory() / 256));
    /** From a batch's checksum to its records. */
    private static final int CHECKSUM_DISTANCE = 44;

    private static final ThreadLocal<DecompressedBatches> OF_THREAD = new ThreadLocal<>();

    private record Key(int offset, int checksum) {
        static Key of(ByteBuffer batch) {
            int checksum = batch.getInt(batch.position() - CHECKSUM_DISTANCE);
            return new Key(batch.arrayOffset() + batch.position(), checksum);
        }
    }

    final byte[] bytes = new byte[CAPACITY];
    private final Map<Key, Content> contents = new HashMap<>();
    private WeakReference<byte[]> request = new WeakReference<>(null);
    private int used;

    /** Returns this thread's instance, which has only batches of the request with these bytes. */
    static DecompressedBatches of(byte[] request) {
        DecompressedBatches batches = OF_THREAD.get();
        if (batches == null) {
            batches = new DecompressedBatches();
            OF_THREAD.set(batches);
        }
        if (batches.request.get() != request) {
            batches.clear();
            batches.request = new WeakReference<>(request);
        }
        return batches;
    }

    /** Returns, once, the records of a batch that is positioned after its header. */
    static Optional<InputStream> take(ByteBuffer batch) {
        DecompressedBatches batches = OF_THREAD.get();
        if (batches == null
                || !batch.hasArray()
                || batch.array() != batches.request.get()
                || batch.position() < CHECKSUM_DISTANCE) {
            return Optional.empty();
        }
        return Optional.ofNullable(batches.contents.remove(Key.of(batch)));
    }

    /** Returns where the next batch begins in {@link #bytes}. */
    int start() {
        return used;
    }

    /** Keeps the bytes from {@link #start} to {@code end} as the records of a batch. */
    void keep(ByteBuffer batch, int end) {
        contents.put(Key.of(batch), new Content(used, end));
        used = end;
    }

    void clear() {
        contents.clear();
        used = 0;
    }

    /** A ByteArrayInputStream would take a lock for each byte. */
    private final class Content extends InputStream {
        private int position;
        private final int end;

        Content(int start, int end) {
            this.position = start;
            this.end = end;
        }

        @Override
        public int read() {
            return position < end ? bytes[position++] & 0xff : -1;
        }

        @Override
        public int read(byte[] target, int offset, int length) {
            if (position == end) {
                return length == 0 ? 0 : -1;
            }
            int count = Math.min(length, end - position);
            System.arraycopy(bytes, position, target, offset, count);
            position += count;
            return count;
        }

        @Override
        public long skip(long length) {
            int count = (int) Math.max(0, Math.min(length, end - position));
            position += count;
            return count;
        }
    }
}
