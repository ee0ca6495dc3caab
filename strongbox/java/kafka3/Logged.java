package strongbox;

import java.util.function.Consumer;
import org.apache.log4j.AppenderSkeleton;
import org.apache.log4j.Level;
import org.apache.log4j.Logger;
import org.apache.log4j.spi.LoggingEvent;

/** Receives the lines of a logger, for events that Kafka reports in no other way. */
final class Logged extends AppenderSkeleton {
    private final Consumer<String> hears;

    private Logged(Consumer<String> hears) {
        this.hears = hears;
    }

    static void hear(String logger, Consumer<String> hears) {
        Logger.getLogger(logger).addAppender(new Logged(hears));
    }

    /** Gives a logger a level of its own that includes INFO, so that it does not follow the root logger. */
    static void pinAtInfo(String name) {
        Logger logger = Logger.getLogger(name);
        if (logger.getLevel() == null || !logger.isInfoEnabled()) {
            logger.setLevel(Level.INFO);
        }
    }

    @Override
    protected void append(LoggingEvent event) {
        hears.accept(event.getRenderedMessage());
    }

    @Override
    public boolean requiresLayout() {
        return false;
    }

    @Override
    public void close() {
        // It has nothing open.
    }
}
