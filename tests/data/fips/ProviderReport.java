package fips;

import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.Provider;
import java.security.Security;
import java.util.Set;
import java.util.TreeSet;

/** An agent with which a JVM lists its providers, as brokers allow no attaching. */
public final class ProviderReport {
    /** Under systemd, keeps the report in the unit's folder under /run, and renews it if deleted. */
    public static void premain(String argument) {
        String folder = System.getenv("RUNTIME_DIRECTORY");
        if (folder != null) {
            Thread writer = new Thread(() -> keepWritten(Path.of(folder, "providers")));
            writer.setDaemon(true);
            writer.start();
        }
    }

    public static void main(String[] arguments) throws Exception {
        System.out.print(describe());
    }

    private static void keepWritten(Path file) {
        try {
            while (true) {
                Thread.sleep(1000);
                if (!Files.exists(file)) {
                    Path next = Files.writeString(Path.of(file + ".new"), describe());
                    Files.move(next, file, StandardCopyOption.ATOMIC_MOVE);
                }
            }
        } catch (Exception e) {
            throw new IllegalStateException(e);
        }
    }

    /** Returns a line "TYPE PROVIDER" for each type of service, the PID and Bouncy Castle's mode. */
    private static String describe() throws ReflectiveOperationException {
        Set<String> lines = new TreeSet<>(Set.of("pid " + ProcessHandle.current().pid()));
        for (Provider provider : Security.getProviders()) {
            provider.getServices().forEach(it -> lines.add(it.getType() + " " + provider.getName()));
        }
        if (Security.getProvider("BCFIPS") != null) {
            Class<?> registrar = Class.forName("org.bouncycastle.crypto.CryptoServicesRegistrar");
            lines.add("approved-only " + registrar.getMethod("isInApprovedOnlyMode").invoke(null));
        }
        return String.join("\n", lines) + "\n";
    }
}
