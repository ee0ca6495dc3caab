package strongbox;

import java.io.InputStream;
import java.lang.invoke.MethodHandles;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Keeps Kafka from emptying a segment after an I/O error in its recovery, as on a full disk.
 *
 * <p>Kafka 4.4.0's LogLoader has {@code catch (InvalidOffsetException | IOException)}, which takes
 * both for corruption and logs neither (KAFKA-21629). This loads the archive's own class with the
 * second type changed to the first. The error then fails the log directory, as in Kafka 3.9. A class
 * without that clause is left alone.
 */
final class LogRecovery {
    private static final String PACKAGE = "org.apache.kafka.storage.internals.log.";

    private LogRecovery() {}

    /** This must precede any use of the LogLoader. */
    static void patch() throws Exception {
        ClassLoader loader = LogRecovery.class.getClassLoader();
        byte[] code;
        try (InputStream file = loader.getResourceAsStream(PACKAGE.replace('.', '/') + "LogLoader.class")) {
            if (file == null) {
                return; // Kafka 3
            }
            code = file.readAllBytes();
        }
        // One character for each byte.
        String text = new String(code, StandardCharsets.ISO_8859_1);
        Map<String, String> classes = indexClasses(code, text);
        String corruption = classes.get("org/apache/kafka/common/errors/InvalidOffsetException");
        String ioError = classes.get("java/io/IOException");
        if (corruption == null || ioError == null) {
            return;
        }
        // Two rows of an exception table, with the same start, end and handler.
        String rows = "(?s)(.{6})" + Pattern.quote(corruption) + "\\1" + Pattern.quote(ioError);
        Matcher clause = Pattern.compile(rows).matcher(text);
        if (clause.find()) {
            System.arraycopy(code, clause.end(1), code, clause.end() - 2, 2);
            MethodHandles.privateLookupIn(loader.loadClass(PACKAGE + "LogSegment"), MethodHandles.lookup())
                    .defineClass(code);
        }
    }

    /** Returns the two bytes that stand for each class in the constant pool (JVM specification, 4.4). */
    private static Map<String, String> indexClasses(byte[] code, String text) {
        ByteBuffer pool = ByteBuffer.wrap(code).position(8);
        String[] texts = new String[pool.getChar()];
        Map<Integer, Character> names = new HashMap<>();
        for (int index = 1; index < texts.length; index++) {
            int tag = pool.get();
            int size = switch (tag) {
                case 1 -> pool.getChar();
                case 7, 8, 16, 19, 20 -> 2;
                case 15 -> 3;
                case 5, 6 -> 8;
                default -> 4;
            };
            switch (tag) {
                case 1 -> texts[index] = text.substring(pool.position(), pool.position() + size);
                case 7 -> names.put(index, pool.getChar(pool.position()));
                case 5, 6 -> index++; // a long or double takes two entries
                default -> {}
            }
            pool.position(pool.position() + size);
        }
        Map<String, String> classes = new HashMap<>();
        names.forEach(
                (index, name) -> classes.put(texts[name], "" + (char) (index >> 8) + (char) (index & 0xff)));
        return classes;
    }
}
