package strongbox;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.KafkaException;
import org.slf4j.LoggerFactory;

/**
 * One version of the host's list of revoked client certificates. roles/tls/host/revocation_file.py
 * writes the file, and describes its format.
 *
 * <p>An unreadable file leaves the previous version in force, and prevents a start. A missing file
 * counts as an empty list, even if one was loaded before.
 */
final class RevokedCertificates {
    /**
     * A CRL that was verified on the operator's machine.
     *
     * @param caId the digest of the CA's name and key: see format_crl_key in external_crls.py.
     * @param name the CA's name as it is encoded in that digest.
     * @param serials sorted, padded to {@code width} and concatenated, which takes a third of the
     *     memory of a set.
     */
    record Crl(
            String listener,
            String caId,
            byte[] name,
            X500Principal issuer,
            long nextUpdate,
            int width,
            String serials) {
        boolean isSignedBy(String issuerKey) {
            byte[] key = HexFormat.of().parseHex(issuerKey);
            byte[] both = ByteBuffer.allocate(name.length + key.length).put(name).put(key).array();
            try {
                return RenewedTls.sha256(both).substring(0, 32).equals(caId);
            } catch (GeneralSecurityException noSha256) {
                throw new IllegalStateException(noSha256);
            }
        }

        boolean contains(String serial) {
            String padded = "0".repeat(Math.max(0, width - serial.length())) + serial;
            int low = 0;
            int high = serials.length() / width;
            while (low < high) {
                int middle = (low + high) >>> 1;
                int start = middle * width;
                int order = serials.substring(start, start + width).compareTo(padded);
                if (order == 0) {
                    return true;
                } else if (order < 0) {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            return false;
        }
    }

    // As in external_crls.py.
    private static final int MAX_COUNTER_DIGITS = 8;
    private static final Path FILE =
            Path.of(System.getProperty("strongbox.revoked", "/etc/strongbox/revoked-certificates"));

    private static volatile RevokedCertificates current;
    private static Map<String, Object> loadedAttributes;
    private static String lastError = "";

    final String digest;
    final List<Crl> crls = new ArrayList<>();
    private final Map<String, List<Predicate<ClientCertificate>>> rulesBySubject = new HashMap<>();

    private RevokedCertificates(byte[] content) throws GeneralSecurityException {
        digest = RenewedTls.sha256(content);
        String text = new String(content, StandardCharsets.UTF_8);
        if (!text.equals("end\n") && !text.endsWith("\nend\n")) {
            throw new IllegalArgumentException("it is incomplete");
        }
        text.lines().filter(line -> !line.equals("end")).forEach(this::addLine);
    }

    private void addLine(String line) {
        if (line.startsWith("serial ")) {
            String[] fields = line.split(" ", 3);
            addRule(fields[2], client -> client.serial().equals(fields[1]));
        } else if (line.startsWith("before ")) {
            String[] fields = line.split(" ", 5);
            long cutoff = Instant.parse(fields[1]).getEpochSecond();
            List<String> kept = List.of(fields[3].split(","));
            addRule(
                    fields[4],
                    client -> client.issuedAt() < cutoff && !kept.contains(client.serial()));
        } else if (line.startsWith("crl ")) {
            String[] fields = line.split(" ", 9);
            byte[] name = Base64.getDecoder().decode(fields[3]);
            int width = Integer.parseInt(fields[7]);
            if (fields[8].length() % width != 0) {
                throw new IllegalArgumentException("a CRL is incomplete");
            }
            var issuer = new X500Principal(name);
            long nextUpdate = Long.parseLong(fields[6]);
            crls.add(new Crl(fields[1], fields[2], name, issuer, nextUpdate, width, fields[8]));
        } else {
            throw new IllegalArgumentException("it has an invalid line");
        }
    }

    private void addRule(String subject, Predicate<ClientCertificate> rule) {
        rulesBySubject.computeIfAbsent(subject, any -> new ArrayList<>()).add(rule);
    }

    /** Returns the version in force. It is another object after each change. */
    static RevokedCertificates current() {
        return current;
    }

    /**
     * Reads the file if it has changed, and throws if no version is in force afterwards.
     *
     * @return why the previous version stays in force, or an empty string.
     */
    static synchronized String reloadIfChanged() {
        try {
            Map<String, Object> attributes = readAttributes();
            if (!attributes.equals(loadedAttributes)) {
                current =
                        new RevokedCertificates(
                                attributes.isEmpty()
                                        ? "end\n".getBytes(StandardCharsets.UTF_8)
                                        : Files.readAllBytes(FILE));
                loadedAttributes = attributes;
            }
            lastError = "";
        } catch (IOException | GeneralSecurityException | RuntimeException unusable) {
            String error = FILE + " cannot be used (" + unusable + "): run deploys/site.py";
            if (current == null) {
                throw new KafkaException(error);
            }
            if (!error.equals(lastError)) {
                LoggerFactory.getLogger(RevokedCertificates.class)
                        .error("The previous revocations stay in force, as {}", error);
            }
            lastError = error;
        }
        return lastError;
    }

    private static Map<String, Object> readAttributes() throws IOException {
        try {
            return Files.readAttributes(FILE, "unix:ino,ctime,size");
        } catch (NoSuchFileException nothingRevoked) {
            return Map.of();
        }
    }

    /** Returns why the certificate is refused, or null if it is not. */
    String findRefusal(ClientCertificate client) {
        for (var rule : rulesBySubject.getOrDefault(client.subject(), List.of())) {
            if (rule.test(client)) {
                return "certificate " + client.serial() + " is revoked";
            }
        }
        boolean needsCrl = false;
        boolean hasCrl = false;
        for (Crl crl : crls) {
            if (!client.isExternal() || !crl.listener().equals(client.listener())) {
                continue;
            }
            needsCrl = true;
            if (crl.issuer().equals(client.issuer())) {
                boolean isOwn = crl.isSignedBy(client.issuerKey());
                hasCrl |= isOwn;
                // A CA's new key may revoke what its former key signed. But a short serial may be
                // from a counter that started again.
                boolean applies = isOwn || client.serial().length() > MAX_COUNTER_DIGITS;
                if (applies && crl.contains(client.serial())) {
                    return "certificate " + client.serial() + " is revoked by its CA's CRL";
                }
            }
        }
        return needsCrl && !hasCrl
                ? "certificate " + client.serial() + " is from a CA without a CRL: "
                        + client.issuer()
                : null;
    }
}
