package strongbox.messages.custody;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermission;
import java.util.Set;
import org.apache.kafka.common.config.ConfigException;

/** Reads files with secrets, and refuses those that all users can access. */
public final class SecretFile {
    private static final int MAX_BYTES = 64 * 1024; // a larger file is the wrong one

    private SecretFile() {}

    /**
     * Returns the file's text in UTF-8.
     *
     * @throws ConfigException as {@link #readBytes} does, and when the file is not text.
     */
    public static byte[] read(Path path, String description) {
        byte[] data = readBytes(path, description);
        for (byte next : data) {
            if (next == 0) {
                throw new ConfigException(description + " " + path + SavedText.NOT_UTF_8);
            }
        }
        return data;
    }

    /**
     * Returns the file's content, without UTF-8's byte-order mark.
     *
     * @param description names the kind of file in error messages.
     * @throws ConfigException when the file cannot be read, is too large, or is accessible to all
     *     users.
     */
    public static byte[] readBytes(Path path, String description) {
        byte[] data;
        try (InputStream file = Files.newInputStream(path)) {
            if (isWorldAccessible(path)) {
                throw new ConfigException(
                        description + " " + path + " is world-readable: run chmod o= " + path);
            }
            data = file.readNBytes(MAX_BYTES + 1);
        } catch (NoSuchFileException e) {
            throw new ConfigException(
                    description
                            + " "
                            + path
                            + " does not exist: put the file there, or correct its path in the "
                            + "settings");
        } catch (IOException e) {
            throw new ConfigException(
                    description + " " + path + " cannot be read: check its owner and permissions");
        }
        if (data.length > MAX_BYTES) {
            throw new ConfigException(
                    description
                            + " "
                            + path
                            + " is too large for a key or token file: check the path");
        }
        return SavedText.withoutMark(data);
    }

    private static boolean isWorldAccessible(Path path) throws IOException {
        if (!path.getFileSystem().supportedFileAttributeViews().contains("posix")) {
            return false;
        }
        Set<PosixFilePermission> permissions = Files.getPosixFilePermissions(path);
        return permissions.contains(PosixFilePermission.OTHERS_READ)
                || permissions.contains(PosixFilePermission.OTHERS_WRITE)
                || permissions.contains(PosixFilePermission.OTHERS_EXECUTE);
    }
}
