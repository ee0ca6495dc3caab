package strongbox;

import java.lang.invoke.MethodHandles;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.common.config.ConfigTransformerResult;
import org.apache.kafka.common.protocol.Readable;

/**
 * Starts the program that its first argument names, with classes of ours in place of Kafka's.
 *
 * <p>On the class path these would have to come before Kafka's jars, and Java would then use no archive of
 * the classes in them.
 */
public final class Start {
    /** Of each package that has some, one that stays Kafka's. */
    private static final List<Class<?>> BESIDE = List.of(ConfigTransformerResult.class, Readable.class);

    public static void main(String[] words) throws Throwable {
        Path here = Path.of(Start.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        for (Class<?> beside : BESIDE) {
            Path ours = here.resolve(beside.getPackageName().replace('.', '/'));
            if (!Files.exists(ours)) {
                continue; // this release needs none
            }
            MethodHandles.Lookup kafka = MethodHandles.privateLookupIn(beside, MethodHandles.lookup());
            try (DirectoryStream<Path> classes = Files.newDirectoryStream(ours)) {
                for (Path one : classes) {
                    kafka.defineClass(Files.readAllBytes(one));
                }
            }
        }
        Class.forName(words[0])
                .getMethod("main", String[].class)
                .invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
    }
}
