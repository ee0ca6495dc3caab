package strongbox;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.FileTime;
import java.util.Base64;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SaslAuthenticationContext;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.jose4j.json.JsonUtil;
import org.jose4j.lang.JoseException;

/**
 * Principal builder that maps a validated token to a listed application, or to a user with an
 * address in a listed domain.
 *
 * <p>A claim's value is never the principal of an application, as it could be another principal's
 * name.
 *
 * <p>The list has these lines, which principal_mapping.py and application_token_rules.py
 * write:
 *
 * <pre>
 * LISTENER NAME VALUE            an application, and the value of the identifying claim
 * LISTENER &#64;DOMAIN CLAIM         users, and the claim with their address;
 *                                DOMAIN is empty without users
 * LISTENER:proof CLAIM [VALUE]   what only applications' tokens have;
 *                                without VALUE, what they lack
 * LISTENER:scope SCOPE           a scope that every token must have, in place of an audience
 * </pre>
 *
 * <p>Kafka 3 calls it for every request, so a removed principal is cut off at once; Kafka 4 calls
 * it at each login.
 */
public final class TokenNames extends DefaultKafkaPrincipalBuilder implements Configurable {
    private static final Pattern CLAIM_REFERENCE = Pattern.compile("\\{([^{}]+)}");

    private Path listFile;
    private FileTime loadedModified;
    private OAuthBearerToken cachedToken;
    private KafkaPrincipal cachedPrincipal;

    public TokenNames() {
        super(null, null);
    }

    @Override
    public void configure(Map<String, ?> configs) {
        listFile = Path.of((String) configs.get("strongbox.applications"));
        ListedNames.watchList(listFile);
    }

    @Override
    public synchronized KafkaPrincipal build(AuthenticationContext context) {
        var server = ((SaslAuthenticationContext) context).server();
        var token = (OAuthBearerToken) server.getNegotiatedProperty("OAUTHBEARER.token");
        try {
            FileTime modified = Files.getLastModifiedTime(listFile);
            if (token != cachedToken || !modified.equals(loadedModified)) {
                cachedToken = null;
                cachedPrincipal =
                        new KafkaPrincipal(
                                KafkaPrincipal.USER_TYPE, resolvePrincipal(context, token));
                loadedModified = modified;
                cachedToken = token;
            }
            return cachedPrincipal;
        } catch (IOException | JoseException error) {
            throw new SecurityException("refused: " + error);
        }
    }

    private String resolvePrincipal(AuthenticationContext context, OAuthBearerToken token)
            throws IOException, JoseException {
        byte[] body = Base64.getUrlDecoder().decode(token.value().split("\\.")[1]);
        Map<String, Object> claims = JsonUtil.parseJson(new String(body, StandardCharsets.UTF_8));
        String listener = context.listenerName();
        for (String[] scope : ListedNames.readEntries(listFile, listener + ":scope")) {
            if (!List.of(stringClaim(claims, "scope").split(" ")).contains(scope[1])) {
                throw refuse(
                        context,
                        token.principalName(),
                        "the token lacks the scope " + scope[1] + " of ");
            }
            // Kafka 4 checks no audience on such a listener, and Kafka 3 refuses every one.
            if (claims.get("aud") != null) {
                throw refuse(
                        context,
                        token.principalName(),
                        "the token has an audience, unlike those of ");
            }
        }
        List<String[]> proof = ListedNames.readEntries(listFile, listener + ":proof");
        String application = null;
        String person = null;
        for (String[] fields : ListedNames.readEntries(listFile, listener)) {
            if (!fields[1].startsWith("@")) {
                application = fields[2].equals(token.principalName()) ? fields[1] : application;
                continue;
            }
            String address = stringClaim(claims, fields[2]);
            // Match before converting to lower case: some non-ASCII letters have an ASCII lower
            // case. A domain has a dot, so no user can be NAME@operators.
            if (fields[1].length() > 1
                    && address.matches("(?i)[a-z0-9][a-z0-9._+'-]{0,63}\\Q" + fields[1] + "\\E")) {
                if (isUnverified(address, claims)) {
                    throw refuse(context, address, "email_verified is not true for this user of ");
                }
                return address.toLowerCase(Locale.ROOT);
            }
            // Okta has both addresses and client IDs in `sub`, so there the proof decides.
            boolean isProofClaim = proof.stream().anyMatch(rule -> rule[1].equals(fields[2]));
            Object claimValue = claims.get(fields[2]);
            boolean hasValue = claimValue != null && !claimValue.equals("");
            if (hasValue && !isProofClaim && !isServiceAccount(claims, fields[2])) {
                person = String.valueOf(claimValue).toLowerCase(Locale.ROOT);
            }
        }
        if (application == null || person != null) {
            String name = person == null ? token.principalName() : person;
            throw refuse(context, name, "not among the applications and people of ");
        }
        if (!proof.stream().allMatch(rule -> satisfiesRule(rule, claims))) {
            throw refuse(
                    context, token.principalName(), "the token fails the application_proof of ");
        }
        return application;
    }

    private static SecurityException refuse(
            AuthenticationContext context, String name, String reason) {
        String printable = name.replaceAll("\\p{Cntrl}", "?");
        return Audit.refuseLogin(
                context,
                printable,
                "refused: " + reason + context.listenerName() + ": " + printable);
    }

    /** Returns the claim's value, or an empty string if it is absent or not a string. */
    private static String stringClaim(Map<String, Object> claims, String name) {
        return claims.get(name) instanceof String value ? value : "";
    }

    /**
     * Whether the provider says that it has not verified the address. Many providers omit the
     * claim, and some send it as a string. If {@code email} has another address, it is about that.
     */
    private static boolean isUnverified(String address, Map<String, Object> claims) {
        Object verified = claims.get("email_verified");
        String email = stringClaim(claims, "email");
        return verified != null
                && !verified.toString().equalsIgnoreCase("true")
                && (email.isEmpty() || email.equalsIgnoreCase(address));
    }

    /** Whether the token satisfies one rule of the application_proof. */
    private static boolean satisfiesRule(String[] rule, Map<String, Object> claims) {
        if (rule.length == 2) {
            return claims.get(rule[1]) == null;
        }
        Matcher references = CLAIM_REFERENCE.matcher(rule[2]);
        if (references
                .results()
                .anyMatch(reference -> stringClaim(claims, reference.group(1)).isEmpty())) {
            return false;
        }
        String expected =
                references.replaceAll(
                        reference ->
                                Matcher.quoteReplacement(stringClaim(claims, reference.group(1))));
        return expected.equals(claims.get(rule[1]));
    }

    /**
     * Whether the claim has the user name of the client's Keycloak service account, which Keycloak
     * may convert to lower case.
     */
    private static boolean isServiceAccount(Map<String, Object> claims, String claim) {
        String account = "service-account-" + stringClaim(claims, "azp");
        String value = stringClaim(claims, claim);
        return !stringClaim(claims, "azp").isEmpty()
                && (value.equals(account) || value.equals(account.toLowerCase(Locale.ROOT)));
    }
}
