package strongbox;

import java.io.File;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;

/** Tests the replaced classes with the jars on the class path. Exits with 1 if one does not fit. */
public final class ReplacementTrial {
    /** Only Kafka Connect uses it, which runs without the replacements. */
    private static final String UNUSED = "static Pattern DEFAULT_PATTERN";

    public static void main(String[] arguments) throws Exception {
        List<URL> jars = new ArrayList<>();
        for (String path : System.getProperty("java.class.path").split(File.pathSeparator)) {
            if (new File(path).isFile()) {
                jars.add(new File(path).toURI().toURL());
            }
        }
        ClassLoader apache =
                new URLClassLoader(jars.toArray(URL[]::new), ClassLoader.getPlatformClassLoader());
        boolean isCompatible = true;
        for (Start.Replacement replacement : Start.listReplacements()) {
            try {
                tryReplacement(replacement, apache);
            } catch (Exception | LinkageError error) {
                System.err.println(
                        "strongbox's " + replacement.name() + " does not fit Kafka's archive ("
                                + (error instanceof IllegalStateException ? error.getMessage() : error)
                                + "): add \"" + replacement.name() + "\" to kafka_apache_classes."
                                + " See `strongbox help upgrade-kafka`");
                isCompatible = false;
            }
        }
        System.exit(isCompatible ? 0 : 1);
    }

    private static void tryReplacement(Start.Replacement replacement, ClassLoader apache)
            throws Exception {
        replacement.define();
        // Kafka's other classes would fail at their first use of a member that is missing.
        Set<String> missing = listMembers(apache.loadClass(replacement.fullName()));
        missing.removeAll(listMembers(Class.forName(replacement.fullName())));
        missing.remove(UNUSED);
        if (!missing.isEmpty()) {
            throw new IllegalStateException("it lacks " + String.join(", ", missing));
        }
        if (replacement.name().equals("Compression")) {
            ((Runnable) Class.forName("strongbox.CodecTrial").getDeclaredConstructor().newInstance())
                    .run();
        }
    }

    /** Returns what other classes can use of a class and of its nested classes. */
    private static Set<String> listMembers(Class<?> type) {
        Set<String> members = new TreeSet<>();
        Stream.of(type.getDeclaredFields(), type.getDeclaredConstructors(), type.getDeclaredMethods())
                .<Member>flatMap(Arrays::stream)
                .filter(member -> !Modifier.isPrivate(member.getModifiers())
                        && !member.isSynthetic())
                .forEach(member -> members.add(describe(member)));
        Arrays.stream(type.getInterfaces()).forEach(parent -> members.add(parent.toString()));
        for (Class<?> nested : type.getDeclaredClasses()) {
            if (!Modifier.isPrivate(nested.getModifiers())) {
                members.add(nested.toString());
                listMembers(nested)
                        .forEach(member -> members.add(nested.getSimpleName() + ": " + member));
            }
        }
        return members;
    }

    private static String describe(Member member) {
        String text = Modifier.isStatic(member.getModifiers()) ? "static " : "";
        if (member instanceof Field field) {
            return text + field.getType().getSimpleName() + " " + field.getName();
        }
        if (member instanceof Method method) {
            text += method.getReturnType().getTypeName() + " ";
        }
        Stream<Class<?>> parameters = Arrays.stream(((Executable) member).getParameterTypes());
        return text + member.getName()
                + "(" + String.join(", ", parameters.map(Class::getTypeName).toList()) + ")";
    }
}
