package strongbox.messages.aws;

import java.net.URI;
import java.time.Duration;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.exception.SdkException;
import software.amazon.awssdk.http.urlconnection.UrlConnectionHttpClient;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.KmsClientBuilder;
import software.amazon.awssdk.services.kms.endpoints.KmsEndpointProvider;
import software.amazon.awssdk.services.kms.model.DecryptResponse;
import software.amazon.awssdk.services.kms.model.GenerateDataKeyResponse;
import software.amazon.awssdk.services.kms.model.KmsException;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.KeyProviderException;
import strongbox.messages.custody.KeyProviderException.Kind;
import strongbox.messages.custody.WrappedKey;

/**
 * The key provider {@code aws-kms}: KMS generates and unwraps data keys for one domain and topic.
 *
 * <p>Both are in the encryption context, so key policies can name them, and CloudTrail logs them.
 */
final class AwsKms implements KeyProvider {
    // In bytes. KMS reports a longer wrapped key like a malformed request.
    private static final int LONGEST_BLOB = 6144;
    private static final Set<String> UNAVAILABLE =
            Set.of(
                    "DependencyTimeoutException",
                    "KMSInternalException",
                    "KeyUnavailableException",
                    "LimitExceededException",
                    "MalformedHttpRequestException",
                    "RequestAbortedException",
                    "RequestTimeout",
                    "RequestTimeoutException");
    private static final Set<String> CREDENTIALS =
            Set.of(
                    "ExpiredToken",
                    "ExpiredTokenException",
                    "IncompleteSignature",
                    "InvalidClientTokenId",
                    "InvalidSignatureException",
                    "MissingAuthenticationToken",
                    "MissingAuthenticationTokenException",
                    "OptInRequired",
                    "SignatureDoesNotMatch",
                    "UnrecognizedClientException");

    private final URI endpoint; // or null
    private final Map<String, KmsClient> clients = new ConcurrentHashMap<>(); // by region

    AwsKms(URI endpoint) {
        this.endpoint = endpoint;
    }

    @Override
    public DataKey newKey(String keyId, String domain, String topic) throws KeyProviderException {
        GenerateDataKeyResponse answer =
                callKms(
                        "kms:GenerateDataKey",
                        keyId,
                        kms ->
                                kms.generateDataKey(
                                        request ->
                                                request.keyId(keyId)
                                                        .numberOfBytes(DataKey.LENGTH)
                                                        .encryptionContext(
                                                                context(domain, topic))));
        byte[] open = plaintext(answer.plaintext(), "kms:GenerateDataKey", keyId);
        check(answer.keyId(), keyId);
        if (open.length != DataKey.LENGTH) {
            throw invalidResponse("kms:GenerateDataKey with " + keyId);
        }
        String version = answer.keyMaterialId() == null ? "" : answer.keyMaterialId();
        return new DataKey(open, version, answer.ciphertextBlob().asByteArray());
    }

    @Override
    public byte[] unwrap(WrappedKey key) throws KeyProviderException {
        if (key.wrapped.length > LONGEST_BLOB) {
            throw wrongKeyError("kms:Decrypt with " + key.keyId);
        }
        DecryptResponse answer =
                callKms(
                        "kms:Decrypt",
                        key.keyId,
                        kms ->
                                kms.decrypt(
                                        request ->
                                                request.keyId(key.keyId)
                                                        .ciphertextBlob(
                                                                SdkBytes.fromByteArray(key.wrapped))
                                                        .encryptionContext(
                                                                context(key.domain, key.topic))));
        byte[] open = plaintext(answer.plaintext(), "kms:Decrypt", key.keyId);
        check(answer.keyId(), key.keyId);
        return open;
    }

    private static byte[] plaintext(SdkBytes answer, String action, String arn)
            throws KeyProviderException {
        if (answer == null) {
            throw invalidResponse(action + " with " + arn);
        }
        return answer.asByteArray();
    }

    private static KeyProviderException wrongKeyError(String what) {
        return new KeyProviderException(
                Kind.DAMAGED,
                what
                        + ": the record's data key is damaged, or was wrapped for another key, "
                        + "domain or topic");
    }

    private static KeyProviderException invalidResponse(String what) {
        return new KeyProviderException(
                Kind.UNAVAILABLE,
                what + ": the response is not from AWS KMS: check strongbox.aws.endpoint");
    }

    private static Map<String, String> context(String domain, String topic) {
        return Map.of("strongbox:domain", domain, "strongbox:topic", topic);
    }

    private static void check(String returnedKey, String requestedKey) throws KeyProviderException {
        if (!requestedKey.equals(returnedKey)) {
            throw new KeyProviderException(
                    Kind.DENIED,
                    String.format(
                            "the response for KMS key %s names another key: check "
                                    + "strongbox.aws.endpoint",
                            requestedKey));
        }
    }

    private <T> T callKms(String action, String arn, Function<KmsClient, T> operation)
            throws KeyProviderException {
        String what = action + " with " + arn;
        try {
            return operation.apply(clients.computeIfAbsent(arn.split(":")[3], this::client));
        } catch (KmsException e) {
            throw refusal(e, what, arn);
        } catch (SdkException e) { // also when STS returns no credentials
            throw new KeyProviderException(
                    Kind.UNAVAILABLE,
                    String.format(
                            "%s: no answer (%s): check the network, AWS credentials and "
                                    + "strongbox.aws.endpoint",
                            what, e.getClass().getSimpleName()));
        }
    }

    private KmsClient client(String region) {
        KmsClientBuilder builder =
                KmsClient.builder()
                        .region(Region.of(region))
                        .httpClientBuilder(
                                UrlConnectionHttpClient.builder()
                                        .connectionTimeout(Duration.ofSeconds(5))
                                        .socketTimeout(Duration.ofSeconds(10)))
                        .overrideConfiguration(all -> all.apiCallTimeout(Duration.ofSeconds(30)));
        if (endpoint != null) {
            return builder.endpointOverride(endpoint).build();
        }
        // Ignore AWS_ENDPOINT_URL: only the settings choose the endpoint.
        KmsEndpointProvider regional = KmsEndpointProvider.defaultProvider();
        return builder.endpointProvider(
                        parameters ->
                                regional.resolveEndpoint(
                                        parameters.toBuilder().endpoint(null).build()))
                .build();
    }

    private static KeyProviderException refusal(KmsException e, String what, String arn) {
        String code = e.awsErrorDetails() == null ? null : e.awsErrorDetails().errorCode();
        String text = String.valueOf(e.getMessage()).toLowerCase(Locale.ROOT);
        if (e.isThrottlingException() || e.statusCode() >= 500 || UNAVAILABLE.contains("" + code)) {
            return new KeyProviderException(
                    Kind.UNAVAILABLE, what + ": KMS is temporarily unavailable (" + code + ")");
        }
        if (code == null || code.isEmpty()) {
            return invalidResponse(what);
        }
        if (e.isClockSkewException()) {
            return new KeyProviderException(
                    Kind.UNAVAILABLE,
                    what + ": this machine's clock is wrong (" + code + "): synchronize it");
        }
        if (CREDENTIALS.contains(code)) {
            return new KeyProviderException(
                    Kind.UNAVAILABLE,
                    what + ": AWS does not accept the credentials (" + code + "): renew them");
        }
        switch (code) {
            case "NotFoundException":
                return new KeyProviderException(
                        Kind.DENIED,
                        what
                                + ": there is no such key: correct strongbox.keys.TOPIC or "
                                + "strongbox.aws.endpoint");
            case "DisabledException":
            case "KMSInvalidStateException":
                return unusable(code, text, what, arn);
            case "InvalidCiphertextException":
            case "IncorrectKeyException":
                return wrongKeyError(what);
            default:
                return new KeyProviderException(
                        Kind.DENIED,
                        what
                                + ": KMS refuses the request ("
                                + code
                                + "): check the key's policy and usage");
        }
    }

    /** For a key in a custom key store, KMS reports any failure as an invalid key state. */
    private static KeyProviderException unusable(
            String code, String text, String what, String arn) {
        // The AWS CLI's default region may differ.
        String keyOptions = String.format("--region %s --key-id %s", arn.split(":")[3], arn);
        if (text.contains("deletion")) {
            return new KeyProviderException(
                    Kind.DISABLED,
                    what
                            + ": the key is pending deletion: aws kms cancel-key-deletion "
                            + keyOptions);
        }
        if (code.equals("DisabledException")) {
            return new KeyProviderException(
                    Kind.DISABLED,
                    what + ": the key is disabled: aws kms enable-key " + keyOptions);
        }
        if (text.contains("not enabled") || text.contains("disabled")) {
            return new KeyProviderException(
                    Kind.DISABLED,
                    what + ": the key is disabled in its key store: enable it there");
        }
        return new KeyProviderException(
                Kind.UNAVAILABLE,
                what + ": KMS cannot use the key now: check its state and its custom key store");
    }
}
