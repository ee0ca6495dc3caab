package strongbox;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/**
 * Publishes the log directories whose flush hangs, as the metrics file hung.prom.
 *
 * <p>services/host/disk_failures.py reads the copy under /run. node_exporter serves the one beside
 * the records of {@link DiskFailures}. That is on the root disk, which may hang too, so each copy
 * has its own thread. Nothing here logs, flushes, or touches a log directory.
 */
final class HungDisks {
    private static final String METRIC = "strongbox_disk_hung";

    private static volatile Set<String> reported = Set.of();

    static {
        for (String variable : List.of("RUNTIME_DIRECTORY", "STATE_DIRECTORY")) { // set by systemd
            String folder = System.getenv(variable);
            if (folder != null) {
                HungDisks copy = new HungDisks(Path.of(folder, "hung.prom"));
                Executors.newSingleThreadScheduledExecutor(HungDisks::createThread)
                        .scheduleWithFixedDelay(copy::publish, 0, 1, TimeUnit.SECONDS);
            }
        }
    }

    private final Path file;
    private Set<String> published;

    private HungDisks(Path file) {
        this.file = file;
    }

    /** Replaces the former report; the empty set ends it. Never blocks. */
    static void report(Set<String> logDirectories) {
        reported = Set.copyOf(logDirectories);
    }

    private static Thread createThread(Runnable work) {
        Thread thread = new Thread(work, "strongbox-hung");
        thread.setDaemon(true);
        return thread;
    }

    private void publish() {
        Set<String> folders = reported;
        if (folders.equals(published)) {
            return;
        }
        try {
            if (folders.isEmpty()) {
                Files.deleteIfExists(file);
            } else {
                Path written = Files.writeString(file.resolveSibling("new-hung"), render(folders));
                Files.setPosixFilePermissions(written, PosixFilePermissions.fromString("rw-r-----"));
                Files.move(written, file, StandardCopyOption.ATOMIC_MOVE);
            }
            published = folders;
        } catch (IOException unwritable) {
            // The next run tries again.
        }
    }

    private static String render(Set<String> folders) {
        StringBuilder text = new StringBuilder("# HELP " + METRIC + " A flush does not end\n");
        for (String folder : new TreeSet<>(folders)) {
            text.append(METRIC + "{" + DiskFailures.formatLabel("folder", folder) + ",");
            text.append(DiskFailures.formatLabel("device", findDevice(folder)) + "} 1\n");
        }
        return text.toString();
    }

    /** Searches the table of mounts, as Files.getFileStore would ask the disk. */
    private static String findDevice(String folder) {
        String device = "";
        int longest = 0;
        try {
            for (String line : Files.readAllLines(Path.of("/proc/self/mounts"), StandardCharsets.ISO_8859_1)) {
                String[] fields = line.split(" ");
                String mount = fields[1].endsWith("/") ? fields[1] : fields[1] + "/";
                if ((folder + "/").startsWith(mount) && mount.length() >= longest) {
                    device = fields[0];
                    longest = mount.length();
                }
            }
        } catch (IOException unreadable) {
            // The folder alone identifies the disk.
        }
        return device;
    }
}
