package strongbox;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.header.internals.RecordHeader;
import org.apache.kafka.common.record.MemoryRecords;
import org.apache.kafka.common.record.SimpleRecord;
import org.apache.kafka.common.utils.Utils;

/**
 * Has Kafka build a batch for each line of input, checks it, and has Kafka read it if it passes.
 *
 * <p>A line has the topic, the codec, a position whose byte is changed (or -1), the mask for that,
 * and the values: "null", or "=" and base64. The reply is the refusal, or "OK" and what Kafka read.
 * A pattern declares the topic.
 */
public final class CheckBatches {
    public static void main(String[] arguments) throws Exception {
        Start.replaceClasses();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            System.out.println(Batches.check(line.split(" ")));
        }
    }

    /** A class of its own, so that Kafka's are loaded after their replacements. */
    private static final class Batches {
        static String check(String[] words) {
            Header[] headers = {new RecordHeader("name", new byte[3])};
            SimpleRecord[] records =
                    Arrays.stream(words, 4, words.length)
                            .map(Batches::decode)
                            .map(value -> new SimpleRecord(1L << 40, new byte[9], value, headers))
                            .toArray(SimpleRecord[]::new);
            ByteBuffer built =
                    MemoryRecords.withRecords(Compression.of(words[1]).build(), records).buffer();
            // As in a request, other bytes come first.
            ByteBuffer batch = ByteBuffer.allocate(built.limit() + 7).position(7).slice();
            batch.put(built).flip();
            if (!words[2].equals("-1")) {
                int at = Integer.parseInt(words[2]) % batch.limit();
                batch.put(at, (byte) (batch.get(at) ^ Integer.parseInt(words[3])));
            }
            var format = new ValueFormat(words[0], words[0], true);
            Refusal refusal = new BatchCheck().check(batch, format);
            return refusal == null ? read(batch) : refusal.name();
        }

        static byte[] decode(String word) {
            return word.equals("null") ? null : Base64.getDecoder().decode(word.substring(1));
        }

        static String read(ByteBuffer batch) {
            List<String> words = new ArrayList<>(List.of("OK"));
            try {
                for (var record : MemoryRecords.readableRecords(batch).records()) {
                    byte[] value = Utils.toNullableArray(record.value());
                    words.add(
                            value == null ? "null" : "=" + Base64.getEncoder().encodeToString(value));
                }
            } catch (RuntimeException damaged) {
                return "REJECTED_BY_KAFKA";
            }
            return String.join(" ", words);
        }
    }
}
