package strongbox.messages;

import com.amazonaws.encryptionsdk.AwsCrypto;
import com.amazonaws.encryptionsdk.CommitmentPolicy;
import com.amazonaws.encryptionsdk.CryptoAlgorithm;
import com.amazonaws.encryptionsdk.caching.CachingCryptoMaterialsManager;
import com.amazonaws.encryptionsdk.caching.LocalCryptoMaterialsCache;
import com.amazonaws.encryptionsdk.jce.JceMasterKey;
import com.google.crypto.tink.Aead;
import com.google.crypto.tink.InsecureSecretKeyAccess;
import com.google.crypto.tink.aead.AesGcmKey;
import com.google.crypto.tink.aead.AesGcmParameters;
import com.google.crypto.tink.aead.KmsEnvelopeAead;
import com.google.crypto.tink.aead.PredefinedAeadParameters;
import com.google.crypto.tink.subtle.AesGcmJce;
import com.google.crypto.tink.util.SecretBytes;
import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.TimeUnit;
import javax.crypto.spec.SecretKeySpec;
import strongbox.messages.custody.DataKey;
import strongbox.messages.custody.KeyProvider;
import strongbox.messages.custody.WrappedKey;

/**
 * Measures records per second of CPU time in one thread, compared with other libraries. All keys
 * are local, so no key service is involved.
 */
public final class Bench {
    private static final ThreadMXBean THREADS = ManagementFactory.getThreadMXBean();
    private static final int ROUNDS = 7;
    private static final long ROUND = TimeUnit.MILLISECONDS.toNanos(400);

    private interface Work {
        byte[] on(byte[] data) throws Exception;
    }

    private static final class Library {
        final Work encrypt;
        final Work decrypt;

        Library(Work encrypt, Work decrypt) {
            this.encrypt = encrypt;
            this.decrypt = decrypt;
        }
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Library> libraries = new LinkedHashMap<>();
        libraries.put("strongbox", strongbox());
        KafkaClasses classes = new KafkaClasses();
        libraries.put(
                "serializers and PlaintextGuard", new Library(classes::produce, classes::consume));
        libraries.put("Tink, envelope", tink());
        libraries.put("AWS Encryption SDK, cached keys", aws());
        System.out.printf(
                "%-34s%8s%14s%14s%n", "records/s of processor time", "bytes", "encrypt", "decrypt");
        for (int size : new int[] {100, 1024}) {
            byte[] message = new byte[size];
            new Random(1).nextBytes(message);
            Map<String, long[]> rates = measure(libraries, message);
            long[] ours = rates.get("strongbox");
            rates.forEach(
                    (name, rate) ->
                            System.out.printf(
                                    "%-34s%8d%,14d%,14d   we: %.1f and %.1f times as fast%n",
                                    name,
                                    size,
                                    rate[0],
                                    rate[1],
                                    (double) ours[0] / rate[0],
                                    (double) ours[1] / rate[1]));
        }
    }

    /** Alternates the candidates, so that load affects all alike, and takes each median. */
    private static Map<String, long[]> measure(Map<String, Library> libraries, byte[] message)
            throws Exception {
        Map<String, long[][]> rounds = new LinkedHashMap<>();
        for (int round = 0; round < ROUNDS; round++) {
            for (Map.Entry<String, Library> entry : libraries.entrySet()) {
                Library library = entry.getValue();
                byte[] value = library.encrypt.on(message);
                if (!Arrays.equals(message, library.decrypt.on(value))) {
                    throw new IllegalStateException(entry.getKey() + " reads something else");
                }
                long[][] rates =
                        rounds.computeIfAbsent(entry.getKey(), unused -> new long[2][ROUNDS]);
                rates[0][round] = rate(library.encrypt, message);
                rates[1][round] = rate(library.decrypt, value);
            }
        }
        Map<String, long[]> medians = new LinkedHashMap<>();
        rounds.forEach(
                (name, rates) ->
                        medians.put(name, new long[] {median(rates[0]), median(rates[1])}));
        return medians;
    }

    private static long rate(Work work, byte[] data) throws Exception {
        long start = THREADS.getCurrentThreadCpuTime();
        long spent;
        long count = 0;
        do {
            for (int i = 0; i < 1000; i++) {
                work.on(data);
            }
            count += 1000;
            spent = THREADS.getCurrentThreadCpuTime() - start;
        } while (spent < ROUND);
        return count * TimeUnit.SECONDS.toNanos(1) / spent;
    }

    private static long median(long[] rates) {
        Arrays.sort(rates);
        return rates[rates.length / 2];
    }

    private static Library strongbox() throws Exception {
        Path file = Files.createTempDirectory("bench").resolve("writer.pem");
        Map<String, String> properties =
                Map.of(
                        "strongbox.domain", "bench",
                        "strongbox.keys.orders", "vault:transit/orders",
                        "strongbox.writer", "bench",
                        "strongbox.writers.orders", "bench:" + NewSigningKey.create(file),
                        "strongbox.writer.key.file", file.toString());
        byte[] key = new byte[DataKey.LENGTH];
        KeyProvider inMemory =
                new KeyProvider() {
                    @Override
                    public DataKey newKey(String keyId, String domain, String topic) {
                        return new DataKey(key, "1", new byte[100]);
                    }

                    @Override
                    public byte[] unwrap(WrappedKey wrapped) {
                        return key;
                    }
                };
        Settings settings = new Settings(properties);
        Encryptor writer = new Encryptor(settings, Map.of("vault", inMemory), new Clock());
        Decryptor reader = new Decryptor(settings, Map.of("vault", inMemory), new Clock());
        return new Library(
                message -> writer.encrypt(message, "orders"),
                value -> reader.decrypt(value, "orders"));
    }

    private static Library tink() throws Exception {
        Aead service =
                AesGcmJce.create(
                        AesGcmKey.builder()
                                .setParameters(
                                        AesGcmParameters.builder()
                                                .setKeySizeBytes(32)
                                                .setIvSizeBytes(12)
                                                .setTagSizeBytes(16)
                                                .setVariant(AesGcmParameters.Variant.NO_PREFIX)
                                                .build())
                                .setKeyBytes(
                                        SecretBytes.copyFrom(
                                                new byte[32], InsecureSecretKeyAccess.get()))
                                .build());
        com.google.crypto.tink.aead.AeadConfig.register();
        Aead envelope = KmsEnvelopeAead.create(PredefinedAeadParameters.AES256_GCM, service);
        byte[] topic = "orders".getBytes();
        return new Library(
                message -> envelope.encrypt(message, topic),
                value -> envelope.decrypt(value, topic));
    }

    private static Library aws() {
        AwsCrypto crypto =
                AwsCrypto.builder()
                        .withCommitmentPolicy(CommitmentPolicy.RequireEncryptRequireDecrypt)
                        .withEncryptionAlgorithm(
                                CryptoAlgorithm.ALG_AES_256_GCM_HKDF_SHA512_COMMIT_KEY)
                        .build();
        JceMasterKey key =
                JceMasterKey.getInstance(
                        new SecretKeySpec(new byte[32], "AES"),
                        "bench",
                        "key",
                        "AES/GCM/NoPadding");
        CachingCryptoMaterialsManager keys =
                CachingCryptoMaterialsManager.newBuilder()
                        .withMasterKeyProvider(key)
                        .withCache(new LocalCryptoMaterialsCache(100))
                        .withMaxAge(1, TimeUnit.HOURS)
                        .build();
        Map<String, String> context = Map.of("topic", "orders");
        return new Library(
                message -> crypto.encryptData(keys, message, context).getResult(),
                value -> crypto.decryptData(keys, value).getResult());
    }
}
