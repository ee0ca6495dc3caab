package strongbox.messages.custody;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.PosixFilePermissions;

/** Writes a secret into a file that only its owner can read. */
public final class NewSecretFile {
    private NewSecretFile() {}

    /**
     * Creates the file with this content.
     *
     * @throws IOException when the file exists or cannot be written.
     */
    public static void create(Path path, byte[] data) throws IOException {
        if (path.getFileSystem().supportedFileAttributeViews().contains("posix")) {
            Files.createFile(
                    path,
                    PosixFilePermissions.asFileAttribute(
                            PosixFilePermissions.fromString("rw-------")));
            Files.write(path, data, StandardOpenOption.WRITE);
        } else {
            Files.write(path, data, StandardOpenOption.CREATE_NEW);
        }
    }
}
