package strongbox;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileVisitOption;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Reduces a printed stack trace to its classes and frames.
 *
 * <p>An exception's text can have lines that look like those. So a name is kept only if it is in the
 * code of Java, Kafka or a plugin.
 */
final class StackTraces {
    static final String WITHHELD = "the text is only in the worker's log";

    private static final String CLASS = "([\\w$.]{1,300}+)";
    private static final Pattern HEADING =
            Pattern.compile("(?s)(\t*+(?:Caused by: |Suppressed: ))?" + CLASS + "(?::.*)?");
    // A class loader and a module may precede the class.
    private static final Pattern FRAME =
            Pattern.compile(
                    "(\t++at )(?:[^/(]*+/){0,2}([\\w$.]{1,300})\\.([\\w$<>]{1,300}+)"
                            + "\\((?:([\\w$.]{1,300}+)(:\\d{1,5})?|Native Method|Unknown Source)\\)");

    /** Only finds files, and loads no class. */
    private final ClassLoader code;
    private final Set<List<String>> knownNames = ConcurrentHashMap.newKeySet();

    /** @param pluginPath the worker's {@code plugin.path}, or null */
    StackTraces(String pluginPath) {
        List<URL> jars = new ArrayList<>();
        for (String folder : pluginPath == null ? new String[0] : pluginPath.split(",")) {
            if (Files.isDirectory(Path.of(folder))) {
                jars.addAll(listJars(Path.of(folder)));
            }
        }
        code = new URLClassLoader(jars.toArray(URL[]::new), StackTraces.class.getClassLoader());
    }

    private static List<URL> listJars(Path folder) {
        List<URL> jars = new ArrayList<>();
        try (Stream<Path> files = Files.walk(folder, FileVisitOption.FOLLOW_LINKS)) {
            for (Path jar : files.filter(file -> file.toString().endsWith(".jar")).toList()) {
                jars.add(jar.toUri().toURL());
            }
        } catch (IOException unreadable) {
            throw new UncheckedIOException(unreadable);
        }
        return jars;
    }

    String removeTexts(String trace) {
        String[] lines = trace.split("\n", -1);
        Matcher first = HEADING.matcher(lines[0]);
        StringBuilder kept = new StringBuilder();
        if (first.matches() && isInCode(first.group(2), "", "")) {
            kept.append(first.group(2)).append(": ");
        }
        kept.append(WITHHELD).append('\n');
        for (String line : lines) {
            kept.append(copyCause(line)).append(copyFrame(line));
        }
        return kept.toString();
    }

    /** Returns the line of a cause or suppressed exception without its text; else nothing. */
    private String copyCause(String line) {
        Matcher heading = HEADING.matcher(line);
        if (!heading.matches() || heading.group(1) == null || !isInCode(heading.group(2), "", "")) {
            return "";
        }
        return heading.group(1) + heading.group(2) + "\n";
    }

    /** Returns the line of a frame; else nothing. */
    private String copyFrame(String line) {
        Matcher frame = FRAME.matcher(line);
        if (!frame.matches()) {
            return "";
        }
        String file = frame.group(4) == null ? "" : frame.group(4);
        if (!isInCode(frame.group(2), frame.group(3), file)) {
            return "";
        }
        String place = frame.group(5) == null ? file : file + frame.group(5);
        return frame.group(1) + frame.group(2) + "." + frame.group(3) + "(" + place + ")\n";
    }

    /** Returns whether the class exists, and its file has the names of this method and source. */
    private boolean isInCode(String className, String method, String source) {
        List<String> names = List.of(className, method, source);
        if (knownNames.contains(names)) {
            return true;
        }
        try (InputStream file = code.getResourceAsStream(className.replace('.', '/') + ".class")) {
            if (file == null) {
                return false;
            }
            String content = new String(file.readAllBytes(), StandardCharsets.ISO_8859_1);
            if (!content.contains(method) || !content.contains(source)) {
                return false;
            }
        } catch (IOException unreadable) {
            return false;
        }
        knownNames.add(names);
        return true;
    }
}
