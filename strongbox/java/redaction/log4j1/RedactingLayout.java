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
 * A PatternLayout that redacts the whole of what is written: message, exception, causes and
 * suppressed ones. An appender without a layout writes nothing, so when this class cannot be loaded
 * nothing is logged; when it does not redact, the process ends.
 */
public final class RedactingLayout extends PatternLayout {
    private static final int EX_CONFIG = 78; // sysexits.h

    private String record;
    private String recordAs;

    /** The file to which this layout adds a line once it has shown that it redacts. */
    public void setRecord(String record) {
        this.record = record;
    }

    /** How that line begins; each appender of a process has its own. */
    public void setRecordAs(String recordAs) {
        this.recordAs = recordAs;
    }

    @Override
    public void activateOptions() {
        try {
            prove();
            Files.writeString(
                    Path.of(record),
                    recordAs + " " + Rules.DIGEST + "\n",
                    StandardOpenOption.APPEND);
        } catch (IOException | RuntimeException | LinkageError | StackOverflowError e) {
            System.err.println("not started, as the log would not be redacted: " + e);
            Runtime.getRuntime().halt(EX_CONFIG);
        }
    }

    /** The appender would print exceptions itself, as they are. */
    @Override
    public boolean ignoresThrowable() {
        return false;
    }

    @Override
    public String format(LoggingEvent event) {
        if (isPinned(event)) {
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

    /** Whether the event is below what its logger may ever write, whoever raised the level. */
    private static boolean isPinned(LoggingEvent event) {
        for (String[] pinned : Rules.PINNED) {
            if (event.getLoggerName().startsWith(pinned[0])) {
                return !event.getLevel().isGreaterOrEqual(Level.toLevel(pinned[1]));
            }
        }
        return false;
    }

    /** Writes each rule's examples as an event of every kind. */
    private void prove() {
        Redactor.check();
        Logger root = Logger.getRootLogger();
        for (String[] example : Rules.HIDDEN) {
            Exception thrown = new Exception(example[1], new Exception(example[1]));
            thrown.addSuppressed(new Exception(example[1]));
            LoggingEvent event = new LoggingEvent("", root, Level.ERROR, example[1], thrown);
            if (format(event).contains(example[2])) {
                throw new IllegalStateException("rule " + example[0] + " does not hide its example");
            }
        }
    }

    /** Tries the rules, before any service is started with them. */
    public static void main(String[] arguments) {
        new RedactingLayout().prove();
    }
}
