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
import java.util.Collections;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.WeakHashMap;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.auth.SslEngineFactory;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Kafka's own TLS with the key and trust stores that lie on disk now, for each new connection, in and
 * out. New ones are tried first; while they cannot be used, those before them stay in use.
 *
 * <p>A connection whose peer is no longer trusted ends at its next bytes. The service's folder under
 * /run has a file that says which stores are in use, and why newer ones are not.
 */
public class RenewedTls implements SslEngineFactory {
    /** For a listener whose peers trust the same authorities as it does. */
    public static final class OfPeers extends RenewedTls {
        @Override
        void check(KeyStore keys, KeyStore trusted, Password password) throws GeneralSecurityException {
            super.check(keys, trusted, password);
            checkOwnCertificate(keys, trusted);
        }
    }

    private static final Logger LOG = LoggerFactory.getLogger(RenewedTls.class);
    private static final long LOOKS_MS = 500;
    private static final long AGAIN_NS = 3_000_000_000L;
    private static final Set<RenewedTls> ALL = Collections.synchronizedSet(weak());

    static {
        Thread looks = new Thread(RenewedTls::lookForEver, "strongbox-stores");
        looks.setDaemon(true);
        looks.start();
    }

    private final Set<SSLEngine> engines = weak();
    // Those made when an authority was trusted that is not any more.
    private final Set<SSLEngine> doubtful = weak();
    private volatile Map<String, ?> configs;
    private DefaultSslEngineFactory now;
    private List<Object> tried = List.of();
    private String refused = "";

    private static <T> Set<T> weak() {
        return Collections.newSetFromMap(new WeakHashMap<>());
    }

    @Override
    public void configure(Map<String, ?> configs) {
        this.configs = configs;
        now = made(configs, password(configs));
        if (HybridTls.offersHybrid(now.createClientSslEngine("localhost", 0, null))) {
            HybridTls.record("hybrid-offered");
        }
        ALL.add(this);
    }

    Map<String, ?> configs() {
        return configs;
    }

    private static DefaultSslEngineFactory made(Map<String, ?> configs, Password password) {
        Map<String, Object> complete = new HashMap<>(configs);
        if (password != null) {
            for (String of : List.of("keystore", "key", "truststore")) {
                complete.put("ssl." + of + ".password", password);
            }
        }
        DefaultSslEngineFactory made = new DefaultSslEngineFactory();
        made.configure(complete);
        return made;
    }

    /** That of PKCS#12 lies beside the stores, and is another one once a lost one was replaced. */
    static Password password(Map<String, ?> configs) {
        if (!"PKCS12".equals(configs.get("ssl.keystore.type"))) {
            return null;
        }
        String keys = (String) configs.get("ssl.keystore.location");
        try {
            return new Password(Files.readString(Path.of(keys.replaceFirst("[^.]*$", "password"))));
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
    }

    private static void lookForEver() {
        String said = "";
        while (true) {
            try {
                Thread.sleep(LOOKS_MS);
                String state = look();
                if (state.equals(said)) {
                    continue;
                }
                Path folder = Path.of(System.getenv("RUNTIME_DIRECTORY")); // of systemd
                Path written = Files.writeString(folder.resolve("stores.new"), state);
                Files.move(written, folder.resolve("stores"), StandardCopyOption.ATOMIC_MOVE);
                said = state;
            } catch (Throwable again) {
                // Nobody is told that newer stores are in use, so a run waits, and says so.
            }
        }
    }

    /** Has all use what is on disk, and says whether they do. */
    private static String look() throws GeneralSecurityException {
        Map<String, String> disk = new TreeMap<>();
        Set<String> refusals = new TreeSet<>();
        for (RenewedTls one : List.copyOf(ALL)) {
            one.renew(disk);
            one.endStrangers();
            refusals.add(one.refused);
        }
        refusals.remove("");
        // Connectors come and go with theirs, so nobody waits for them.
        disk.keySet().removeIf(path -> path.contains("/connector-"));
        refusals.removeIf(said -> said.contains("/connector-"));
        String there = sha256(String.join("", disk.values()).getBytes());
        String state = "renewed " + (refusals.isEmpty() ? there : "0".repeat(there.length())) + "\n";
        for (String why : refusals) {
            state += "refused " + there + " " + why + "\n";
        }
        return state;
    }

    private void renew(Map<String, String> disk) {
        Map<String, ?> configs = this.configs;
        String keys = (String) configs.get("ssl.keystore.location");
        String trusted = (String) configs.get("ssl.truststore.location");
        List<Object> there = List.of(
                disk.computeIfAbsent(keys, RenewedTls::digest),
                disk.computeIfAbsent(trusted, RenewedTls::digest),
                configs,
                // What stands in the way may pass, so the same are tried again every few seconds.
                refused.isEmpty() ? 0 : System.nanoTime() / AGAIN_NS);
        if (there.equals(tried)) {
            return;
        }
        tried = there;
        try {
            Password password = password(configs);
            DefaultSslEngineFactory next = made(configs, password);
            check(next.keystore(), next.truststore(), password);
            use(next);
            refused = "";
            LOG.info("New connections use {} and {}", keys, trusted);
        } catch (GeneralSecurityException | RuntimeException unusable) {
            Throwable cause = unusable;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            String why = (keys + ", " + trusted + ": " + cause).replaceAll("\\p{Cntrl}", " ");
            if (!why.equals(refused)) {
                LOG.error("Those before them stay in use: {}", why);
            }
            refused = why;
        }
    }

    /** Refuses a key that is not the certificate's, which Java would find out at a handshake. */
    void check(KeyStore keys, KeyStore trusted, Password password) throws GeneralSecurityException {
        String alias = keys.aliases().nextElement();
        PrivateKey key = (PrivateKey) keys.getKey(alias, password == null ? null : password.value().toCharArray());
        Signature signature = Signature.getInstance("SHA256with" + key.getAlgorithm().replace("EC", "ECDSA"));
        signature.initSign(key);
        byte[] signed = signature.sign();
        signature.initVerify(keys.getCertificate(alias));
        if (!signature.verify(signed)) {
            throw new CertificateException("the key is not the certificate's");
        }
    }

    /** Refuses a certificate that peers with the same truststore would refuse. */
    static void checkOwnCertificate(KeyStore keys, KeyStore trusted) throws GeneralSecurityException {
        accept(trusting(trusted), keys.getCertificateChain(keys.aliases().nextElement()));
    }

    synchronized void use(DefaultSslEngineFactory next) throws GeneralSecurityException {
        List<X509Certificate> before = List.of(trusting(now.truststore()).getAcceptedIssuers());
        if (!List.of(trusting(next.truststore()).getAcceptedIssuers()).containsAll(before)) {
            doubtful.addAll(engines);
        }
        now = next;
    }

    private static X509TrustManager trusting(KeyStore authorities) throws GeneralSecurityException {
        var made = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        made.init(authorities);
        return (X509TrustManager) made.getTrustManagers()[0];
    }

    /** Whom brokers and controllers connect to, they accept as a client too. */
    static void accept(X509TrustManager trusted, Certificate... peer) throws GeneralSecurityException {
        trusted.checkClientTrusted(Arrays.copyOf(peer, peer.length, X509Certificate[].class), "UNKNOWN");
    }

    /** There may be many, so this is done without the lock that new connections need. */
    private void endStrangers() throws GeneralSecurityException {
        if (doubtful.isEmpty()) {
            return;
        }
        X509TrustManager trusted = trusting(now.truststore());
        int ended = 0;
        for (SSLEngine engine : List.copyOf(doubtful)) {
            // Until its handshake is over nobody knows who the peer is.
            if (engine.getSession().getProtocol().equals("NONE")
                    || engine.getHandshakeStatus() != HandshakeStatus.NOT_HANDSHAKING) {
                continue;
            }
            doubtful.remove(engine);
            try {
                try {
                    accept(trusted, engine.getSession().getPeerCertificates());
                } catch (GeneralSecurityException stranger) {
                    ended++;
                    engine.closeOutbound();
                    engine.closeInbound();
                }
            } catch (SSLException none) {
                // It came without a certificate, or has not said that it ends.
            }
        }
        if (ended > 0) {
            LOG.info("Ended {} connections whose peers are no longer trusted", ended);
        }
    }

    /** Of a file, as sha256sum prints it; empty when it cannot be read. */
    private static String digest(String path) {
        try {
            return sha256(Files.readAllBytes(Path.of(path))) + "  " + path + "\n";
        } catch (IOException | GeneralSecurityException gone) {
            return "";
        }
    }

    private static String sha256(byte[] content) throws GeneralSecurityException {
        return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(content));
    }

    @Override
    public synchronized SSLEngine createClientSslEngine(String host, int port, String identification) {
        return known(now.createClientSslEngine(host, port, identification));
    }

    @Override
    public synchronized SSLEngine createServerSslEngine(String host, int port) {
        return known(now.createServerSslEngine(host, port));
    }

    private SSLEngine known(SSLEngine engine) {
        engines.add(engine);
        return engine;
    }

    /**
     * Settings that are altered at run time are used from here on: a new factory knew no connections.
     * Kafka asks this too when it only tries some, even for those who may not alter any.
     */
    @Override
    public boolean shouldBeRebuilt(Map<String, Object> next) {
        if (!next.equals(configs)) {
            made(next, password(next)); // or Kafka refuses them
            if (StackWalker.getInstance().walk(calls ->
                    calls.anyMatch(call -> call.getMethodName().equals("reconfigure")))) {
                configs = next;
            }
        }
        return false;
    }

    @Override
    public Set<String> reconfigurableConfigs() {
        return now.reconfigurableConfigs();
    }

    @Override
    public synchronized KeyStore keystore() {
        return now.keystore();
    }

    @Override
    public synchronized KeyStore truststore() {
        return now.truststore();
    }

    @Override
    public void close() {
        ALL.remove(this);
    }
}
