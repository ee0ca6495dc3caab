package strongbox;

import java.lang.invoke.MethodHandles;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.common.compress.Lz4BlockInputStream;
import org.apache.kafka.common.config.ConfigTransformerResult;
import org.apache.kafka.common.protocol.Readable;

/**
 * Launches the main class that its first argument names, after loading strongbox's replacements for
 * Kafka classes.
 *
 * <p>On the class path the replacements would have to come before Kafka's jars, and Java would then
 * use no class data sharing archive for the classes in those jars.
 */
public final class Start {
    /**
     * The name of a replaced class, and a class of its package that is not replaced and gives
     * access to the package.
     */
    private record Replacement(String name, Class<?> anchor, boolean isForKafka4Too) {}

    private static final List<Replacement> REPLACEMENTS =
            List.of(
                    new Replacement("ConfigTransformer", ConfigTransformerResult.class, false),
                    new Replacement("ByteBufferAccessor", Readable.class, false),
                    new Replacement("Compression", Lz4BlockInputStream.class, true));

    public static void main(String[] arguments) throws Throwable {
        Path classesFolder =
                Path.of(Start.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        // The broker for ZooKeeper mode, which Kafka 4 has removed.
        boolean isKafka3 = Start.class.getResource("/kafka/server/KafkaServer.class") != null;
        for (Replacement replacement : REPLACEMENTS) {
            if (!isKafka3 && !replacement.isForKafka4Too()) {
                continue;
            }
            Class<?> anchor = replacement.anchor();
            Path replacements = classesFolder.resolve(anchor.getPackageName().replace('.', '/'));
            Path required = replacements.resolve(replacement.name() + ".class");
            if (!Files.exists(required)) {
                System.err.println(
                        required + " is missing, and Kafka's own class is vulnerable: move "
                                + classesFolder + " away, and run deploys/site.py");
                System.exit(1);
            }
            MethodHandles.Lookup lookup =
                    MethodHandles.privateLookupIn(anchor, MethodHandles.lookup());
            // Nested classes sort first. Defining the outer class would load Kafka's own.
            try (Stream<Path> classes = Files.list(replacements)) {
                for (Path classFile : classes.sorted().toList()) {
                    lookup.defineClass(Files.readAllBytes(classFile));
                }
            }
        }
        Class.forName(arguments[0])
                .getMethod("main", String[].class)
                .invoke(null, (Object) Arrays.copyOfRange(arguments, 1, arguments.length));
    }
}
