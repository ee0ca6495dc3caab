package strongbox;

import java.util.function.Consumer;
import org.apache.log4j.AppenderSkeleton;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;
import org.apache.log4j.spi.LoggingEvent;

/**
 * A log4j 1 appender that passes a logger's messages to a callback, for events that Kafka reports
 * in no other way.
 */
final class LogTap extends AppenderSkeleton {
    private final Consumer<String> consumer;

    private LogTap(Consumer<String> consumer) {
        this.consumer = consumer;
    }

    static void attach(String logger, Consumer<String> consumer) {
        Logger.getLogger(logger).addAppender(new LogTap(consumer));
    }

    /**
     * Gives a logger a level of its own that includes INFO, so that it does not follow the root
     * logger.
     */
    static void pinAtInfo(String name) {
        Logger logger = Logger.getLogger(name);
        if (logger.getLevel() == null || !logger.isInfoEnabled()) {
            logger.setLevel(Level.INFO);
        }
    }

    @Override
    protected void append(LoggingEvent event) {
        consumer.accept(event.getRenderedMessage());
    }

    @Override
    public boolean requiresLayout() {
        return false;
    }

    @Override
    public void close() {
        // There is nothing to close.
    }
}
