package strongbox;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.FileTime;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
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
 * Maps a validated token to a principal: a listed application, or a user with an address in a listed
 * domain. A claim's value is never the principal of an application, as it could be somebody else's name.
 *
 * <p>The list has these lines, which roles/kafka/applications.py and roles/tls/application_proof.py write:
 *
 * <pre>
 * LISTENER NAME VALUE            an application, and the value of the identifying claim
 * LISTENER &#64;DOMAIN CLAIM         users, and the claim with their address; DOMAIN is empty without users
 * LISTENER:proof CLAIM [VALUE]   what only applications' tokens have; without VALUE, what they lack
 * LISTENER:scope SCOPE           a scope that every token must have, in place of an audience
 * </pre>
 *
 * <p>Kafka 3 asks with every request, so a removed principal is cut off at once; Kafka 4 asks at each login.
 */
public final class TokenNames extends DefaultKafkaPrincipalBuilder implements Configurable {
    private static final Set<String> OF_LOGINS = Set.of("sid", "amr", "uid", "upn");
    private static final Pattern OTHER_CLAIM = Pattern.compile("\\{([^{}]+)}");

    private Path list;
    private FileTime changed;
    private OAuthBearerToken asked;
    private KafkaPrincipal known;

    public TokenNames() {
        super(null, null);
    }

    @Override
    public void configure(Map<String, ?> configs) {
        list = Path.of((String) configs.get("strongbox.applications"));
    }

    @Override
    public synchronized KafkaPrincipal build(AuthenticationContext context) {
        var server = ((SaslAuthenticationContext) context).server();
        var token = (OAuthBearerToken) server.getNegotiatedProperty("OAUTHBEARER.token");
        try {
            FileTime now = Files.getLastModifiedTime(list);
            if (token != asked || !now.equals(changed)) {
                asked = null;
                known = new KafkaPrincipal(KafkaPrincipal.USER_TYPE, name(context, token));
                changed = now;
                asked = token;
            }
            return known;
        } catch (IOException | JoseException error) {
            throw new SecurityException("refused: " + error);
        }
    }

    private String name(AuthenticationContext context, OAuthBearerToken token) throws IOException, JoseException {
        byte[] body = Base64.getUrlDecoder().decode(token.value().split("\\.")[1]);
        Map<String, Object> claims = JsonUtil.parseJson(new String(body, StandardCharsets.UTF_8));
        String listener = context.listenerName();
        for (String[] scope : ListedNames.listed(list, listener + ":scope")) {
            if (!List.of(text(claims, "scope").split(" ")).contains(scope[1])) {
                throw refused(context, token.principalName(), "the token lacks the scope " + scope[1] + " of ");
            }
            // Kafka 4 checks no audience on such a listener, and Kafka 3 refuses every one.
            if (claims.get("aud") != null) {
                throw refused(context, token.principalName(), "the token has an audience, unlike those of ");
            }
        }
        List<String[]> proof = ListedNames.listed(list, listener + ":proof");
        String application = null;
        String person = null;
        // Keycloak's service accounts can have sessions as users do.
        boolean isService = isServiceAccount(claims, "preferred_username");
        for (String[] words : ListedNames.listed(list, listener)) {
            if (!words[1].startsWith("@")) {
                application = words[2].equals(token.principalName()) ? words[1] : application;
                continue;
            }
            String address = text(claims, words[2]);
            // Matched before it is lowered: some letters that are not ASCII have an ASCII lower case.
            // A domain has a dot, so nobody is NAME@operators.
            if (words[1].length() > 1
                    && address.matches("(?i)[a-z0-9][a-z0-9._+'-]{0,63}\\Q" + words[1] + "\\E")) {
                return address.toLowerCase(Locale.ROOT);
            }
            // Okta has both addresses and client IDs in `sub`, so there the proof decides.
            boolean isOfProof = proof.stream().anyMatch(rule -> rule[1].equals(words[2]));
            Object named = claims.get(words[2]);
            if (isServiceAccount(claims, words[2])) {
                isService = true;
            } else if (named != null && !named.equals("") && !isOfProof) {
                person = String.valueOf(named).toLowerCase(Locale.ROOT);
            }
        }
        if (application == null || person != null) {
            String who = person == null ? token.principalName() : person;
            throw refused(context, who, "not among the applications and people of ");
        }
        if (!isService && looksLikeUser(claims, proof)) {
            throw refused(context, token.principalName(), "a user's token, for an application of ");
        }
        if (!proof.stream().allMatch(rule -> holds(rule, claims))) {
            throw refused(context, token.principalName(), "the token fails the application_proof of ");
        }
        return application;
    }

    private static SecurityException refused(AuthenticationContext context, String who, String why) {
        String shown = who.replaceAll("\\p{Cntrl}", "?");
        return Audit.refused(context, shown, "refused: " + why + context.listenerName() + ": " + shown);
    }

    /** The claim's value, or an empty text if it is absent or of another type. */
    private static String text(Map<String, Object> claims, String name) {
        return claims.get(name) instanceof String value ? value : "";
    }

    /** Whether the token fulfils one line of the proof. */
    private static boolean holds(String[] rule, Map<String, Object> claims) {
        if (rule.length == 2) {
            return claims.get(rule[1]) == null;
        }
        Matcher others = OTHER_CLAIM.matcher(rule[2]);
        if (others.results().anyMatch(other -> text(claims, other.group(1)).isEmpty())) {
            return false;
        }
        String wanted = others.replaceAll(other -> Matcher.quoteReplacement(text(claims, other.group(1))));
        return wanted.equals(claims.get(rule[1]));
    }

    /** Whether the claim has Keycloak's user name for the client's own account, which it may lower. */
    private static boolean isServiceAccount(Map<String, Object> claims, String claim) {
        String account = "service-account-" + text(claims, "azp");
        String found = text(claims, claim);
        return !text(claims, "azp").isEmpty()
                && (found.equals(account) || found.equals(account.toLowerCase(Locale.ROOT)));
    }

    /**
     * Whether the token has claims that usually come from a user's login, and no proof outweighs them.
     * A user's token need not have any, so deploys and verification report listeners without a proof.
     */
    private static boolean looksLikeUser(Map<String, Object> claims, List<String[]> proof) {
        // A proof that only names absent claims outweighs nothing: a misspelt name is absent too.
        if (proof.stream().anyMatch(rule -> rule.length == 3)) {
            return false;
        }
        // Entra has a text in `scp` for users alone, Okta a list for all, and AD FS a text for all.
        return (proof.isEmpty() && claims.get("scp") instanceof String)
                || !Collections.disjoint(claims.keySet(), OF_LOGINS)
                || (claims.containsKey("email") && claims.containsKey("auth_time"));
    }
}
