package strongbox;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.FileTime;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.security.auth.AuthenticationContext;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;
import org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder;

/**
 * Lets in whose certificate's subject is on the listener's list, by the name that it has there. Kafka
 * asks with every request, so who is taken off the list is cut off though connected.
 *
 * <p>A line of the list has the listener, the name and the subject, with a blank between them, or the
 * listener and an authority that signs for these subjects. The truststore may have other authorities
 * for a while, which sign the same subjects for somebody else.
 */
public final class ListedNames extends DefaultKafkaPrincipalBuilder implements Configurable {
    // By these names instead of numbers, after which a value would be in hexadecimal digits.
    private static final Map<String, String> ATTRIBUTES = Map.ofEntries(
        Map.entry("1.2.840.113549.1.9.1", "emailAddress"),
        Map.entry("1.2.840.113549.1.9.2", "unstructuredName"),
        Map.entry("1.3.6.1.4.1.311.60.2.1.1", "jurisdictionL"),
        Map.entry("1.3.6.1.4.1.311.60.2.1.2", "jurisdictionST"),
        Map.entry("1.3.6.1.4.1.311.60.2.1.3", "jurisdictionC"),
        Map.entry("2.5.4.4", "SN"),
        Map.entry("2.5.4.5", "serialNumber"),
        Map.entry("2.5.4.12", "title"),
        Map.entry("2.5.4.13", "description"),
        Map.entry("2.5.4.15", "businessCategory"),
        Map.entry("2.5.4.17", "postalCode"),
        Map.entry("2.5.4.18", "postOfficeBox"),
        Map.entry("2.5.4.20", "telephoneNumber"),
        Map.entry("2.5.4.41", "name"),
        Map.entry("2.5.4.42", "GN"),
        Map.entry("2.5.4.43", "initials"),
        Map.entry("2.5.4.44", "generationQualifier"),
        Map.entry("2.5.4.46", "dnQualifier"),
        Map.entry("2.5.4.65", "pseudonym"),
        Map.entry("2.5.4.72", "role"),
        Map.entry("2.5.4.97", "organizationIdentifier"));

    private final Map<String, String> names = new HashMap<>();
    // Whose signatures were checked since the list changed.
    private final Map<Certificate, String> known = new HashMap<>();
    private Path list;
    private FileTime changed;
    private KeyStore issuers;

    public ListedNames() {
        super(null, null);
    }

    @Override
    public void configure(Map<String, ?> configs) {
        list = Path.of((String) configs.get("strongbox.applications"));
    }

    @Override
    public synchronized KafkaPrincipal build(AuthenticationContext context) {
        try {
            FileTime now = Files.getLastModifiedTime(list);
            if (!now.equals(changed)) {
                changed = null;
                read(context.listenerName());
                changed = now;
            }
            var chain = ((SslAuthenticationContext) context).session().getPeerCertificates();
            String name = known.get(chain[0]);
            if (name == null) {
                name = check(context.listenerName(), Arrays.copyOf(chain, chain.length, X509Certificate[].class));
                known.put(chain[0], name);
            }
            return new KafkaPrincipal(KafkaPrincipal.USER_TYPE, name);
        } catch (GeneralSecurityException | IOException error) {
            throw Audit.refused(context, "", "refused: " + error);
        }
    }

    private String check(String listener, X509Certificate... chain) throws GeneralSecurityException {
        String subject = chain[0].getSubjectX500Principal().getName(X500Principal.RFC2253, ATTRIBUTES);
        String name = names.get(subject);
        if (name == null) {
            throw new CertificateException("not among the applications of " + listener + ": "
                + subject.replaceAll("\\p{Cntrl}", "?"));
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(issuers);
        ((X509TrustManager) trust.getTrustManagers()[0]).checkClientTrusted(chain, "UNKNOWN");
        return name;
    }

    /** What a list has for a listener, whose name is the first word of each line. */
    static List<String[]> listed(Path list, String listener) throws IOException {
        return Files.readAllLines(list).stream()
                .map(line -> line.split(" ", 3))
                .filter(words -> words[0].equals(listener))
                .toList();
    }

    private void read(String listener) throws GeneralSecurityException, IOException {
        names.clear();
        known.clear();
        issuers = KeyStore.getInstance(KeyStore.getDefaultType());
        issuers.load(null, null);
        for (String[] words : listed(list, listener)) {
            if (words.length == 3) {
                names.put(words[2], words[1]);
            } else {
                var encoded = new ByteArrayInputStream(Base64.getDecoder().decode(words[1]));
                issuers.setCertificateEntry(String.valueOf(issuers.size()),
                    CertificateFactory.getInstance("X.509").generateCertificate(encoded));
            }
        }
    }
}
