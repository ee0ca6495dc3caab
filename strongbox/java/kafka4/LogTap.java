package strongbox;

import java.util.function.Consumer;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.config.Configurator;
import org.apache.logging.log4j.core.config.Property;

/**
 * A log4j 2 appender that passes a logger's messages to a callback, for events that Kafka reports
 * in no other way.
 */
final class LogTap extends AbstractAppender {
    private final Consumer<String> consumer;

    private LogTap(String logger, Consumer<String> consumer) {
        super("strongbox-" + logger, null, null, true, Property.EMPTY_ARRAY);
        this.consumer = consumer;
    }

    static void attach(String logger, Consumer<String> consumer) {
        LogTap tap = new LogTap(logger, consumer);
        tap.start();
        ((Logger) LogManager.getLogger(logger)).addAppender(tap);
    }

    /** Makes a logger include INFO. After {@link #attach} it has a level of its own. */
    static void pinAtInfo(String name) {
        if (!LogManager.getLogger(name).isInfoEnabled()) {
            Configurator.setLevel(name, Level.INFO);
        }
    }

    @Override
    public void append(LogEvent event) {
        consumer.accept(event.getMessage().getFormattedMessage());
    }
}
