package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.PrintStream;
import java.io.StringReader;
import java.lang.reflect.InvocationTargetException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.TopologyTestDriver;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;
import org.junit.jupiter.api.function.Executable;
import strongbox.messages.EncryptingSerde;
import strongbox.messages.NewSigningKey;

/**
 * Runs the examples of docs/messages-java.md unchanged and in order, in this module's test
 * directory. Kafka's clients and tools run without a broker.
 */
class ExamplesTest {
    private static final Path PAGE =
            Path.of(System.getProperty("basedir"), "..", "..", "..", "docs", "messages-java.md");
    private static final Pattern PARTS =
            Pattern.compile(
                    "(?ms)^## (?<heading>.*?)$|^ *```(?<language>\\w+)\n(?<text>.*?)^ *```$");
    private static final Pattern COMMAND = Pattern.compile("(?ms)^ *(\\S.*?[^\\\\])$");
    private static final String ORDER = "{\"amount\": 12}";

    private final Map<String, String> printed = new HashMap<>(); // by the page's placeholder
    private final Map<String, String> classes = new HashMap<>(); // class names, by example text
    private Properties streams;

    @TestFactory
    List<DynamicTest> documentedExamplesCompileAndRun() throws IOException {
        Files.deleteIfExists(Path.of("reader.age"));
        Files.deleteIfExists(Path.of("payments.pem"));
        List<DynamicTest> found = new ArrayList<>();
        String heading = "";
        for (Matcher part = PARTS.matcher(Files.readString(PAGE)); part.find(); ) {
            String text = part.group("text");
            if (part.group("heading") != null) {
                heading = part.group("heading");
            } else if (part.group("language").equals("sh")) {
                for (Matcher line = COMMAND.matcher(text); line.find(); ) {
                    String command = line.group(1);
                    found.add(DynamicTest.dynamicTest(command, () -> runCommand(command)));
                }
            } else {
                String kind = part.group("language") + " of " + heading;
                if (part.group("language").equals("java")) {
                    classes.put(text, save(text));
                }
                found.add(DynamicTest.dynamicTest(kind, () -> runBlock(kind, text)));
            }
        }
        found.add(0, DynamicTest.dynamicTest("javac", this::compile));
        return found;
    }

    private void runCommand(String command) throws Exception {
        String[] parts = command.replace("\\\n", "").split(" +# prints ");
        String[] words = parts[0].split("\\s+");
        if (words[0].equals("kafka-console-producer.sh")) {
            boolean isOld = getClass().getResource("/kafka/tools/ConsoleProducer.class") != null;
            String name = (isOld ? "kafka" : "org.apache.kafka") + ".tools.ConsoleProducer";
            Class<?> tool = Class.forName(name);
            InputStream ours = System.in;
            System.setIn(new Typed(ORDER + "\n"));
            try {
                assertThrows(Typed.End.class, () -> main(tool, words, 1));
            } finally {
                System.setIn(ours);
            }
        } else if (words[0].equals("kafka-console-consumer.sh")) {
            Class<?> tool = Class.forName("org.apache.kafka.tools.consumer.ConsoleConsumer");
            assertEquals(ORDER, captureOutput(() -> main(tool, words, 1)));
        } else if (command.startsWith("java -jar ")) {
            assertTrue(words[2].endsWith("-[0-9]*.jar"), command);
            Class<?> generator =
                    words[2].contains("-age-") ? NewIdentity.class : NewSigningKey.class;
            printed.put(parts[1], captureOutput(() -> main(generator, words, 3)));
        } else { // build and shell commands
            assertTrue(command.matches("(make|mvn|jars=|export|java -cp) ?.*"), command);
        }
    }

    private void runBlock(String kind, String text) throws Exception {
        switch (kind) {
            case "xml of Install the library":
                assertTrue(text.contains("<artifactId>kafka-strongbox-messages-age<"));
                break;
            case "properties of Create test keys":
                String settings = text;
                for (Map.Entry<String, String> answer : printed.entrySet()) {
                    settings = settings.replace(answer.getKey(), answer.getValue());
                }
                Files.writeString(Path.of("messages.properties"), settings);
                break;
            case "java of Producer and consumer":
                assertEquals(ORDER, captureOutput(() -> main(example(text), new String[0], 0)));
                break;
            case "properties of Spring":
                if (text.contains("ErrorHandlingDeserializer")) {
                    break; // it needs Spring, with which test_spring_boot.py runs it
                }
                exchange(
                        properties(
                                text.replaceAll("spring.kafka.\\w+.", "")
                                        .replace("value-", "value.")));
                break;
            case "properties of Kafka Streams":
                streams = properties(text + "application.id = shop\nbootstrap.servers = none:1\n");
                try (EncryptingSerde<?> serde =
                        (EncryptingSerde<?>) new StreamsConfig(streams).defaultValueSerde()) {
                    assertTrue(serde.serializer() != null);
                }
                break;
            case "java of Kafka Streams":
                assertTrue(captureOutput(() -> runStreams(text)).endsWith(": o1, 12"));
                break;
            case "properties of Kafka Connect":
                convert(
                        properties(
                                text.replace("/etc/kafka/", "").replace("value.converter.", "")));
                break;
            case "properties of Console tools":
                Files.writeString(Path.of("console.properties"), text);
                break;
            case "java of Other programs":
                runStatements(text, null, null, ORDER.getBytes(UTF_8));
                break;
            default: // settings of the cluster
                assertTrue(kind.startsWith("python of "), "nothing tries the " + kind);
        }
    }

    /** Sends and reads a record with these client properties. */
    private static void exchange(Properties client) {
        client.put("bootstrap.servers", "none:1");
        client.put("key.serializer", StringSerializer.class);
        client.put("key.deserializer", StringDeserializer.class);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(client);
                KafkaConsumer<String, String> consumer = new KafkaConsumer<>(client)) {
            producer.send(new ProducerRecord<>("orders", "o1", ORDER));
            assertEquals(ORDER, consumer.poll(Duration.ZERO).iterator().next().value());
        }
    }

    private static void convert(Properties connector) throws Exception {
        Map<String, Object> all = new HashMap<>();
        connector.forEach((name, value) -> all.put(name.toString(), value));
        Class<?> named = Class.forName(connector.getProperty("value.converter"));
        Converter converter = (Converter) named.getDeclaredConstructor().newInstance();
        converter.configure(all, false);
        Map<String, Object> order = Map.of("amount", 12L);
        byte[] value = converter.fromConnectData("orders", null, order);
        assertEquals(order, converter.toConnectData("orders", value).value());
    }

    private void runStreams(String text) throws Exception {
        StreamsBuilder builder = new StreamsBuilder();
        runStatements(text, builder, streams, null);
        try (TopologyTestDriver driver = new TopologyTestDriver(builder.build(), streams);
                EncryptingSerde<Long> serde = new EncryptingSerde<>(Serdes.Long(), streams)) {
            driver.createInputTopic("orders", new StringSerializer(), serde.serializer())
                    .pipeInput("o1", 12L);
        }
    }

    private static Properties properties(String text) throws IOException {
        Properties found = new Properties();
        found.load(new StringReader(text));
        return found;
    }

    /**
     * Wraps an example's statements in a class that declares their variables.
     *
     * @return the name of the class.
     */
    private String save(String text) throws IOException {
        String name = "Example" + classes.size();
        String source =
                "import java.util.*;"
                        + "import org.apache.kafka.common.serialization.*;"
                        + "import org.apache.kafka.streams.*;"
                        + "import org.apache.kafka.streams.kstream.*;"
                        + "import strongbox.messages.*;"
                        + ("public class " + name + " { public static void run(")
                        + "StreamsBuilder builder, Properties properties, byte[] message) {"
                        + (text + "}}");
        Matcher whole = Pattern.compile("public class (\\w+)").matcher(text);
        if (whole.find()) {
            name = whole.group(1);
            source = text;
        }
        Files.writeString(Path.of(name + ".java"), source);
        return name;
    }

    /** Compiles all examples at once, as the compiler starts slowly. */
    private void compile() {
        ByteArrayOutputStream errors = new ByteArrayOutputStream();
        List<String> options = new ArrayList<>();
        Collections.addAll(options, "-proc:none", "-cp", System.getProperty("java.class.path"));
        classes.values().forEach(name -> options.add(name + ".java"));
        int failed =
                ToolProvider.getSystemJavaCompiler()
                        .run(null, null, errors, options.toArray(new String[0]));
        assertEquals(0, failed, errors.toString(UTF_8));
    }

    private Class<?> example(String text) throws Exception {
        URL[] classPath = {Path.of("").toUri().toURL()};
        return new URLClassLoader(classPath).loadClass(classes.get(text));
    }

    private void runStatements(String text, Object... values) throws Exception {
        example(text)
                .getMethod("run", StreamsBuilder.class, Properties.class, byte[].class)
                .invoke(null, values);
    }

    private static void main(Class<?> type, String[] words, int from) throws Exception {
        Object arguments = Arrays.copyOfRange(words, from, words.length);
        try {
            type.getMethod("main", String[].class).invoke(null, arguments);
        } catch (InvocationTargetException e) {
            if (e.getCause() instanceof Error) {
                throw (Error) e.getCause();
            }
            throw e;
        }
    }

    /** Returns what the action prints. */
    private static String captureOutput(Executable example) throws Exception {
        PrintStream ours = System.out;
        ByteArrayOutputStream output = new ByteArrayOutputStream();
        System.setOut(new PrintStream(output, true, UTF_8));
        try {
            assertDoesNotThrow(example);
        } finally {
            System.setOut(ours);
        }
        return output.toString(UTF_8).strip();
    }

    /** Input that throws at its end, where the console producer would exit the process. */
    private static final class Typed extends ByteArrayInputStream {
        private static final class End extends Error {}

        Typed(String text) {
            super(text.getBytes(UTF_8));
        }

        @Override
        public synchronized int read(byte[] buffer, int from, int length) {
            int count = super.read(buffer, from, length);
            if (count < 0) {
                throw new End();
            }
            return count;
        }
    }
}
