import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.common.config.AbstractConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.metrics.Sensor;

/**
 * Does what a service does with its configuration before it opens a port or a file of its data.
 *
 * <p>The arguments are the service's main class and the properties that strongbox does not know. The
 * configuration is on standard input. Java runs this file as source, so changing it restarts no
 * service. Reflection makes it compile with the jars of every supported release.
 */
final class StartTrial {
    /** The properties whose classes a broker or controller loads only later, with their types. */
    private static final Map<String, String> TYPES = Map.of(
            "alter.config.policy.class.name", "org.apache.kafka.server.policy.AlterConfigPolicy",
            "client.quota.callback.class", "org.apache.kafka.server.quota.ClientQuotaCallback",
            "create.topic.policy.class.name", "org.apache.kafka.server.policy.CreateTopicPolicy",
            "group.share.dlq.manager.class.name", "java.lang.Object",
            "group.share.persister.class.name", "java.lang.Object",
            "kafka.metrics.reporters", "kafka.metrics.KafkaMetricsReporter",
            "metric.reporters", "org.apache.kafka.common.metrics.MetricsReporter",
            "replica.selector.class", "org.apache.kafka.common.replica.ReplicaSelector");

    private static final List<String> PROBLEMS = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        properties.load(System.in);
        // strongbox's own classes, and the files that providers read, may not be installed yet.
        boolean hasOwnClasses = ClassLoader.getSystemResource("strongbox/Start.class") != null;
        if (!hasOwnClasses) {
            properties.values()
                    .removeIf(value -> value.toString().matches("strongbox\\.[A-Z][\\w$]*"));
        }
        properties.keySet().removeIf(name -> name.toString().startsWith("config.providers"));
        try {
            if (arguments[0].endsWith(".QuorumPeerMain")) {
                tryZookeeper(properties);
            } else if (arguments[0].endsWith(".ConnectDistributed")) {
                tryWorker(properties);
            } else {
                if (hasOwnClasses) {
                    Class.forName("strongbox.Start").getMethod("replaceClasses").invoke(null);
                }
                checkNewProperties(List.of(arguments).subList(1, arguments.length));
                tryKafka(properties);
            }
        } catch (Throwable error) {
            PROBLEMS.add(describe(error));
        }
        PROBLEMS.stream().distinct().forEach(line -> System.out.println("\ntrial failed: " + line));
        System.out.println("\ntrial ended");
        System.out.flush();
        Runtime.getRuntime().halt(0); // a plugin may have started threads
    }

    /** Kafka would ignore a property that it does not know. */
    private static void checkNewProperties(List<String> names) throws Exception {
        ConfigDef known = (ConfigDef) Class.forName("kafka.server.KafkaConfig")
                .getMethod("configDef")
                .invoke(null);
        for (String name : names) {
            ConfigDef.ConfigKey key = known.configKeys().get(name);
            if (key == null) {
                PROBLEMS.add(name + " is in kafka_new_properties, but this Kafka has no such property");
            } else if (key.type == ConfigDef.Type.PASSWORD) {
                PROBLEMS.add(name + " is a secret, and would be stored outside the encrypted volume");
            }
        }
    }

    private static void tryKafka(Properties properties) throws Exception {
        TYPES.forEach((name, type) -> checkClasses(name, properties.getProperty(name, ""), type));
        if (!PROBLEMS.isEmpty()) {
            return;
        }
        AbstractConfig config = (AbstractConfig) Class.forName("kafka.server.KafkaConfig")
                .getMethod("fromProps", Properties.class, boolean.class)
                .invoke(null, properties, false);
        String level = config.getString("metrics.recording.level");
        try {
            Sensor.RecordingLevel.forName(level);
        } catch (IllegalArgumentException unknown) {
            PROBLEMS.add("metrics.recording.level must be INFO, DEBUG or TRACE");
        }
        if (properties.getProperty("process.roles", "").equals("controller")) {
            return;
        }
        Object defaults = config.getClass().getMethod("extractLogConfigMap").invoke(config);
        Class<?> logConfig = Class.forName("org.apache.kafka.storage.internals.log.LogConfig");
        logConfig.getConstructor(Map.class).newInstance(defaults);
        logConfig.getMethod("validateBrokerLogConfigValues", Map.class, boolean.class)
                .invoke(null, defaults, false);
        // Each thread of the log cleaner allocates its share, at most 2 GiB, when the broker starts.
        long buffers = Math.min(
                config.getLong("log.cleaner.dedupe.buffer.size"),
                (long) Integer.MAX_VALUE * config.getInt("log.cleaner.threads"));
        if (config.getBoolean("log.cleaner.enable") && buffers >= Runtime.getRuntime().maxMemory()) {
            PROBLEMS.add("log.cleaner.dedupe.buffer.size does not fit into the heap");
        }
    }

    private static void checkClasses(String property, String names, String type) {
        for (String name : names.isBlank() ? new String[0] : names.strip().split("\\s*,\\s*")) {
            try {
                if (!Class.forName(type).isAssignableFrom(Class.forName(name))) {
                    PROBLEMS.add(property + ": " + name + " is not a " + type);
                }
            } catch (ClassNotFoundException | LinkageError missing) {
                PROBLEMS.add(property + ": Kafka's archive has no class " + missing.getMessage());
            }
        }
    }

    private static void tryWorker(Properties properties) throws Exception {
        Map<String, String> values = new HashMap<>();
        properties.forEach((name, value) -> values.put((String) name, (String) value));
        checkClient("producer.", ProducerConfig.configDef(), values);
        checkClient("consumer.", ConsumerConfig.configDef(), values);
        checkClient("admin.", AdminClientConfig.configDef(), values);
        Object plugins = Class.forName("org.apache.kafka.connect.runtime.isolation.Plugins")
                .getConstructor(Map.class)
                .newInstance(values);
        plugins.getClass().getMethod("compareAndSwapWithDelegatingLoader").invoke(plugins);
        Class.forName("org.apache.kafka.connect.runtime.distributed.DistributedConfig")
                .getConstructor(Map.class)
                .newInstance(values);
    }

    /** Checks the values for a client of connectors, with the prefix, and for the worker's own. */
    private static void checkClient(String prefix, ConfigDef known, Map<String, String> values) {
        values.forEach((name, text) -> {
            ConfigDef.ConfigKey key =
                    known.configKeys().get(name.substring(name.startsWith(prefix) ? prefix.length() : 0));
            // A class may be in a plugin, where only its connector finds it.
            if (key == null || key.type == ConfigDef.Type.CLASS) {
                return;
            }
            try {
                Object value = ConfigDef.parseType(name, text, key.type);
                if (key.validator != null) {
                    key.validator.ensureValid(name, value);
                }
            } catch (ConfigException refused) {
                PROBLEMS.add(describe(refused));
            }
        });
    }

    private static void tryZookeeper(Properties properties) throws Exception {
        Class<?> type = Class.forName("org.apache.zookeeper.server.quorum.QuorumPeerConfig");
        Method parse = type.getMethod("parseProperties", Properties.class);
        // The server's ID is checked last. A run compares it itself, and explains a difference.
        properties.setProperty("dataDir", "/nonexistent");
        try {
            parse.invoke(type.getConstructor().newInstance(), properties);
        } catch (InvocationTargetException error) {
            if (!String.valueOf(error.getCause().getMessage()).contains("myid file is missing")) {
                throw error;
            }
        }
    }

    private static String describe(Throwable error) {
        while (error.getMessage() == null && error.getCause() != null) {
            error = error.getCause();
        }
        boolean isExplained = error instanceof Exception && error.getMessage() != null;
        return (isExplained ? error.getMessage() : error.toString()).replaceAll("\\s+", " ");
    }
}
