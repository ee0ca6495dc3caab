package strongbox;

import java.util.function.Consumer;
import org.apache.logging.log4j.Level;
import org.apache.logging.log4j.LogManager;
import org.apache.logging.log4j.core.LogEvent;
import org.apache.logging.log4j.core.Logger;
import org.apache.logging.log4j.core.appender.AbstractAppender;
import org.apache.logging.log4j.core.config.Configurator;
import org.apache.logging.log4j.core.config.Property;

/** Receives the lines of a logger, for events that Kafka reports in no other way. */
final class Logged extends AbstractAppender {
    private final Consumer<String> hears;

    private Logged(String logger, Consumer<String> hears) {
        super("strongbox-" + logger, null, null, true, Property.EMPTY_ARRAY);
        this.hears = hears;
    }

    static void hear(String logger, Consumer<String> hears) {
        Logged made = new Logged(logger, hears);
        made.start();
        ((Logger) LogManager.getLogger(logger)).addAppender(made);
    }

    /** Makes a logger include INFO. Since {@link #hear} it has a level of its own. */
    static void pinAtInfo(String name) {
        if (!LogManager.getLogger(name).isInfoEnabled()) {
            Configurator.setLevel(name, Level.INFO);
        }
    }

    @Override
    public void append(LogEvent event) {
        hears.accept(event.getMessage().getFormattedMessage());
    }
}
