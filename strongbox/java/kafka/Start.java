package strongbox;

import java.lang.invoke.MethodHandles;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;

/**
 * Launches the main class that its first argument names, after loading strongbox's replacements for
 * Kafka classes.
 *
 * <p>On the class path the replacements would have to come before Kafka's jars, and Java would then
 * use no class data sharing archive for the classes in those jars.
 */
public final class Start {
    /**
     * A replaced class in a package below {@code org.apache.kafka}, and a class of that package that
     * is not replaced and gives access to it.
     */
    record Replacement(String subpackage, String name, String anchor, boolean isForKafka4Too) {
        private String packageName() {
            return "org.apache.kafka." + subpackage;
        }

        String fullName() {
            return packageName() + "." + name;
        }

        void define() throws Exception {
            Path classesFolder =
                    Path.of(Start.class.getProtectionDomain().getCodeSource().getLocation().toURI());
            Path replacements = classesFolder.resolve(packageName().replace('.', '/'));
            Path required = replacements.resolve(name + ".class");
            if (!Files.exists(required)) {
                System.err.println(
                        required + " is missing, and Kafka's own class is vulnerable: move "
                                + classesFolder + " away, and run `strongbox run site`");
                System.exit(1);
            }
            MethodHandles.Lookup lookup =
                    MethodHandles.privateLookupIn(
                            Start.class.getClassLoader().loadClass(packageName() + "." + anchor),
                            MethodHandles.lookup());
            // Nested classes sort first. Defining the outer class would load Kafka's own.
            try (Stream<Path> classes = Files.list(replacements)) {
                for (Path classFile : classes.sorted().toList()) {
                    lookup.defineClass(Files.readAllBytes(classFile));
                }
            }
        }
    }

    private static final List<Replacement> REPLACEMENTS =
            List.of(
                    new Replacement("common.config", "ConfigTransformer", "ConfigTransformerResult", false),
                    new Replacement("common.protocol", "ByteBufferAccessor", "Readable", false),
                    new Replacement("common.compress", "Compression", "Lz4BlockInputStream", true),
                    new Replacement("image", "ScramDelta", "ScramImage", true));

    /** Returns the replacements for this Kafka, except those in kafka_apache_classes. */
    static List<Replacement> listReplacements() {
        // The broker for ZooKeeper mode, which Kafka 4 has removed.
        boolean isKafka3 = Start.class.getResource("/kafka/server/KafkaServer.class") != null;
        List<String> apache = List.of(System.getProperty("strongbox.apache.classes", "").split(","));
        return REPLACEMENTS.stream()
                .filter(replacement -> isKafka3 || replacement.isForKafka4Too())
                .filter(replacement -> !apache.contains(replacement.name()))
                .toList();
    }

    /** Loads the replacements. This must precede any use of Kafka's classes. */
    public static void replaceClasses() throws Exception {
        for (Replacement replacement : listReplacements()) {
            replacement.define();
        }
        LogRecovery.patch();
    }

    public static void main(String[] arguments) throws Throwable {
        replaceClasses();
        Class.forName(arguments[0])
                .getMethod("main", String[].class)
                .invoke(null, (Object) Arrays.copyOfRange(arguments, 1, arguments.length));
    }
}
