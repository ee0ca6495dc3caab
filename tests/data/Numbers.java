package strongbox.lab;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.Importance;
import org.apache.kafka.common.config.ConfigDef.Type;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** Writes 1, 2, 3 and so on into a topic, each once, and needs a password for it. */
public class Numbers extends SourceConnector {
    private Map<String, String> settings;

    @Override
    public void start(Map<String, String> settings) {
        this.settings = settings;
    }

    @Override
    public Class<? extends Task> taskClass() {
        return Counts.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int most) {
        Map<String, String> config = new HashMap<>(settings);
        // As connectors do that build a URL for their tasks.
        if (settings.containsKey("host")) {
            config.put("url", "numbers://" + settings.get("host") + "/" + settings.get("password"));
        }
        return List.of(config);
    }

    @Override
    public void stop() {}

    @Override
    public ConfigDef config() {
        return new ConfigDef()
                .define("topic", Type.STRING, Importance.HIGH, "Where they go.")
                .define("password", Type.PASSWORD, "", Importance.HIGH, "Any.");
    }

    @Override
    public String version() {
        return "1";
    }

    @Override
    public ExactlyOnceSupport exactlyOnceSupport(Map<String, String> settings) {
        return ExactlyOnceSupport.SUPPORTED;
    }

    public static class Counts extends SourceTask {
        private String topic;
        private long number;

        @Override
        public void start(Map<String, String> settings) {
            topic = settings.get("topic");
            Map<String, Object> offset =
                    context.offsetStorageReader().offset(Map.of("topic", topic));
            number = offset == null ? 0 : (Long) offset.get("number");
        }

        @Override
        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(100);
            number++;
            return List.of(new SourceRecord(Map.of("topic", topic), Map.of("number", number), topic,
                    Schema.STRING_SCHEMA, String.valueOf(number)));
        }

        @Override
        public void stop() {}

        @Override
        public String version() {
            return "1";
        }
    }
}
