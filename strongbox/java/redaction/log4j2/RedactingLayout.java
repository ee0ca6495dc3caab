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
 * A log4j 2 layout that masks secrets in the whole output: message, exception, causes and
 * suppressed exceptions.
 *
 * <p>An appender whose layout cannot be loaded would fall back to another layout. So the
 * configuration names an appender that this class creates, and nothing is logged if it cannot be
 * loaded. If its self-test fails, the process halts.
 */
// This class is no Appender; log4j accepts it as one since elementType names the parent element.
@Plugin(name = "RedactedFile", category = Core.CATEGORY_NAME, elementType = "appenders")
public final class RedactingLayout extends AbstractStringLayout {
    private static final int EX_CONFIG = 78; // sysexits.h

    private final PatternLayout layout;

    private RedactingLayout(String pattern) {
        super(UTF_8);
        layout = PatternLayout.newBuilder().withPattern(pattern).build();
    }

    /**
     * Creates a rolling file appender with this layout.
     *
     * @param record the file to which a line is appended once the layout has passed its self-test.
     * @param recordAs the start of that line, which identifies the appender within the process.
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
            layout.selfTest();
            Appender appender =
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
            return appender;
        } catch (IOException | RuntimeException | LinkageError | StackOverflowError e) {
            System.err.println("not started, as the log would not be redacted: " + e);
            Runtime.getRuntime().halt(EX_CONFIG);
            throw new IllegalStateException(e);
        }
    }

    @Override
    public String toSerializable(LogEvent event) {
        if (event.getThrown() != null) {
            DiskFailures.inspect(event.getMessage().getFormattedMessage(), event.getThrown());
        }
        if (isBelowLevelLimit(event)) {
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

    /**
     * Whether the event is below its logger's fixed minimum level, which holds even if the logger
     * is made more verbose at run time.
     */
    private static boolean isBelowLevelLimit(LogEvent event) {
        for (String[] limit : Rules.LEVEL_LIMITS) {
            if (event.getLoggerName().startsWith(limit[0])) {
                return !event.getLevel().isMoreSpecificThan(Level.toLevel(limit[1]));
            }
        }
        return false;
    }

    /**
     * Checks that each rule's examples are masked in a message, an exception, its cause and a
     * suppressed exception.
     */
    private void selfTest() {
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
                throw new IllegalStateException(
                        "rule " + example[0] + " does not hide its example");
            }
        }
    }

    /** Runs the self-test at installation, before any service starts with these rules. */
    public static void main(String[] arguments) {
        new RedactingLayout("%m%n").selfTest();
    }
}
