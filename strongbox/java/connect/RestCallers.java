package strongbox;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Maps a client certificate's subject to its role at Connect's REST API.
 *
 * <p>The files are read for each request, so a change applies at once, also on open connections.
 * roles/connect/rest_access.py writes them.
 */
final class RestCallers {
    enum Role { NONE, VIEWER, OPERATOR, WORKER }

    /** An identified client; {@code refusal} says why its role is NONE. */
    record Caller(String principal, Role role, String refusal) {}

    private static final Pattern SUBJECT =
            Pattern.compile("CN=([A-Za-z0-9._-]+),OU=([a-z]+),O=[^,]+");

    private final Path operatorsFile;

    RestCallers(Path operatorsFile) {
        this.operatorsFile = operatorsFile;
    }

    /**
     * Returns the principal and role of a client.
     *
     * @param subject of a certificate that the TLS handshake has verified, in RFC 2253 form.
     */
    Caller identify(String subject) {
        Matcher match = SUBJECT.matcher(subject);
        String unit = match.matches() ? match.group(2) : "";
        String principal = unit.isEmpty() ? subject : match.group(1) + "@" + unit;
        if (unit.equals("workers")) {
            return new Caller(principal, Role.WORKER, "");
        }
        if (!unit.equals("operators")) {
            return new Caller(principal, Role.NONE, "only operators and workers may ask");
        }
        // Not !exists: a revocation file that cannot be examined counts as present.
        if (!Files.notExists(operatorsFile.resolveSibling("revoked-" + principal))) {
            return new Caller(principal, Role.NONE, principal + " is revoked");
        }
        List<String> lines;
        try {
            lines = Files.readAllLines(operatorsFile);
        } catch (IOException unreadable) {
            return new Caller(
                    principal,
                    Role.NONE,
                    "the list of operators cannot be read: run `strongbox run site`");
        }
        if (lines.contains("operator " + principal)) {
            return new Caller(principal, Role.OPERATOR, "");
        }
        if (lines.contains("viewer " + principal)) {
            return new Caller(principal, Role.VIEWER, "");
        }
        return new Caller(
                principal,
                Role.NONE,
                principal
                        + " is not a super user: add it to connect_operators or "
                        + "connect_viewers, and run `strongbox run site`");
    }
}
