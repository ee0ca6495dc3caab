package fips;

import java.security.NoSuchAlgorithmException;
import java.security.Provider;
import java.util.List;

/**
 * Offers those services of the JDK's providers whose TYPE.ALGORITHM matches a pattern. With the
 * whole providers, Java would fall back to them for any key or algorithm that a FIPS module refuses.
 *
 * <p>Its argument in java.security is its name and that pattern.
 */
public final class Remainder extends Provider {
    private static final List<String> JDK =
            List.of(
                    "sun.security.provider.Sun",
                    "sun.security.rsa.SunRsaSign",
                    "sun.security.ec.SunEC",
                    "com.sun.crypto.provider.SunJCE");

    public Remainder() {
        this("Remainder");
    }

    private Remainder(String name) {
        super(name, "1", "Selected services of the JDK");
    }

    @Override
    public Provider configure(String argument) {
        String[] words = argument.split(" ");
        Remainder configured = new Remainder(words[0]);
        for (String name : JDK) {
            for (Service service : create(name).getServices()) {
                if ((service.getType() + "." + service.getAlgorithm()).matches(words[1])) {
                    configured.keep(service);
                }
            }
        }
        return configured;
    }

    private static Provider create(String name) {
        try {
            return (Provider) Class.forName(name).getConstructor().newInstance();
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    private void keep(Service it) {
        String prefix = "Alg.Alias." + it.getType() + ".";
        List<String> aliases =
                it.getProvider().stringPropertyNames().stream()
                        .filter(key -> key.startsWith(prefix))
                        .filter(key -> it.getAlgorithm().equals(it.getProvider().getProperty(key)))
                        .map(key -> key.substring(prefix.length()))
                        .toList();
        putService(
                new Service(this, it.getType(), it.getAlgorithm(), it.getClassName(), aliases, null) {
                    @Override
                    public Object newInstance(Object parameter) throws NoSuchAlgorithmException {
                        return it.newInstance(parameter);
                    }
                });
    }
}
