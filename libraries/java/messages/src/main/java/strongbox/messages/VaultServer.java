package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static strongbox.messages.PropertyNames.VAULT_ADDRESS;
import static strongbox.messages.PropertyNames.VAULT_CA_FILE;
import static strongbox.messages.PropertyNames.VAULT_NAMESPACE;
import static strongbox.messages.PropertyNames.VAULT_TOKEN_FILE;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.SecretFile;

/**
 * HTTP client for Vault or OpenBao. It reads the token file for each request, as an agent renews
 * the token, or logs in with an {@link AppRole}.
 *
 * <p>An expired token is refused with the same status as a revoked one and as one whose policy
 * lacks a path. So each new token is looked up, to learn when it expires.
 */
final class VaultServer {
    private static final Pattern EXPIRES = Pattern.compile("\"creation_ttl\"\\s*:\\s*[1-9]");
    private static final Pattern TTL = Pattern.compile("\"ttl\"\\s*:\\s*([0-9]{1,10})\\b");

    private final String address;
    private final AppRole appRole; // null with a token file
    private final Path tokenFile;
    private final String namespace;
    private final Duration timeout; // for all HTTP requests of one Question
    private final HttpClient client;
    private volatile Token lastToken = new Token("", null);

    VaultServer(Map<String, String> settings, Duration timeout) {
        this.timeout = timeout;
        address = Settings.require(settings, VAULT_ADDRESS).replaceAll("/+$", "");
        appRole = AppRole.of(settings);
        tokenFile = appRole != null ? null : Path.of(Settings.require(settings, VAULT_TOKEN_FILE));
        namespace = settings.getOrDefault(VAULT_NAMESPACE, "");
        HttpClient.Builder builder =
                HttpClient.newBuilder()
                        .version(HttpClient.Version.HTTP_1_1)
                        .connectTimeout(timeout)
                        // The token goes to the address in the settings and nowhere else.
                        .followRedirects(HttpClient.Redirect.NEVER);
        if (settings.containsKey(VAULT_CA_FILE)) {
            builder.sslContext(TrustedCertificates.in(settings.get(VAULT_CA_FILE)));
        }
        client = builder.build();
    }

    /**
     * Sends a POST request.
     *
     * @param description names the request in error messages.
     * @return the response, unless it rejects the token or shows that the server is unavailable.
     */
    HttpResponse<String> post(String path, String body, String description)
            throws KeyProviderException {
        Operation operation = new Operation(description);
        if (!operation.token.equals(lastToken.text)
                || lastToken.isExpired()) { // an agent may have renewed it
            operation.isTokenAlive();
        }
        HttpResponse<String> response = operation.post(operation.request(path), body);
        if (response.statusCode() == 403 && appRole != null && !operation.isTokenAlive()) {
            operation.logIn(operation.token);
            response = operation.post(operation.request(path), body);
        }
        if (response.statusCode() == 403) {
            throw operation.explainForbidden();
        }
        return response;
    }

    /**
     * A token and its expiry by {@code System.nanoTime}: null if it never expires or that is
     * unknown.
     */
    private static final class Token {
        final String text;
        private final Long expiresAt;

        Token(String text, Long expiresAt) {
            this.text = text;
            this.expiresAt = expiresAt;
        }

        boolean isExpired() {
            return expiresAt != null && System.nanoTime() - expiresAt > 0;
        }
    }

    /** The HTTP requests for one operation, which share one token and one timeout. */
    private final class Operation {
        String token;
        private final String description;
        private final long deadline = System.nanoTime() + timeout.toNanos();

        Operation(String description) throws KeyProviderException {
            this.description = description;
            if (appRole != null) {
                logIn("");
                return;
            }
            try {
                token = new String(SecretFile.read(tokenFile, "Vault token"), US_ASCII).strip();
            } catch (ConfigException e) {
                throw new KeyProviderException(Kind.UNAVAILABLE, e.getMessage());
            }
            if (!token.matches("[!-~]+")) { // HttpClient's exception would quote the token
                throw unavailable(
                        "%s = %s: the file must hold one line with the token",
                        VAULT_TOKEN_FILE, tokenFile);
            }
        }

        /** Takes the AppRole's token, or a new one in place of the rejected one. */
        void logIn(String rejected) throws KeyProviderException {
            AppRole.Sender sender =
                    (path, fromRoot, body) -> post(anonymous(path, fromRoot), body);
            token = appRole.token(rejected, sender, description);
        }

        HttpResponse<String> post(HttpRequest.Builder request, String body)
                throws KeyProviderException {
            return send(
                    request.header("Content-Type", "application/json")
                            .POST(HttpRequest.BodyPublishers.ofString(body, US_ASCII)));
        }

        /**
         * Looks up the token and caches its expiry. That succeeds only while the token is valid and
         * may look itself up.
         */
        boolean isTokenAlive() throws KeyProviderException {
            long now = System.nanoTime();
            HttpResponse<String> response = send(request("auth/token/lookup-self").GET());
            boolean isAlive = response.statusCode() == 200;
            if (isAlive || !token.equals(lastToken.text)) {
                Matcher ttl = TTL.matcher(response.body());
                boolean expires = isAlive && EXPIRES.matcher(response.body()).find() && ttl.find();
                // Vault reports whole seconds, which can be more than the token has left.
                long seconds = expires ? Long.parseLong(ttl.group(1)) - 1 : 0;
                lastToken =
                        new Token(token, expires ? now + TimeUnit.SECONDS.toNanos(seconds) : null);
            }
            return isAlive;
        }

        /** Returns the error for an HTTP 403, after finding out whether the token has expired. */
        KeyProviderException explainForbidden() throws KeyProviderException {
            if (appRole != null || isTokenAlive()) {
                return denied("the token's policy lacks this path, or there is no such key");
            }
            if (lastToken.isExpired()) {
                return unavailable("the token has expired: renew %s", VAULT_TOKEN_FILE);
            }
            return denied(
                    "the token was revoked or is wrong, or its policy lacks this path: check %s",
                    VAULT_TOKEN_FILE);
        }

        HttpRequest.Builder request(String path) {
            return anonymous(path, false).header("X-Vault-Token", token);
        }

        private HttpRequest.Builder anonymous(String path, boolean fromRoot) {
            HttpRequest.Builder request =
                    HttpRequest.newBuilder(URI.create(address + "/v1/" + path))
                            .header("X-Vault-Request", "true");
            return namespace.isEmpty() || fromRoot
                    ? request
                    : request.header("X-Vault-Namespace", namespace);
        }

        HttpResponse<String> send(HttpRequest.Builder request) throws KeyProviderException {
            CompletableFuture<HttpResponse<String>> future =
                    client.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString(US_ASCII));
            try {
                // HttpRequest's own timeout covers only the time until the response begins.
                HttpResponse<String> response =
                        future.get(deadline - System.nanoTime(), TimeUnit.NANOSECONDS);
                checkAvailable(response.statusCode(), response.body());
                return response;
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw unavailable("interrupted");
            } catch (ExecutionException e) {
                throw unavailable(
                        "no answer (%s): check %s",
                        e.getCause().getClass().getSimpleName(),
                        e.getCause() instanceof SSLException
                                ? VAULT_CA_FILE
                                : "the network and " + VAULT_ADDRESS);
            } catch (TimeoutException e) {
                throw unavailable("no answer in time: check the network and %s", VAULT_ADDRESS);
            } finally {
                future.cancel(true);
            }
        }

        private void checkAvailable(int status, String body) throws KeyProviderException {
            if (status == 503) {
                throw unavailable("Vault is sealed or down: unseal it (HTTP 503)");
            }
            if (body.contains("node not active")) {
                throw unavailable(
                        "this Vault node is a standby, and there is no active node: start one");
            }
            if (status >= 300 && status < 400) {
                throw unavailable(
                        "Vault answered with a redirect (HTTP %d), which is not followed: set %s "
                                + "to the active node or a load balancer",
                        status, VAULT_ADDRESS);
            }
            if (status == 429 || status >= 500) {
                throw unavailable("Vault is temporarily unavailable (HTTP %d)", status);
            }
            if (status != 200 && !body.contains("\"errors\"")) {
                throw unavailable("the response is not from Vault: check %s", VAULT_ADDRESS);
            }
        }

        private KeyProviderException unavailable(String format, Object... arguments) {
            return new KeyProviderException(
                    Kind.UNAVAILABLE, description + ": " + String.format(format, arguments));
        }

        private KeyProviderException denied(String format, Object... arguments) {
            return new KeyProviderException(
                    Kind.DENIED,
                    description + ": Vault denies access: " + String.format(format, arguments));
        }
    }
}
