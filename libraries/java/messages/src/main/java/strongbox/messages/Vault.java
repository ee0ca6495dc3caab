package strongbox.messages;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static strongbox.messages.PropertyNames.VAULT_ADDRESS;

import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.Base64;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.SystemRandom;
import strongbox.messages.custody.WrappedKey;

/**
 * The key provider {@code vault}: the transit engine of HashiCorp Vault or OpenBao wraps and
 * unwraps data keys.
 *
 * <p>Data keys are generated here: the engine can bind what it encrypts to a domain and topic, but
 * not the data keys that it generates itself.
 */
final class Vault implements KeyProvider {
    private static final Duration TIMEOUT = Duration.ofSeconds(10);
    private static final Pattern VERSION = Pattern.compile("[0-9]{1,18}");
    private static final Pattern CIPHERTEXT =
            Pattern.compile("\"ciphertext\"\\s*:\\s*\"vault:v([0-9]{1,18}):([A-Za-z0-9+/=]+)\"");
    private static final Pattern PLAINTEXT =
            Pattern.compile("\"plaintext\"\\s*:\\s*\"([A-Za-z0-9+/=]*)\"");

    /** Creates the {@code vault} key provider. Found by {@link java.util.ServiceLoader}. */
    public static final class Factory implements KeyProvider.Factory {
        @Override
        public String scheme() {
            return "vault";
        }

        @Override
        public KeyProvider create(Map<String, String> settings, boolean reading) {
            return new Vault(settings, TIMEOUT);
        }
    }

    private final VaultServer server;

    Vault(Map<String, String> settings, Duration timeout) {
        server = new VaultServer(settings, timeout);
    }

    @Override
    public DataKey newKey(String keyId, String domain, String topic) throws KeyProviderException {
        byte[] key = SystemRandom.unbuffered(DataKey.LENGTH);
        Matcher match =
                callTransit(
                        "encrypt",
                        keyId,
                        "plaintext",
                        encodeBase64(key),
                        domain,
                        topic,
                        CIPHERTEXT);
        return new DataKey(key, match.group(1), decodeBase64(match.group(2), "encrypt", keyId));
    }

    @Override
    public byte[] unwrap(WrappedKey key) throws KeyProviderException {
        if (!VERSION.matcher(key.version).matches()) { // it goes into JSON unescaped
            throw wrongKeyError("decrypt with Vault key " + key.keyId);
        }
        String ciphertext = "vault:v" + key.version + ":" + encodeBase64(key.wrapped);
        Matcher match =
                callTransit(
                        "decrypt",
                        key.keyId,
                        "ciphertext",
                        ciphertext,
                        key.domain,
                        key.topic,
                        PLAINTEXT);
        return decodeBase64(match.group(1), "decrypt", key.keyId);
    }

    private Matcher callTransit(
            String action,
            String keyId,
            String field,
            String value,
            String domain,
            String topic,
            Pattern expected)
            throws KeyProviderException {
        String description = action + " with Vault key " + keyId;
        int slash = keyId.lastIndexOf('/');
        String path = keyId.substring(0, slash) + "/" + action + keyId.substring(slash);
        String context = encodeBase64((domain + "/" + topic).getBytes(US_ASCII));
        String body =
                String.format("{\"%s\":\"%s\",\"associated_data\":\"%s\"}", field, value, context);
        HttpResponse<String> response = server.post(path, body, description);
        if (response.statusCode() != 200) {
            throw classifyError(response.statusCode(), response.body(), description);
        }
        Matcher match = expected.matcher(response.body());
        if (!match.find()) {
            throw notVaultError(description);
        }
        return match;
    }

    /** Classifies an error response by its status and the transit engine's message. */
    private static KeyProviderException classifyError(int status, String body, String description) {
        if (status == 404) {
            return new KeyProviderException(
                    Kind.DENIED,
                    description
                            + ": Vault has no such mount: correct strongbox.keys.TOPIC or "
                            + "strongbox.vault.namespace");
        }
        if (status != 400) {
            return new KeyProviderException(
                    Kind.UNAVAILABLE,
                    description + ": Vault is temporarily unavailable (HTTP " + status + ")");
        }
        if (body.contains("encryption key not found") || body.contains("version is too new")) {
            return new KeyProviderException(
                    Kind.DENIED,
                    description
                            + ": Vault does not know the key or this version of it: correct "
                            + "strongbox.keys.TOPIC, strongbox.vault.address or "
                            + "strongbox.vault.namespace");
        }
        if (body.contains("(too old)")) {
            return new KeyProviderException(
                    Kind.DISABLED,
                    description
                            + ": this key version is disabled: to read the record, lower the key's "
                            + "min_decryption_version in Vault");
        }
        if (body.contains("soft-deleted")) {
            return new KeyProviderException(
                    Kind.DISABLED,
                    description + ": the key is soft-deleted: restore it in Vault");
        }
        if (body.contains("invalid ciphertext") || body.contains("message authentication failed")) {
            return wrongKeyError(description);
        }
        return new KeyProviderException(
                Kind.DENIED,
                description
                        + ": Vault refuses the request: the key must be of type aes256-gcm96, with "
                        + "derived=false");
    }

    private static KeyProviderException wrongKeyError(String description) {
        return new KeyProviderException(
                Kind.DAMAGED,
                description
                        + ": the record's data key is damaged, or was wrapped for another key, "
                        + "domain or topic");
    }

    private static KeyProviderException notVaultError(String description) {
        return new KeyProviderException(
                Kind.UNAVAILABLE,
                description + ": the response is not from Vault: check " + VAULT_ADDRESS);
    }

    private static String encodeBase64(byte[] data) {
        return Base64.getEncoder().encodeToString(data);
    }

    private static byte[] decodeBase64(String text, String action, String keyId)
            throws KeyProviderException {
        try {
            return Base64.getDecoder().decode(text);
        } catch (IllegalArgumentException e) {
            throw notVaultError(action + " with Vault key " + keyId);
        }
    }
}
