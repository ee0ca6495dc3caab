import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;

/** For each file with a record batch, prints how many records Kafka reads, or what it throws. */
public class ReadBatches {
    public static void main(String[] files) throws Exception {
        Class<?> type;
        try {
            type = Class.forName("org.apache.kafka.common.record.internal.MemoryRecords");
        } catch (ClassNotFoundException kafka3) {
            type = Class.forName("org.apache.kafka.common.record.MemoryRecords");
        }
        for (String file : files) {
            ByteBuffer bytes = ByteBuffer.wrap(Files.readAllBytes(Path.of(file)));
            Object batch = type.getMethod("readableRecords", ByteBuffer.class).invoke(null, bytes);
            try {
                int count = 0;
                for (Object record : (Iterable<?>) type.getMethod("records").invoke(batch)) {
                    count++;
                }
                System.out.println(count);
            } catch (RuntimeException | StackOverflowError error) {
                System.out.println(error.getClass().getSimpleName());
            }
        }
    }
}
