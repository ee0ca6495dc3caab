package strongbox.messages.age;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.security.Provider;
import java.security.SecureRandomSpi;
import java.security.Security;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import strongbox.messages.Encryptor;
import strongbox.messages.NewSigningKey;
import strongbox.messages.custody.DataKey;

/**
 * Simulates two restores of one snapshot, and prints each random value as {@code NAME VALUE}.
 *
 * <p>It runs in a JVM of its own, as classes keep the generators that they got when they were
 * loaded. All of these draw from one state, which a restore sets back.
 */
public final class Restored {
    private static final Random IN_PROCESS = new Random(1);
    private static final Random IN_KERNEL = new Random(2);

    private Restored() {}

    /** As in the JDK, only {@code generateSeed} does not depend on the memory of the process. */
    public static final class Generator extends SecureRandomSpi {
        public Generator() {}

        @Override
        protected void engineSetSeed(byte[] seed) {}

        @Override
        protected void engineNextBytes(byte[] bytes) {
            IN_PROCESS.nextBytes(bytes);
        }

        @Override
        protected byte[] engineGenerateSeed(int count) {
            byte[] bytes = new byte[count];
            IN_KERNEL.nextBytes(bytes);
            return bytes;
        }
    }

    /** The argument is an empty folder. */
    public static void main(String[] arguments) throws Exception {
        Provider provider = new Provider("restored", "1", "") {};
        provider.put("SecureRandom.NativePRNGNonBlocking", Generator.class.getName());
        Security.insertProviderAt(provider, 1);

        Path folder = Path.of(arguments[0]);
        NewSigningKey.create(folder.resolve("payments.pem"));
        Map<String, String> settings = new HashMap<>();
        settings.put("strongbox.domain", "production");
        settings.put("strongbox.keys.shop-*", "age:set");
        settings.put("strongbox.age.recipients.set", NewIdentity.create(folder.resolve("age")));
        settings.put("strongbox.writer", "payments");
        settings.put("strongbox.writer.key.file", folder.resolve("payments.pem").toString());
        Encryptor writer = Encryptor.of(settings);
        writer.encrypt(new byte[0], "shop-a");

        for (int copy = 0; copy < 2; copy++) {
            restore();
            Encryptor.resetAll();
            show("r-after-reset", signatureR(writer.encrypt(new byte[0], "shop-a")));
        }
        for (int copy = 0; copy < 2; copy++) {
            restore();
            IN_KERNEL.setSeed(4);
            byte[] value = writer.encrypt(new byte[0], "shop-" + copy);
            show("salt-with-kernel-restored", Arrays.copyOfRange(value, 7, 23));
            show("r-with-kernel-restored", signatureR(value));
        }
        for (int copy = 0; copy < 2; copy++) {
            restore();
            DataKey key = new AgeFactory().create(settings, false).newKey("set", "", "");
            int end = key.wrapped.length;
            show("data-key", key.open);
            show("age-payload-nonce", Arrays.copyOfRange(key.wrapped, end - 64, end - 48));
            System.out.println("age-share " + new String(key.wrapped, ISO_8859_1).split("\\s")[3]);
            restore();
            System.out.println("signing-key " + NewSigningKey.create(folder.resolve("s" + copy)));
            restore();
            System.out.println("age-identity " + NewIdentity.create(folder.resolve("i" + copy)));
        }
    }

    private static void restore() {
        IN_PROCESS.setSeed(3);
    }

    /** Two signatures have the same r when they had the same nonce. */
    private static byte[] signatureR(byte[] value) {
        int head = ByteBuffer.wrap(value).getShort(4);
        return Arrays.copyOfRange(value, head - 64, head - 32);
    }

    private static void show(String name, byte[] value) {
        System.out.println(name + " " + Base64.getEncoder().encodeToString(value));
    }
}
