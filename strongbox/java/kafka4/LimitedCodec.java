package strongbox;

import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.internal.CompressionType;
import org.apache.kafka.common.utils.internals.BufferSupplier;
import org.apache.kafka.common.utils.internals.ByteBufferInputStream;
import org.apache.kafka.common.utils.internals.ByteBufferOutputStream;
import org.apache.kafka.common.utils.internals.ChunkedBytesStream;

/**
 * A codec that checks its input with {@link SnappyBlocks}, {@link GzipMembers} and {@link
 * CheckedRecords}.
 */
public record LimitedCodec(Compression codec) implements Compression {
    public static Builder<Compression> around(Builder<? extends Compression> builder) {
        return () -> new LimitedCodec(builder.build());
    }

    @Override
    public CompressionType type() {
        return codec.type();
    }

    @Override
    public OutputStream wrapForOutput(ByteBufferOutputStream output, byte magic) {
        return codec.wrapForOutput(output, magic);
    }

    @Override
    public InputStream wrapForInput(ByteBuffer input, byte magic, BufferSupplier buffers) {
        if (type() == CompressionType.SNAPPY) {
            SnappyBlocks.check(input.slice());
        }
        return CheckedRecords.open(
                input,
                magic,
                () ->
                        DecompressedBatches.take(input)
                                .orElseGet(() -> decompress(input, magic, buffers)));
    }

    private InputStream decompress(ByteBuffer input, byte magic, BufferSupplier buffers) {
        if (type() != CompressionType.GZIP) {
            return codec.wrapForInput(input, magic, buffers);
        }
        InputStream members = GzipMembers.open(new ByteBufferInputStream(input));
        return new ChunkedBytesStream(members, buffers, decompressionOutputSize(), false);
    }

    @Override
    public int decompressionOutputSize() {
        return codec.decompressionOutputSize();
    }
}
