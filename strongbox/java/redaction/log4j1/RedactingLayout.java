package strongbox;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;
import org.apache.log4j.PatternLayout;
import org.apache.log4j.spi.LoggingEvent;

/**
 * A log4j 1 layout that masks secrets in the whole output: message, exception, causes and
 * suppressed exceptions.
 *
 * <p>An appender without a layout writes nothing, so nothing is logged if this class cannot be
 * loaded. If its self-test fails, the process halts.
 */
public final class RedactingLayout extends PatternLayout {
    private static final int EX_CONFIG = 78; // sysexits.h

    private String record;
    private String recordAs;

    /** Sets the file to which this layout appends a line once it has passed its self-test. */
    public void setRecord(String record) {
        this.record = record;
    }

    /** Sets the start of that line, which identifies the appender within the process. */
    public void setRecordAs(String recordAs) {
        this.recordAs = recordAs;
    }

    @Override
    public void activateOptions() {
        try {
            selfTest();
            Files.writeString(
                    Path.of(record),
                    recordAs + " " + Rules.DIGEST + "\n",
                    StandardOpenOption.APPEND);
        } catch (IOException | RuntimeException | LinkageError | StackOverflowError e) {
            System.err.println("not started, as the log would not be redacted: " + e);
            Runtime.getRuntime().halt(EX_CONFIG);
        }
    }

    /** Returns false, or the appender would print exceptions itself, unredacted. */
    @Override
    public boolean ignoresThrowable() {
        return false;
    }

    @Override
    public String format(LoggingEvent event) {
        if (event.getThrowableInformation() != null) {
            DiskFailures.inspect(
                    event.getRenderedMessage(), event.getThrowableInformation().getThrowable());
        }
        if (isBelowLevelLimit(event)) {
            return "";
        }
        StringBuilder text = new StringBuilder(super.format(event));
        String[] trace = event.getThrowableStrRep();
        if (trace != null) {
            for (String line : trace) {
                text.append(line).append(LINE_SEP);
            }
        }
        try {
            String redacted = Redactor.redact(text.toString());
            return redacted.endsWith(LINE_SEP) ? redacted : redacted + LINE_SEP;
        } catch (RuntimeException | StackOverflowError e) {
            return super.format(
                    new LoggingEvent(
                            event.getFQNOfLoggerClass(),
                            event.getLogger(),
                            event.getTimeStamp(),
                            event.getLevel(),
                            "withheld, as it could not be redacted",
                            null));
        }
    }

    /**
     * Whether the event is below its logger's fixed minimum level, which holds even if the logger
     * is made more verbose at run time.
     */
    private static boolean isBelowLevelLimit(LoggingEvent event) {
        for (String[] limit : Rules.LEVEL_LIMITS) {
            if (event.getLoggerName().startsWith(limit[0])) {
                return !event.getLevel().isGreaterOrEqual(Level.toLevel(limit[1]));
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
        Logger root = Logger.getRootLogger();
        for (String[] example : Rules.HIDDEN) {
            Exception thrown = new Exception(example[1], new Exception(example[1]));
            thrown.addSuppressed(new Exception(example[1]));
            LoggingEvent event = new LoggingEvent("", root, Level.ERROR, example[1], thrown);
            if (format(event).contains(example[2])) {
                throw new IllegalStateException(
                        "rule " + example[0] + " does not hide its example");
            }
        }
    }

    /** Runs the self-test at installation, before any service starts with these rules. */
    public static void main(String[] arguments) {
        new RedactingLayout().selfTest();
    }
}
