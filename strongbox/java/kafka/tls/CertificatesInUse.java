package strongbox;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/**
 * The certificates with which applications and operators are connected, or were in the last day.
 *
 * <p>Each subject has a fixed number of entries on a listener. Only subjects that the cluster's CAs
 * have certified, or that a listener lists, get any.
 */
final class CertificatesInUse {
    private static final int MAX_PER_SUBJECT = 16;
    private static final long DAY_MS = 86_400_000;
    private static final long RECENT_MS = 900_000;

    /** The connections with one certificate. */
    static final class Use {
        private final ClientCertificate client;
        private String address;
        private int connections;
        private long lastUsedMs;

        private Use(ClientCertificate client) {
            this.client = client;
        }
    }

    private record Key(String listener, String subject) {}

    // Closed ones go first, the longest unused first; then the one that expires last.
    private static final Comparator<Use> EVICTION_ORDER =
            Comparator.<Use>comparingLong(
                            use -> use.connections > 0 ? Long.MAX_VALUE : use.lastUsedMs)
                    .thenComparingLong(use -> -use.client.notAfter());
    private static final Map<Key, List<Use>> USES = new HashMap<>();

    private static RevokedCertificates renderedWith;
    private static long renderedAtMs;
    private static String rendered; // null after a change

    private CertificatesInUse() {}

    /** Counts a connection, until the result is passed to {@link #close}. */
    static synchronized Use open(ClientCertificate client, String address) {
        List<Use> uses =
                USES.computeIfAbsent(
                        new Key(client.listener(), client.subject()), any -> new ArrayList<>());
        Use use = uses.stream().filter(known -> known.client.equals(client)).findAny().orElse(null);
        if (use == null) {
            if (uses.size() == MAX_PER_SUBJECT) {
                uses.remove(Collections.min(uses, EVICTION_ORDER));
            }
            use = new Use(client);
            uses.add(use);
        }
        use.address = address;
        count(use, 1);
        return use;
    }

    static synchronized void close(Use use) {
        count(use, -1);
    }

    private static void count(Use use, int change) {
        use.connections += change;
        use.lastUsedMs = System.currentTimeMillis();
        rendered = null;
    }

    /**
     * Drops the certificates that are revoked or long unused, and returns a line for each other.
     * roles/tls/host/certificate_uses.py reads them.
     */
    static synchronized String render(RevokedCertificates revoked) {
        long now = System.currentTimeMillis();
        if (rendered != null && revoked == renderedWith && now - renderedAtMs < RECENT_MS) {
            return rendered;
        }
        var text = new StringBuilder();
        for (List<Use> uses : USES.values()) {
            uses.removeIf(
                    use ->
                            use.connections == 0 && now - use.lastUsedMs > DAY_MS
                                    || revoked.findRefusal(use.client) != null);
            for (Use use : uses) {
                ClientCertificate client = use.client;
                for (Object field :
                        List.of(
                                client.listener(), client.subject(), client.issuer().getName(),
                                client.serial(), use.address, client.notBefore(),
                                client.notAfter(), use.lastUsedMs)) {
                    text.append(field.toString().replace('\t', ' ').replace('\n', ' '));
                    text.append('\t');
                }
                text.append(use.connections).append('\n');
            }
        }
        USES.values().removeIf(List::isEmpty);
        renderedWith = revoked;
        renderedAtMs = now;
        rendered = text.toString();
        return rendered;
    }

    /**
     * Returns the subjects that now use a certificate in the last tenth of its lifetime, or one
     * whose successor has connected too and is more than a day old. An external CA may give each
     * instance of an application its own certificate, so those have no successors.
     */
    static synchronized Set<String> listOutdatedSubjects() {
        long now = System.currentTimeMillis();
        Set<String> subjects = new TreeSet<>();
        for (List<Use> uses : USES.values()) {
            long newest =
                    uses.stream()
                            .mapToLong(use -> use.client.issuedAt())
                            .filter(start -> now - start * 1000 > DAY_MS)
                            .max()
                            .orElse(Long.MIN_VALUE);
            for (Use use : uses) {
                ClientCertificate client = use.client;
                long lifetime = client.notAfter() - client.notBefore();
                boolean isExpiring = client.notAfter() - now / 1000 < lifetime / 10;
                boolean isSuperseded = !client.isExternal() && client.issuedAt() < newest;
                boolean isActive = use.connections > 0 || now - use.lastUsedMs < RECENT_MS;
                if (isActive && (isExpiring || isSuperseded)) {
                    subjects.add(client.subject());
                }
            }
        }
        return subjects;
    }
}
