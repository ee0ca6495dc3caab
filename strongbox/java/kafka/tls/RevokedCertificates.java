package strongbox;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;
import javax.security.auth.x500.X500Principal;

/**
 * One version of the revocations that a server enforces: the host's list, and what {@link
 * StoredRevocations} adds from Kafka's metadata. roles/tls/host/revocation_file.py writes the list,
 * and describes its format.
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
            long thisUpdate,
            BigInteger number,
            long nextUpdate,
            int width,
            String serials) {
        static Crl parse(String line) {
            String[] fields = line.split(" ", 9);
            byte[] name = Base64.getDecoder().decode(fields[3]);
            int width = Integer.parseInt(fields[7]);
            if (width < 1 || fields[8].length() % width != 0) {
                throw new IllegalArgumentException("a CRL is incomplete");
            }
            return new Crl(
                    fields[1],
                    fields[2],
                    name,
                    new X500Principal(name),
                    Long.parseLong(fields[4]),
                    new BigInteger(fields[5]),
                    Long.parseLong(fields[6]),
                    width,
                    fields[8]);
        }

        /** Whether it is a later CRL of the same CA and listener, as in revocation_file.py. */
        boolean supersedes(Crl other) {
            boolean isLater =
                    thisUpdate == other.thisUpdate
                            ? number.compareTo(other.number) > 0
                            : thisUpdate > other.thisUpdate;
            return isLater && listener.equals(other.listener) && caId.equals(other.caId);
        }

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
    private static final RevocationFile FILE = new RevocationFile();

    private static volatile RevokedCertificates current;

    /** That of the host's list. */
    final String digest;

    /** Those of the host's list. */
    final List<Crl> crls;

    private final byte[] content;
    private final Set<String> stored;
    private final Set<String> listed = new HashSet<>();
    private final List<Crl> enforcedCrls = new ArrayList<>();
    private final Map<String, List<Predicate<ClientCertificate>>> rulesBySubject = new HashMap<>();
    private boolean isRestoreUnfinished;

    private RevokedCertificates(byte[] content, Set<String> stored)
            throws GeneralSecurityException {
        this.content = content;
        this.stored = stored;
        digest = RenewedTls.sha256(content);
        String text = new String(content, StandardCharsets.UTF_8);
        if (!text.equals("end\n") && !text.endsWith("\nend\n")) {
            throw new IllegalArgumentException("it is incomplete");
        }
        text.lines().filter(line -> !line.equals("end")).forEach(this::addListedLine);
        crls = List.copyOf(enforcedCrls);
        stored.stream().filter(line -> !listed.contains(line)).forEach(this::addStoredLine);
    }

    private void addListedLine(String line) {
        if (line.startsWith("crl ")) {
            enforcedCrls.add(Crl.parse(line));
        } else if (line.startsWith("restored ")) {
            isRestoreUnfinished = true;
        } else {
            addEntry(line);
            listed.add(line);
        }
    }

    /** A stored line only revokes. So a part of a CRL needs an older CRL of its CA in the list. */
    private void addStoredLine(String line) {
        try {
            if (line.startsWith("crl ")) {
                Crl part = Crl.parse(line);
                if (crls.stream().anyMatch(part::supersedes)) {
                    enforcedCrls.add(part);
                }
            } else {
                addEntry(line);
            }
        } catch (RuntimeException invalid) {
            // Whoever may create ACLs could otherwise keep every server from starting.
        }
    }

    private void addEntry(String line) {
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
     * Takes up the changes of the list and the metadata, and throws if no version is in force
     * afterwards.
     *
     * @return why the previous list stays in force, or an empty string.
     */
    static synchronized String reloadIfChanged() {
        String error = FILE.reloadIfChanged(RevokedCertificates::replaceList);
        Set<String> stored = StoredRevocations.listEnforced();
        if (stored != current.stored) {
            try {
                current = new RevokedCertificates(current.content, stored);
            } catch (GeneralSecurityException noSha256) {
                throw new IllegalStateException(noSha256);
            }
        }
        return error;
    }

    private static void replaceList(byte[] content) throws GeneralSecurityException {
        boolean isRewritten = current != null;
        current = new RevokedCertificates(content, StoredRevocations.listEnforced());
        if (isRewritten) {
            StoredRevocations.dropServers();
        }
    }

    /** Whether the host's list has this entry. */
    boolean isListed(String line) {
        return listed.contains(line);
    }

    /** Whether the metadata is from a snapshot, and has yet to get today's passwords or ACLs. */
    boolean isRestoreUnfinished() {
        return isRestoreUnfinished;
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
        for (Crl crl : enforcedCrls) {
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
