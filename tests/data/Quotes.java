package strongbox.lab;

import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.storage.Converter;

/** A sink whose exceptions quote each message, or else the property `fail.with`. */
public class Quotes extends SinkConnector {
    private Map<String, String> settings;

    static final class Unfit extends RuntimeException {
        Unfit(String text) {
            super(text);
        }

        @Override
        public String toString() {
            return getMessage();
        }
    }

    /** Parts of its text look like a stack trace. */
    static RuntimeException quote(Object value) {
        String text = String.join("\n", "cannot store " + value, "" + value,
                "\tat " + value + ".Row.read(Row.java:1)",
                "\tat " + value + "/java.lang.String.length(String.java:1)",
                "\tat java.lang.String." + value + "(String.java:1)",
                "\tat java.lang.String.length(" + value + ".java:1)",
                "Caused by: shop." + value + "Exception: no", "\tSuppressed: " + value);
        var failure = new IllegalStateException(text, new NumberFormatException(text));
        failure.addSuppressed(new ArithmeticException(text));
        failure.addSuppressed(new Unfit(value + ": unfit"));
        return failure;
    }

    @Override
    public void start(Map<String, String> settings) {
        this.settings = settings;
        if (settings.containsKey("fail.with")) {
            throw new Unfit(new StringBuilder(settings.get("fail.with")).reverse().toString());
        }
    }

    @Override
    public Class<? extends Task> taskClass() {
        return Fails.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int most) {
        return List.of(settings);
    }

    @Override
    public void stop() {}

    @Override
    public ConfigDef config() {
        return new ConfigDef();
    }

    @Override
    public String version() {
        return "1";
    }

    /** Passes values to the converter that `delegate` names, as some of Debezium's do. */
    public static class Wrapper implements Converter {
        private Converter delegate;

        @Override
        public void configure(Map<String, ?> settings, boolean isKey) {
            var definition =
                    new ConfigDef()
                            .define("delegate", ConfigDef.Type.CLASS, ConfigDef.Importance.HIGH, "");
            var config = new AbstractConfig(definition, settings, false);
            delegate = config.getConfiguredInstance("delegate", Converter.class);
            delegate.configure(config.originalsWithPrefix("delegate."), isKey);
        }

        @Override
        public byte[] fromConnectData(String topic, Schema schema, Object value) {
            return delegate.fromConnectData(topic, schema, value);
        }

        @Override
        public SchemaAndValue toConnectData(String topic, byte[] value) {
            return delegate.toConnectData(topic, value);
        }
    }

    public static class Fails extends SinkTask {
        @Override
        public void start(Map<String, String> settings) {}

        @Override
        public void put(Collection<SinkRecord> records) {
            for (SinkRecord record : records) {
                if (context.errantRecordReporter() == null) {
                    throw quote(record.value());
                }
                context.errantRecordReporter().report(record, quote(record.value()));
            }
        }

        @Override
        public void stop() {}

        @Override
        public String version() {
            return "1";
        }
    }
}
