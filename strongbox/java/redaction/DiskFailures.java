package strongbox;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.SyncFailedException;
import java.nio.channels.FileChannel;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Records the first I/O error of each data folder on the root disk, where it outlasts the process
 * and the failing disk.
 *
 * <p>Brokers, controllers and ZooKeeper log such an error before they give up, so the log's layout
 * passes each exception here. A record is a metrics file, which node_exporter serves and
 * services/host/disk_failures.py reads. As the root disk is not encrypted, it has nothing of the
 * log's message.
 */
final class DiskFailures {
    private static final String METRIC = "strongbox_disk_failure_timestamp_seconds";
    private static final String RECORDS = System.getenv("STATE_DIRECTORY"); // set by systemd
    private static final String FOLDERS = System.getProperty("strongbox.data.folders");
    private static final int MAX_CAUSES = 20;
    // Java has no error numbers. These are EIO, and EROFS, EUCLEAN and EBADMSG, with which a file
    // system reports damage. The unit keeps them from being translated.
    private static final List<String> DISK_ERRORS =
            List.of(
                    "Input/output error",
                    "I/O error",
                    "Read-only file system",
                    "Structure needs cleaning",
                    "Bad message");

    private static boolean hasRecordedUnknownDisk;

    private DiskFailures() {}

    /** Records a logged exception if it, or one of its causes, is the failure of a disk. */
    static void inspect(String message, Throwable thrown) {
        if (RECORDS == null || FOLDERS == null) {
            return;
        }
        StringBuilder text = new StringBuilder(String.valueOf(message));
        Throwable cause = thrown;
        for (int depth = 0; cause != null && depth < MAX_CAUSES; depth++) {
            text.append(' ').append(cause.getMessage());
            if (cause instanceof IOException failure) {
                describe(failure).ifPresent(error -> assignToFolder(failure, error, text.toString()));
            }
            cause = cause.getCause();
        }
    }

    /**
     * Returns the kernel's error if it shows a failed disk. Only the results of system calls count,
     * as other exceptions can quote a client.
     */
    private static Optional<String> describe(IOException failure) {
        String message = String.valueOf(failure.getMessage());
        Stream<String> errors = DISK_ERRORS.stream();
        if (failure instanceof FileSystemException ofFile) {
            return errors.filter(error -> error.equals(ofFile.getReason())).findFirst();
        }
        StackTraceElement[] calls = failure.getStackTrace();
        if (calls.length == 0 || !calls[0].isNativeMethod()) {
            return Optional.empty();
        }
        if (failure instanceof FileNotFoundException) {
            return errors.filter(error -> message.endsWith("(" + error + ")")).findFirst();
        }
        // After any failed flush, the kernel may have dropped what it could not write.
        if (failure instanceof SyncFailedException || calls[0].getMethodName().equals("force0")) {
            return Optional.of(message);
        }
        return errors.filter(message::startsWith).findFirst();
    }

    /** Records the error for the data folder that the log's text names. */
    private static void assignToFolder(IOException failure, String error, String text) {
        List<String> folders = List.of(FOLDERS.split(","));
        Optional<String> named = folders.stream().filter(text::contains).findFirst();
        if (named.isPresent()) {
            record(named.get(), error);
        } else if (failure instanceof FileSystemException
                || failure instanceof FileNotFoundException) {
            return; // these name their file, so it is elsewhere
        } else if (folders.size() == 1) {
            record(folders.get(0), error);
        } else if (folders.stream().map(DiskFailures::locateRecord).noneMatch(Files::exists)) {
            record("", error);
        }
    }

    private static Path locateRecord(String folder) {
        String name = folder.isEmpty() ? "unknown" : folder.substring(1).replace('/', '-');
        return Path.of(RECORDS, name + ".prom");
    }

    private static synchronized void record(String folder, String error) {
        Path file = locateRecord(folder);
        if (Files.exists(file)) {
            return;
        }
        String labels =
                String.join(
                        ",",
                        formatLabel("folder", folder),
                        formatLabel("device", findDevice(folder)),
                        formatLabel("error", error));
        String text =
                "# HELP " + METRIC + " When a disk first failed\n"
                        + METRIC + "{" + labels + "} " + Instant.now().getEpochSecond() + "\n";
        try {
            Path written = Files.writeString(Path.of(RECORDS, "new"), text);
            Files.setPosixFilePermissions(written, PosixFilePermissions.fromString("rw-r-----"));
            Files.move(written, file, StandardCopyOption.ATOMIC_MOVE);
            force(file);
            if (hasRecordedUnknownDisk && !folder.isEmpty()) {
                Files.deleteIfExists(locateRecord("")); // the log has now named it
            }
            hasRecordedUnknownDisk = folder.isEmpty();
            force(file.getParent());
        } catch (IOException unwritable) {
            System.err.println(file + " may not have been written: " + unwritable);
        }
    }

    static String formatLabel(String name, String value) {
        return name + "=\"" + value.replaceAll("[^ -~]|[\"\\\\]", "?") + "\"";
    }

    private static String findDevice(String folder) {
        try {
            return folder.isEmpty() ? "" : Files.getFileStore(Path.of(folder)).name();
        } catch (IOException unreadable) {
            return "";
        }
    }

    private static void force(Path path) throws IOException {
        try (FileChannel channel = FileChannel.open(path)) {
            channel.force(true);
        }
    }
}
