import java.nio.ByteBuffer;
import org.apache.kafka.common.message.MetadataRequestData;
import org.apache.kafka.common.message.RequestHeaderData;
import org.apache.kafka.common.protocol.ByteBufferAccessor;

/** Prints, for each number, the result of parsing a request with so many unknown fields, and with so many topics. */
public class LongRequests {
    public static void main(String[] numbers) {
        for (String number : numbers) {
            int count = Integer.parseInt(number);
            // Key, version, number and no name.
            var header = new ByteBufferAccessor(ByteBuffer.allocate(20 + 2 * count));
            header.writeInt(0);
            header.writeInt(0);
            header.writeShort((short) -1);
            header.writeUnsignedVarint(count);
            printResult(
                    () -> new RequestHeaderData(from(header), (short) 2).unknownTaggedFields().size());
            // Each topic's name is empty.
            var metadata = new ByteBufferAccessor(ByteBuffer.allocate(20 + 2 * count));
            metadata.writeInt(count);
            printResult(() -> new MetadataRequestData(from(metadata), (short) 0).topics().size());
        }
    }

    private static ByteBufferAccessor from(ByteBufferAccessor written) {
        return new ByteBufferAccessor(written.buffer().rewind());
    }

    private static void printResult(java.util.function.Supplier<Object> read) {
        try {
            System.out.println(read.get());
        } catch (RuntimeException refused) {
            System.out.println(refused.getMessage());
        }
    }
}
