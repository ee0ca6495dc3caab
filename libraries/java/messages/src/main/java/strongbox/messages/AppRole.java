package strongbox.messages;

import static java.nio.charset.StandardCharsets.UTF_8;
import static strongbox.messages.PropertyNames.VAULT_APPROLE;
import static strongbox.messages.PropertyNames.VAULT_NAMESPACE;
import static strongbox.messages.PropertyNames.VAULT_ROLE_ID;
import static strongbox.messages.PropertyNames.VAULT_SECRET_ID_FILE;
import static strongbox.messages.PropertyNames.VAULT_TOKEN_FILE;

import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.SecretFile;

/** Logs in to Vault with an AppRole, and keeps the token until Vault rejects it. Thread-safe. */
final class AppRole {
    private static final Pattern TOKEN = Pattern.compile("\"client_token\"\\s*:\\s*\"([!#-~]+)\"");
    // Five wrong secret IDs lock a role out for all instances. Vault forgets them after 15 minutes.
    private static final long RETRY_REFUSED = TimeUnit.MINUTES.toNanos(16);

    /** Sends the login request. */
    interface Sender {
        /** With {@code fromRoot}, the path has its namespace in it. */
        HttpResponse<String> post(String path, boolean fromRoot, String body)
                throws KeyProviderException;
    }

    private final String roleId;
    private final Path secretIdFile;
    private final String loginPath;
    private String token = "";
    private String refusedSecretId = "";
    private long refusedAt;

    /** Returns null if the settings ask for a token file instead. */
    static AppRole of(Map<String, String> settings) {
        boolean hasRole = settings.containsKey(VAULT_ROLE_ID);
        if (hasRole != settings.containsKey(VAULT_SECRET_ID_FILE)
                || hasRole && settings.containsKey(VAULT_TOKEN_FILE)) {
            throw new ConfigException(
                    String.format(
                            "%s and %s: set both to log in with AppRole, or only %s to use a token",
                            VAULT_ROLE_ID, VAULT_SECRET_ID_FILE, VAULT_TOKEN_FILE));
        }
        return hasRole ? new AppRole(settings) : null;
    }

    private AppRole(Map<String, String> settings) {
        roleId = settings.get(VAULT_ROLE_ID);
        secretIdFile = Path.of(settings.get(VAULT_SECRET_ID_FILE));
        String mount = settings.getOrDefault(VAULT_APPROLE, "approle");
        if (!mount.matches("/?\\w[\\w.-]*(/\\w[\\w.-]*)*/?")) {
            throw new ConfigException(
                    VAULT_APPROLE + ": must be the path of a mount, such as approle");
        }
        mount = mount.replaceAll("^/|/$", "");
        loginPath = (("/" + mount).contains("/auth/") ? "" : "auth/") + mount + "/login";
    }

    /**
     * Returns the token, after a login if there is none or it is the rejected one.
     *
     * @param description names the request in error messages.
     */
    synchronized String token(String rejected, Sender sender, String description)
            throws KeyProviderException {
        if (token.isEmpty() || token.equals(rejected)) {
            token = ""; // in case the login fails
            token = logIn(sender, description);
        }
        return token;
    }

    private String logIn(Sender sender, String description) throws KeyProviderException {
        String secretId = readSecretId(description);
        String refusal = description + ": Vault refuses the AppRole login: ";
        if (!secretId.equals(refusedSecretId) || System.nanoTime() - refusedAt > RETRY_REFUSED) {
            String body = "{\"role_id\":" + json(roleId) + ",\"secret_id\":" + json(secretId) + "}";
            HttpResponse<String> response =
                    sender.post(loginPath, !loginPath.startsWith("auth/"), body);
            Matcher match = TOKEN.matcher(response.body());
            if (response.statusCode() == 200 && match.find()) {
                return match.group(1);
            }
            if (response.statusCode() != 400) {
                throw new KeyProviderException(
                        response.statusCode() == 200 ? Kind.UNAVAILABLE : Kind.DENIED,
                        String.format(
                                "%sthe role is locked out, or %s or %s is wrong",
                                refusal, VAULT_APPROLE, VAULT_NAMESPACE));
            }
            refusedSecretId = secretId;
            refusedAt = System.nanoTime();
        }
        throw new KeyProviderException(
                Kind.DENIED,
                String.format(
                        "%scheck %s, and put a new secret ID into %s",
                        refusal, VAULT_ROLE_ID, secretIdFile));
    }

    /** Reads the file at each login, as the secret ID may have been replaced. */
    private String readSecretId(String description) throws KeyProviderException {
        String secretId;
        try {
            secretId = new String(SecretFile.read(secretIdFile, "Vault secret ID"), UTF_8).strip();
        } catch (ConfigException e) {
            throw new KeyProviderException(Kind.UNAVAILABLE, e.getMessage());
        }
        if (!secretId.matches("(?![{\"])\\P{C}+")) {
            throw new KeyProviderException(
                    Kind.UNAVAILABLE,
                    description + ": " + secretIdFile + " must hold one line with the secret ID");
        }
        return secretId;
    }

    /** Returns a JSON string in ASCII. */
    private static String json(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char letter : text.toCharArray()) {
            boolean isPlain = letter >= ' ' && letter <= '~' && letter != '"' && letter != '\\';
            quoted.append(isPlain ? String.valueOf(letter) : String.format("\\u%04x", (int) letter));
        }
        return quoted.append('"').toString();
    }
}
