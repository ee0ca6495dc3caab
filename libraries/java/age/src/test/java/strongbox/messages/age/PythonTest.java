package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import strongbox.messages.Decryptor;
import strongbox.messages.Encryptor;
import strongbox.messages.NewSigningKey;

/**
 * Java and Python read each other's records, with keys that each made. Python's libraries are those
 * of the clone's {@code .venv}, or of {@code -Dpython=INTERPRETER}.
 */
class PythonTest {
    private static final Path LIBRARIES =
            Path.of(System.getProperty("basedir", ""), "..", "..").toAbsolutePath().normalize();
    private static final Path OF_CLONE = LIBRARIES.resolveSibling(".venv/bin/python");

    @TempDir Path folder;

    @Test
    void javaAndPythonDecryptEachOthersRecords() throws Exception {
        assumeTrue(System.getProperty("python") != null || Files.exists(OF_CLONE), "no Python");
        String writers =
                "java:"
                        + NewSigningKey.create(folder.resolve("java.pem"))
                        + ","
                        + made("writer", "python", folder.resolve("python.pem"));
        String recipients =
                NewIdentity.create(folder.resolve("java.age"))
                        + ","
                        + made("reader", folder.resolve("python.age"));
        Path javas = settings("java", writers, recipients);
        Map<String, String> settings = Map.of("strongbox.settings.file", javas.toString());
        Encryptor writer = Encryptor.of(settings);
        Decryptor reader = Decryptor.of(settings);

        Path script = LIBRARIES.resolve("java/age/src/test/resources/peer.py");
        Process peer = python(script, settings("python", writers, recipients));
        try (PrintStream requests = new PrintStream(peer.getOutputStream(), true, US_ASCII);
                BufferedReader answers = answers(peer)) {
            Random random = new Random(7);
            for (int length : new int[] {1, 100, 1024, 100_000}) {
                byte[] message = new byte[length];
                random.nextBytes(message);
                requests.println("decrypt " + text(writer.encrypt(message, "orders")));
                assertArrayEquals(message, Base64.getDecoder().decode(answers.readLine()));
                requests.println("encrypt " + text(message));
                byte[] value = Base64.getDecoder().decode(answers.readLine());
                assertArrayEquals(message, reader.decrypt(value, "orders"));
            }
        }
        assertEquals(0, peer.waitFor());
    }

    private Path settings(String name, String writers, String recipients) throws IOException {
        return Files.write(
                folder.resolve(name + ".properties"),
                List.of(
                        "strongbox.domain = production",
                        "strongbox.keys.orders = age:orders-2026",
                        "strongbox.age.recipients.orders-2026 = " + recipients,
                        "strongbox.age.identity.file = " + folder.resolve(name + ".age"),
                        "strongbox.writer = " + name,
                        "strongbox.writer.key.file = " + folder.resolve(name + ".pem"),
                        "strongbox.writers.orders = " + writers));
    }

    /** Returns the output of the Python library's command. */
    private static String made(Object... arguments) throws Exception {
        List<Object> all = new ArrayList<>(List.of("-m", "strongbox_messages"));
        all.addAll(List.of(arguments));
        Process process = python(all.toArray());
        String answer = answers(process).readLine();
        assertEquals(0, process.waitFor());
        return answer;
    }

    private static Process python(Object... arguments) throws IOException {
        List<String> command = new ArrayList<>();
        command.add(System.getProperty("python", OF_CLONE.toString()));
        for (Object argument : arguments) {
            command.add(argument.toString());
        }
        ProcessBuilder builder = new ProcessBuilder(command);
        builder.environment().put("PYTHONPATH", LIBRARIES.resolve("python/src").toString());
        return builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    }

    private static BufferedReader answers(Process process) {
        return new BufferedReader(new InputStreamReader(process.getInputStream(), US_ASCII));
    }

    private static String text(byte[] data) {
        return Base64.getEncoder().encodeToString(data);
    }
}
