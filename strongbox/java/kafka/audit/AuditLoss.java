package strongbox;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.PosixFilePermissions;

/**
 * Counts the lost audit events that no record reports yet, in a file that survives restarts.
 *
 * <p>The file has a fixed size and is overwritten in place, so that it can be updated on a full
 * disk.
 */
final class AuditLoss {
    private static final int FILE_BYTES = 128;

    private final Path file;
    private Tally.Counted pending = new Tally.Counted(0, 0, 0);

    AuditLoss(Path file) {
        this.file = file;
        try {
            if (file.toFile().length() > 0) {
                JsonNode saved = new ObjectMapper().readTree(file.toFile());
                pending = new Tally.Counted(saved.required("count").asLong(),
                        saved.required("start_time").asLong(), saved.required("end_time").asLong());
            }
        } catch (IOException | IllegalArgumentException damaged) {
            // It may have held a count, so it must not pass as "nothing lost".
            pending =
                    new Tally.Counted(1, file.toFile().lastModified(), System.currentTimeMillis());
        }
        save();
    }

    Tally.Counted pending() {
        return pending;
    }

    void add() {
        long now = System.currentTimeMillis();
        Tally.Counted single = new Tally.Counted(1, now, now);
        pending = pending.count() == 0 ? single : pending.merge(single);
        save();
    }

    void clear() {
        pending = new Tally.Counted(0, 0, 0);
        save();
    }

    private void save() {
        String json = "{\"count\":" + pending.count() + ",\"start_time\":" + pending.from()
                + ",\"end_time\":" + pending.to() + "}";
        byte[] padded =
                (json + " ".repeat(FILE_BYTES - 1 - json.length()) + "\n")
                        .getBytes(StandardCharsets.UTF_8);
        try {
            Files.write(file, padded, StandardOpenOption.CREATE, StandardOpenOption.WRITE);
            Files.setPosixFilePermissions(file, PosixFilePermissions.fromString("rw-r-----"));
        } catch (IOException unwritable) {
            // The count stays in memory, and the metric has it too.
        }
    }
}
