package strongbox;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.WeakHashMap;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.SslEngineFactory;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Kafka's default TLS engine factory, with the keystore and truststore reloaded from disk when they
 * change.
 *
 * <p>New connections, incoming and outgoing, use the current stores. New stores are validated
 * first; while they are unusable, the previous ones stay in use. An unusable keystore does not hold
 * back a truststore that works with the previous keystore.
 *
 * <p>A connection whose peer is no longer trusted ends at its next bytes. A file in the service's
 * folder under /run says which stores are in use, and why newer ones are not.
 *
 * <p>All connections get a {@link CheckedEngine}, which enforces expiry and revocation.
 */
public class RenewedTls implements SslEngineFactory {
    /**
     * For a listener whose peers trust the same CAs as it does: also rejects stores whose own
     * certificate those peers would reject.
     */
    public static final class OfPeers extends RenewedTls {
        @Override
        void validateStores(KeyStore keystore, KeyStore truststore, Password password)
                throws GeneralSecurityException {
            super.validateStores(keystore, truststore, password);
            checkOwnCertificate(keystore, truststore);
        }
    }

    private static final Logger LOG = LoggerFactory.getLogger(RenewedTls.class);
    private static final String EXTERNAL_SUFFIX = "-outside";
    private static final long POLL_INTERVAL_MS = 500;
    private static final long RETRY_INTERVAL_NS = 3_000_000_000L;
    private static final Set<RenewedTls> INSTANCES = Collections.synchronizedSet(newWeakSet());

    static {
        Thread watcher = new Thread(RenewedTls::watchFiles, "strongbox-stores");
        watcher.setDaemon(true);
        watcher.start();
    }

    private final Set<SSLEngine> engines = newWeakSet();
    // The engines that were created while a CA was trusted that has since been removed.
    private final Set<SSLEngine> enginesToRecheck = newWeakSet();
    private Map<String, ?> initialConfigs;
    private volatile Map<String, ?> configs;
    private DefaultSslEngineFactory delegate;
    private volatile Password keyPassword; // of the delegate's key; null if it has none
    private List<X509Certificate> trustedCas; // those of the delegate; null until they are needed
    private List<Object> lastAttempt = List.of();
    private String lastError = "";

    private static <T> Set<T> newWeakSet() {
        return Collections.newSetFromMap(new WeakHashMap<>());
    }

    @Override
    public void configure(Map<String, ?> configs) {
        RevokedCertificates.reloadIfChanged();
        initialConfigs = configs;
        this.configs = configs;
        keyPassword = readStorePassword(configs);
        delegate = createFactory(configs, keyPassword);
        if (HybridTls.offersHybrid(delegate.createClientSslEngine("localhost", 0, null))) {
            HybridTls.createMarkerFile("hybrid-offered");
        }
        INSTANCES.add(this);
    }

    private static DefaultSslEngineFactory createFactory(
            Map<String, ?> configs, Password password) {
        Map<String, Object> complete = new HashMap<>(configs);
        if (password != null) {
            for (String store : List.of("keystore", "key", "truststore")) {
                complete.put("ssl." + store + ".password", password);
            }
        }
        DefaultSslEngineFactory factory = new DefaultSslEngineFactory();
        factory.configure(complete);
        return factory;
    }

    /**
     * Returns the password of PKCS#12 stores, or null for other types. It is read from the file
     * beside the stores each time, as it changes when a lost password is replaced.
     */
    static Password readStorePassword(Map<String, ?> configs) {
        if (!"PKCS12".equals(configs.get("ssl.keystore.type"))) {
            return null;
        }
        String keystorePath = (String) configs.get("ssl.keystore.location");
        try {
            return new Password(
                    Files.readString(Path.of(keystorePath.replaceFirst("[^.]*$", "password"))));
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
    }

    private static void watchFiles() {
        Map<String, String> published = new HashMap<>();
        BackgroundTask task = BackgroundTask.named("stores");
        while (true) {
            try {
                Thread.sleep(POLL_INTERVAL_MS);
                Set<String> errors = new TreeSet<>();
                errors.add(RevokedCertificates.reloadIfChanged());
                RevokedCertificates revoked = RevokedCertificates.current();
                publish("stores", reloadAll(), published);
                publish("certificates-in-use", CertificatesInUse.render(revoked), published);
                publish("revocations", revoked.digest, published);
                errors.addAll(listStoreErrors());
                errors.remove("");
                if (errors.isEmpty()) {
                    task.recordSuccess();
                } else {
                    task.recordError(String.join("; ", errors));
                }
            } catch (Throwable failed) {
                // The state files are not updated, so a deploy waits for them and reports that.
                task.recordError(failed.toString());
            }
        }
    }

    /** Returns the error of each instance's last reload, which is empty after a success. */
    private static List<String> listStoreErrors() {
        return List.copyOf(INSTANCES).stream()
                .filter(instance -> !instance.isOfRemovedConnector())
                .map(instance -> instance.lastError)
                .toList();
    }

    /** A connector's stores may be deleted before its clients are closed. */
    private boolean isOfRemovedConnector() {
        String keystorePath = (String) configs.get("ssl.keystore.location");
        return keystorePath.contains("/connector-") && Files.notExists(Path.of(keystorePath));
    }

    /** Writes a state file in the service's folder under /run, if its text has changed. */
    private static void publish(String name, String text, Map<String, String> published)
            throws IOException {
        if (!text.equals(published.get(name))) {
            Path folder = Path.of(System.getenv("RUNTIME_DIRECTORY")); // set by systemd
            Path written = Files.writeString(folder.resolve(name + ".new"), text);
            Files.move(written, folder.resolve(name), StandardCopyOption.ATOMIC_MOVE);
            published.put(name, text);
        }
    }

    /** Returns the subjects of the certificates that this process presents. */
    static Set<String> listOwnSubjects() {
        Set<String> subjects = new TreeSet<>();
        for (RenewedTls instance : List.copyOf(INSTANCES)) {
            KeyStore keystore = instance.keystore();
            try {
                if (keystore != null
                        && keystore.getCertificate(keystore.aliases().nextElement())
                                instanceof X509Certificate own) {
                    subjects.add(ClientCertificate.formatSubject(own));
                }
            } catch (GeneralSecurityException notLoaded) {
                throw new IllegalStateException(notLoaded);
            }
        }
        return subjects;
    }

    /** Reloads the changed stores of all instances, and returns the text of the state file. */
    private static String reloadAll() throws GeneralSecurityException {
        Map<String, String> digests = new TreeMap<>();
        Set<String> errors = new TreeSet<>();
        for (RenewedTls instance : List.copyOf(INSTANCES)) {
            instance.reloadIfChanged(digests);
            instance.closeUntrusted();
            errors.add(instance.lastError);
        }
        errors.remove("");
        // Connectors' stores come and go with the connectors, so deploys do not wait for them.
        digests.keySet().removeIf(path -> path.contains("/connector-"));
        errors.removeIf(error -> error.contains("/connector-"));
        String diskDigest = sha256(String.join("", digests.values()).getBytes());
        String state =
                "renewed "
                        + (errors.isEmpty() ? diskDigest : "0".repeat(diskDigest.length()))
                        + "\n";
        for (String error : errors) {
            state += "refused " + diskDigest + " " + error + "\n";
        }
        return state;
    }

    /**
     * Switches to the stores on disk if they have changed and are valid; adds their digests to
     * {@code digests}.
     */
    private void reloadIfChanged(Map<String, String> digests) {
        Map<String, ?> configs = this.configs;
        String keystorePath = (String) configs.get("ssl.keystore.location");
        String truststorePath = (String) configs.get("ssl.truststore.location");
        List<Object> attempt = List.of(
                digests.computeIfAbsent(keystorePath, RenewedTls::digestLine),
                digests.computeIfAbsent(truststorePath, RenewedTls::digestLine),
                configs,
                // The cause of a failure may be temporary, so rejected stores are retried every few
                // seconds.
                lastError.isEmpty() ? 0 : System.nanoTime() / RETRY_INTERVAL_NS);
        if (attempt.equals(lastAttempt)) {
            return;
        }
        lastAttempt = attempt;
        try {
            Password password = readStorePassword(configs);
            DefaultSslEngineFactory next = createFactory(configs, password);
            validateStores(next.keystore(), next.truststore(), password);
            activate(next, password);
            lastError = "";
            LOG.info("New connections use {} and {}", keystorePath, truststorePath);
        } catch (GeneralSecurityException | RuntimeException unusable) {
            Throwable cause = unusable;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            String error =
                    (keystorePath + ", " + truststorePath + ": " + cause)
                            .replaceAll("\\p{Cntrl}", " ");
            if (!error.equals(lastError)) {
                LOG.error("Those before them stay in use: {}", error);
            }
            lastError = error;
            reloadTruststore(configs);
        }
    }

    /** Combines the truststore on disk with the key in use, so that a removed CA is distrusted. */
    private void reloadTruststore(Map<String, ?> configs) {
        try {
            Map<String, Object> combined = new HashMap<>(configs);
            combined.put("ssl.truststore.password", readStorePassword(configs));
            replaceKeystoreFile(combined);
            DefaultSslEngineFactory next = createFactory(combined, null);
            var nextCas = List.of(createTrustManager(next.truststore()).getAcceptedIssuers());
            if (!Set.copyOf(nextCas).equals(Set.copyOf(listTrustedCas()))) {
                validateStores(next.keystore(), next.truststore(), null);
                activate(next, null);
                LOG.warn(
                        "New connections use {} with the previous keystore",
                        configs.get("ssl.truststore.location"));
            }
        } catch (GeneralSecurityException | RuntimeException unusable) {
            // The state file already reports both stores as refused.
        }
    }

    /** Replaces the keystore's file in the settings by the key and chain that are in use. */
    private void replaceKeystoreFile(Map<String, Object> configs) throws GeneralSecurityException {
        KeyStore keystore = keystore();
        String alias = keystore.aliases().nextElement();
        String key = encodePem("PRIVATE KEY", readKey(keystore, keyPassword).getEncoded());
        StringBuilder chain = new StringBuilder();
        for (Certificate certificate : keystore.getCertificateChain(alias)) {
            chain.append(encodePem("CERTIFICATE", certificate.getEncoded()));
        }
        configs.remove("ssl.keystore.location");
        configs.remove("ssl.keystore.password");
        configs.remove("ssl.key.password");
        configs.put("ssl.keystore.type", "PEM");
        configs.put("ssl.keystore.key", new Password(key));
        configs.put("ssl.keystore.certificate.chain", new Password(chain.toString()));
    }

    private static String encodePem(String label, byte[] der) {
        String body = Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(der);
        return "-----BEGIN " + label + "-----\n" + body + "\n-----END " + label + "-----\n";
    }

    private static PrivateKey readKey(KeyStore keystore, Password password)
            throws GeneralSecurityException {
        char[] characters = password == null ? null : password.value().toCharArray();
        return (PrivateKey) keystore.getKey(keystore.aliases().nextElement(), characters);
    }

    /**
     * Rejects a private key that does not match its certificate, which Java would notice only in a
     * handshake.
     */
    void validateStores(KeyStore keystore, KeyStore truststore, Password password)
            throws GeneralSecurityException {
        String alias = keystore.aliases().nextElement();
        PrivateKey key = readKey(keystore, password);
        Signature signature =
                Signature.getInstance("SHA256with" + key.getAlgorithm().replace("EC", "ECDSA"));
        signature.initSign(key);
        byte[] signed = signature.sign();
        signature.initVerify(keystore.getCertificate(alias));
        if (!signature.verify(signed)) {
            throw new CertificateException("the key is not the certificate's");
        }
    }

    /** Rejects a certificate that peers with the same truststore would reject. */
    static void checkOwnCertificate(KeyStore keystore, KeyStore truststore)
            throws GeneralSecurityException {
        verifyChain(
                createTrustManager(truststore),
                keystore.getCertificateChain(keystore.aliases().nextElement()));
    }

    /**
     * Uses the factory for new connections. If it trusts fewer CAs, open ones are checked again.
     *
     * @param password that of the factory's key; null if the key was read from PEM
     */
    synchronized void activate(DefaultSslEngineFactory next, Password password)
            throws GeneralSecurityException {
        List<X509Certificate> before =
                List.of(createTrustManager(delegate.truststore()).getAcceptedIssuers());
        if (!List.of(createTrustManager(next.truststore()).getAcceptedIssuers())
                .containsAll(before)) {
            enginesToRecheck.addAll(engines);
        }
        delegate = next;
        keyPassword = password;
        trustedCas = null;
    }

    private static X509TrustManager createTrustManager(KeyStore truststore)
            throws GeneralSecurityException {
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(truststore);
        return (X509TrustManager) factory.getTrustManagers()[0];
    }

    /**
     * Verifies a peer's chain as a client's. That suits outgoing connections too: brokers and
     * controllers accept as a client every server that they connect to.
     */
    static void verifyChain(X509TrustManager trustManager, Certificate... peer)
            throws GeneralSecurityException {
        trustManager.checkClientTrusted(
                Arrays.copyOf(peer, peer.length, X509Certificate[].class), "UNKNOWN");
    }

    /**
     * Closes the connections whose peers are no longer trusted. There may be many, so this runs
     * without the lock that new connections need.
     */
    private void closeUntrusted() throws GeneralSecurityException {
        if (enginesToRecheck.isEmpty()) {
            return;
        }
        X509TrustManager trustManager = createTrustManager(delegate.truststore());
        int closedCount = 0;
        for (SSLEngine engine : List.copyOf(enginesToRecheck)) {
            // The peer is unknown until the handshake is complete.
            if (engine.getSession().getProtocol().equals("NONE")
                    || engine.getHandshakeStatus() != HandshakeStatus.NOT_HANDSHAKING) {
                continue;
            }
            enginesToRecheck.remove(engine);
            try {
                try {
                    verifyChain(trustManager, engine.getSession().getPeerCertificates());
                } catch (GeneralSecurityException untrusted) {
                    closedCount++;
                    engine.closeOutbound();
                    engine.closeInbound();
                }
            } catch (SSLException ignored) {
                // The peer has no certificate, or has not sent close_notify.
            }
        }
        if (closedCount > 0) {
            LOG.info("Ended {} connections whose peers are no longer trusted", closedCount);
        }
    }

    /** Returns a file's line as sha256sum prints it, or an empty string if it cannot be read. */
    private static String digestLine(String path) {
        try {
            return sha256(Files.readAllBytes(Path.of(path))) + "  " + path + "\n";
        } catch (IOException | GeneralSecurityException unreadable) {
            return "";
        }
    }

    static String sha256(byte[] content) throws GeneralSecurityException {
        return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(content));
    }

    @Override
    public synchronized SSLEngine createClientSslEngine(
            String host, int port, String identification) {
        return CheckedEngine.ofOutgoing(
                track(delegate.createClientSslEngine(host, port, identification)));
    }

    @Override
    public synchronized SSLEngine createServerSslEngine(String host, int port) {
        // A listener's keystore is named after it: see ClientListener.keystore_name.
        String name = keystoreName();
        String listener = name.replace(EXTERNAL_SUFFIX, "").toUpperCase(Locale.ROOT);
        boolean joinsRecords =
                configs.get("strongbox.tls.join.listeners") instanceof String names
                        && List.of(names.split(",")).contains(listener);
        return new CheckedEngine(
                track(delegate.createServerSslEngine(host, port)),
                listener,
                name.endsWith(EXTERNAL_SUFFIX),
                listTrustedCas(),
                joinsRecords);
    }

    private synchronized List<X509Certificate> listTrustedCas() {
        if (trustedCas == null) {
            try {
                trustedCas =
                        List.of(createTrustManager(delegate.truststore()).getAcceptedIssuers());
            } catch (GeneralSecurityException notLoaded) {
                throw new IllegalStateException(notLoaded);
            }
        }
        return trustedCas;
    }

    /** Returns the name of the initial keystore, which a dynamic setting cannot change. */
    String keystoreName() {
        return keystoreName(initialConfigs);
    }

    private static String keystoreName(Map<String, ?> configs) {
        Path file = Path.of((String) configs.get("ssl.keystore.location"));
        return file.getFileName().toString().split("\\.")[0];
    }

    private SSLEngine track(SSLEngine engine) {
        engines.add(engine);
        return engine;
    }

    /**
     * Returns false, and adopts settings that are altered at run time: a new factory would not know
     * the open connections.
     *
     * <p>Kafka also calls this when it only validates settings, even for principals that may not
     * alter any, so they are adopted only within {@code reconfigure}.
     */
    @Override
    public boolean shouldBeRebuilt(Map<String, Object> next) {
        if (!next.equals(configs)) {
            try {
                validateAlteredStores(next);
            } catch (GeneralSecurityException | RuntimeException unusable) {
                throw new ConfigException(
                        "The TLS stores were refused; change certificates with "
                                + "strongbox run rotate-certs instead: "
                                + unusable);
            }
            if (StackWalker.getInstance().walk(calls ->
                    calls.anyMatch(call -> call.getMethodName().equals("reconfigure")))) {
                configs = next;
            }
        }
        return false;
    }

    /**
     * Makes the checks that Kafka omits for a factory that is not rebuilt. Rotations replace the
     * files and alter no setting, so they may change names and CAs.
     */
    private void validateAlteredStores(Map<String, ?> next) throws GeneralSecurityException {
        Password password = readStorePassword(next);
        DefaultSslEngineFactory altered = createFactory(next, password);
        validateStores(altered.keystore(), altered.truststore(), password);
        // Peers keep the current stores, so those must work with the new ones.
        if (namesOtherStore(next, "ssl.keystore.location")) {
            // Kafka may start with that setting, and the name then selects the listener's CRLs.
            if (keystoreName().endsWith(EXTERNAL_SUFFIX)
                    && !keystoreName(next).equals(keystoreName())) {
                throw new CertificateException("the keystore's file has another name");
            }
            checkSubjectAndSans(keystore(), altered.keystore());
            validateStores(altered.keystore(), truststore(), password);
        }
        if (namesOtherStore(next, "ssl.truststore.location")) {
            validateStores(keystore(), altered.truststore(), keyPassword);
        }
    }

    /** The initial store does not count: a setting must stay removable after a rotation. */
    private boolean namesOtherStore(Map<String, ?> next, String setting) {
        return !Objects.equals(next.get(setting), configs.get(setting))
                && !Objects.equals(next.get(setting), initialConfigs.get(setting));
    }

    /** The messages have no names, as Kafka may return them before it authorizes the request. */
    private static void checkSubjectAndSans(KeyStore current, KeyStore next)
            throws GeneralSecurityException {
        var before = (X509Certificate) current.getCertificate(current.aliases().nextElement());
        var after = (X509Certificate) next.getCertificate(next.aliases().nextElement());
        if (!after.getSubjectX500Principal().equals(before.getSubjectX500Principal())) {
            throw new CertificateException("the new certificate has another subject");
        }
        if (!listSans(after).containsAll(listSans(before))) {
            throw new CertificateException("the new certificate lacks a SAN of the current one");
        }
    }

    private static Collection<List<?>> listSans(X509Certificate certificate)
            throws CertificateException {
        return Objects.requireNonNullElse(certificate.getSubjectAlternativeNames(), List.of());
    }

    @Override
    public Set<String> reconfigurableConfigs() {
        return delegate.reconfigurableConfigs();
    }

    @Override
    public synchronized KeyStore keystore() {
        return delegate.keystore();
    }

    @Override
    public synchronized KeyStore truststore() {
        return delegate.truststore();
    }

    @Override
    public void close() {
        INSTANCES.remove(this);
    }
}
