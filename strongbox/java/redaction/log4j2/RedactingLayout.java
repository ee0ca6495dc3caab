package strongbox;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.core.Appender;
import org.apache.logging.log4j.core.Core;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.appender.RollingFileAppender;
import org.apache.logging.log4j.core.appender.rolling.DefaultRolloverStrategy;
import org.apache.logging.log4j.core.appender.rolling.SizeBasedTriggeringPolicy;
import org.apache.logging.log4j.core.config.Configuration;
import org.apache.logging.log4j.core.config.plugins.Plugin;
import org.apache.logging.log4j.core.config.plugins.PluginAttribute;
import org.apache.logging.log4j.core.config.plugins.PluginConfiguration;
import org.apache.logging.log4j.core.config.plugins.PluginFactory;
import org.apache.logging.log4j.core.impl.Log4jLogEvent;
import org.apache.logging.log4j.core.layout.AbstractStringLayout;
import org.apache.logging.log4j.core.layout.PatternLayout;
import org.apache.logging.log4j.message.SimpleMessage;

/**
 * A PatternLayout that redacts the whole of what is written: message, exception, causes and
 * suppressed ones. An appender whose layout cannot be loaded would write with another, so what the
 * configuration names is an appender that has this one: when this class cannot be loaded nothing is
 * logged; when it does not redact, the process ends.
 */
// What is no appender itself is taken for one by the name of what it stands in.
@Plugin(name = "RedactedFile", category = Core.CATEGORY_NAME, elementType = "appenders")
public final class RedactingLayout extends AbstractStringLayout {
    private static final int EX_CONFIG = 78; // sysexits.h

    private final PatternLayout layout;

    private RedactingLayout(String pattern) {
        super(UTF_8);
        layout = PatternLayout.newBuilder().withPattern(pattern).build();
    }

    /**
     * @param record the file to which a line is added once the layout has shown that it redacts.
     * @param recordAs how that line begins; each appender of a process has its own.
     */
    @PluginFactory
    public static Appender appender(
            @PluginConfiguration Configuration configuration,
            @PluginAttribute("name") String name,
            @PluginAttribute("fileName") String file,
            @PluginAttribute("size") String size,
            @PluginAttribute("files") String files,
            @PluginAttribute("pattern") String pattern,
            @PluginAttribute("record") String record,
            @PluginAttribute("recordAs") String recordAs) {
        try {
            RedactingLayout layout = new RedactingLayout(pattern);
            layout.prove();
            Appender made =
                    RollingFileAppender.newBuilder()
                            .setConfiguration(configuration)
                            .setName(name)
                            .withFileName(file)
                            .withFilePattern(file + ".%i")
                            .withPolicy(SizeBasedTriggeringPolicy.createPolicy(size))
                            .withStrategy(
                                    DefaultRolloverStrategy.newBuilder()
                                            .withConfig(configuration)
                                            .withFileIndex("min")
                                            .withMax(files)
                                            .build())
                            .setLayout(layout)
                            .build();
            Files.writeString(
                    Path.of(record),
                    recordAs + " " + Rules.DIGEST + "\n",
                    StandardOpenOption.APPEND);
            return made;
        } catch (IOException | RuntimeException | LinkageError | StackOverflowError e) {
            System.err.println("not started, as the log would not be redacted: " + e);
            Runtime.getRuntime().halt(EX_CONFIG);
            throw new IllegalStateException(e);
        }
    }

    @Override
    public String toSerializable(LogEvent event) {
        if (isPinned(event)) {
            return "";
        }
        try {
            String redacted = Redactor.redact(layout.toSerializable(event));
            return redacted.endsWith("\n") ? redacted : redacted + "\n";
        } catch (RuntimeException | StackOverflowError e) {
            return layout.toSerializable(
                    new Log4jLogEvent.Builder(event)
                            .setMessage(
                                    new SimpleMessage("withheld, as it could not be redacted"))
                            .setThrown(null)
                            .build());
        }
    }

    /** Whether the event is below what its logger may ever write, whoever raised the level. */
    private static boolean isPinned(LogEvent event) {
        for (String[] pinned : Rules.PINNED) {
            if (event.getLoggerName().startsWith(pinned[0])) {
                return !event.getLevel().isMoreSpecificThan(Level.toLevel(pinned[1]));
            }
        }
        return false;
    }

    /** Writes each rule's examples as an event of every kind. */
    private void prove() {
        Redactor.check();
        for (String[] example : Rules.HIDDEN) {
            Exception thrown = new Exception(example[1], new Exception(example[1]));
            thrown.addSuppressed(new Exception(example[1]));
            LogEvent event =
                    Log4jLogEvent.newBuilder()
                            .setLoggerName("")
                            .setLevel(Level.ERROR)
                            .setMessage(new SimpleMessage(example[1]))
                            .setThrown(thrown)
                            .build();
            if (toSerializable(event).contains(example[2])) {
                throw new IllegalStateException("rule " + example[0] + " does not hide its example");
            }
        }
    }

    /** Tries the rules, before any service is started with them. */
    public static void main(String[] arguments) {
        new RedactingLayout("%m%n").prove();
    }
}
