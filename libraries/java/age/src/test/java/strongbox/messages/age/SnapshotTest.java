package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Two processes that were restored from one snapshot repeat no secret random value. */
class SnapshotTest {
    private static final Map<String, List<String>> DRAWN = new HashMap<>();

    @BeforeAll
    static void restoreTwice(@TempDir Path folder) throws Exception {
        Process process =
                new ProcessBuilder(
                                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                                "-XX:TieredStopAtLevel=1",
                                "-Dorg.slf4j.simpleLogger.defaultLogLevel=off",
                                "-cp",
                                System.getProperty("java.class.path"),
                                Restored.class.getName(),
                                folder.toString())
                        .redirectErrorStream(true)
                        .start();
        String printed = new String(process.getInputStream().readAllBytes(), US_ASCII);
        assertEquals(0, process.waitFor(), printed);
        printed.lines()
                .map(line -> line.split(" "))
                .forEach(fields ->
                        DRAWN.computeIfAbsent(fields[0], name -> new ArrayList<>()).add(fields[1]));
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                "r-after-reset",
                "data-key",
                "age-share",
                "age-payload-nonce",
                "signing-key",
                "age-identity"
            })
    void randomValuesDifferBetweenRestoresOfASnapshot(String name) {
        assertNotEquals(DRAWN.get(name).get(0), DRAWN.get(name).get(1), name);
    }

    @Test
    void differentHeadsGetDifferentNoncesEvenWhenTheKernelRepeatsItself() {
        List<String> salts = DRAWN.get("salt-with-kernel-restored");
        assertEquals(salts.get(0), salts.get(1), "the simulation repeats all random bytes");
        randomValuesDifferBetweenRestoresOfASnapshot("r-with-kernel-restored");
    }
}
