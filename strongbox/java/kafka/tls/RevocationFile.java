package strongbox;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;
import java.security.GeneralSecurityException;
import java.util.Map;
import org.apache.kafka.common.KafkaException;
import org.slf4j.LoggerFactory;

/**
 * Reads the host's list of revoked certificates, and keeps a copy in the service's state directory.
 *
 * <p>A damaged or deleted list leaves the previous one in force. At a start, a damaged list is
 * fatal, and the copy stands in for a deleted one. A host with neither has never had a revocation.
 */
final class RevocationFile {
    /** Puts a list in force, or throws if it is invalid. */
    interface Loader {
        void load(byte[] content) throws GeneralSecurityException;
    }

    private static final Path FILE =
            Path.of(System.getProperty("strongbox.revoked", "/etc/strongbox/revoked-certificates"));
    private static final String STATE = System.getenv("STATE_DIRECTORY"); // set by systemd
    // As in revocation_file.py.
    private static final Path COPY = STATE == null ? null : Path.of(STATE, "revoked-certificates");

    private boolean isLoaded;
    private boolean hasExisted = COPY != null && !Files.notExists(COPY);
    private Map<String, Object> loadedAttributes;
    private byte[] uncopied;
    private String lastError = "";

    /**
     * Loads the list if it has changed, and throws if none is in force afterwards.
     *
     * @return what is wrong with the list or its copy, or an empty string.
     */
    String reloadIfChanged(Loader loader) {
        String error;
        try {
            load(loader);
            error = writeCopy();
        } catch (IOException | GeneralSecurityException | RuntimeException unusable) {
            error = FILE + " cannot be used (" + unusable + "): run `strongbox run site`";
            if (!isLoaded) {
                throw new KafkaException(error);
            }
            error = "The previous revocations stay in force, as " + error;
        }
        if (!error.isEmpty() && !error.equals(lastError)) {
            LoggerFactory.getLogger(RevokedCertificates.class).error("{}", error);
        }
        lastError = error;
        return error;
    }

    private void load(Loader loader) throws IOException, GeneralSecurityException {
        try {
            Map<String, Object> attributes = Files.readAttributes(FILE, "unix:ino,ctime,size");
            if (!attributes.equals(loadedAttributes)) {
                byte[] content = Files.readAllBytes(FILE);
                loader.load(content);
                loadedAttributes = attributes;
                uncopied = content;
                hasExisted = true;
                isLoaded = true;
            }
        } catch (NoSuchFileException missing) {
            if (!isLoaded) {
                byte[] empty = "end\n".getBytes(StandardCharsets.UTF_8);
                loader.load(hasExisted ? Files.readAllBytes(COPY) : empty);
                isLoaded = true;
            }
            if (hasExisted) {
                throw missing;
            }
        }
    }

    /** Brings the copy up to date. Returns why it could not, or an empty string. */
    private String writeCopy() {
        if (COPY == null || uncopied == null) {
            return "";
        }
        try {
            Path written = COPY.resolveSibling(COPY.getFileName() + ".new");
            Files.deleteIfExists(written);
            Files.write(written, uncopied, StandardOpenOption.CREATE_NEW, StandardOpenOption.SYNC);
            Files.move(written, COPY, StandardCopyOption.ATOMIC_MOVE);
            uncopied = null;
            return "";
        } catch (IOException unwritable) {
            return COPY + " cannot be written (" + unwritable + "): make room on its disk";
        }
    }
}
