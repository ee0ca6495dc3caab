import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.TreeMap;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.connect.runtime.distributed.Crypto;
import org.apache.kafka.connect.runtime.distributed.DistributedConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Prints what Kafka accepts for the settings of a broker, worker or topic, their defaults, or whether it accepts its input. */
class KafkaSettings {
  public static void main(String[] arguments) throws Exception {
    ConfigDef known = switch (arguments[0]) {
      case "topic" -> LogConfig.configDefCopy();
      case "worker" -> workerDefinitions();
      default -> KafkaConfig.configDef();
    };
    var keys = new TreeMap<>(known.configKeys());
    if (arguments.length > 1 && arguments[1].equals("defaults")) {
      keys.forEach((name, key) -> {
        if (key.hasDefault() && key.defaultValue != null) {
          System.out.println(name + "=" + ConfigDef.convertToString(key.defaultValue, key.type));
        }
      });
      return;
    }
    if (arguments.length > 1) {
      keys.forEach((name, key) -> System.out.println((name + " " + type(key) + " "
          + allowed(key.validator)).strip()));
      return;
    }
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] item = line.split("=", 2);
      System.out.println(accepts(keys.get(item[0]), item[1]) ? "taken" : "refused");
    }
  }

  private static ConfigDef workerDefinitions() throws Exception {
    var method = DistributedConfig.class.getDeclaredMethod("config", Crypto.class);
    method.setAccessible(true);
    return (ConfigDef) method.invoke(null, Crypto.SYSTEM);
  }

  private static boolean accepts(ConfigDef.ConfigKey key, String text) {
    try {
      Object value = ConfigDef.parseType(key.name, text, key.type);
      if (key.validator != null) key.validator.ensureValid(key.name, value);
      return true;
    } catch (ConfigException refused) {
      return false;
    }
  }

  private static String type(ConfigDef.ConfigKey key) {
    String allowed = String.valueOf(key.validator);
    if (allowed.contains("0.10.0-IV0")) return "version";
    if (allowed.startsWith("(case insensitive)")) return "word";
    String type = key.type.name().toLowerCase();
    return type.equals("list") && !accepts(key, "") ? "filled-list" : type;
  }

  /** Single values, and ranges as 1..9. */
  private static String allowed(ConfigDef.Validator validator) {
    String text = validator == null ? "" : validator.toString();
    if (text.startsWith("Positive number")) return "1.. -1";
    return !text.contains("[") ? "" : text.replaceAll("\\(.*\\) |[\\[\\]]", "")
        .replaceAll(",\\.\\.\\.,?", "..").replaceAll(",? or |, ", " ");
  }
}
