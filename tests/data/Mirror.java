import java.lang.reflect.AccessibleObject;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.connect.mirror.GroupFilter;
import org.apache.kafka.connect.mirror.MirrorCheckpointConfig;
import org.apache.kafka.connect.mirror.MirrorCheckpointConnector;
import org.apache.kafka.connect.mirror.MirrorMakerConfig;
import org.apache.kafka.connect.mirror.MirrorSourceConfig;
import org.apache.kafka.connect.mirror.MirrorSourceConnector;
import org.apache.kafka.connect.mirror.ReplicationPolicy;
import org.apache.kafka.connect.mirror.SourceAndTarget;
import org.apache.kafka.connect.runtime.distributed.DistributedConfig;

/** Prints what MirrorMaker makes of a configuration in one direction: FILE FROM TO [group|topic NAME]... */
class Mirror {
  public static void main(String[] words) throws Exception {
    var all = new MirrorMakerConfig(Utils.propsToStringMap(Utils.loadProps(words[0])));
    var direction = new SourceAndTarget(words[1], words[2]);
    var worker = new DistributedConfig(all.workerConfig(direction));
    Map<String, Object> producer = new HashMap<>(worker.originalsWithPrefix("producer."));
    for (String kind : List.of("key", "value")) {
      producer.put(kind + ".serializer", ByteArraySerializer.class);
    }
    new ProducerConfig(producer).values().forEach((name, value) -> print("producer." + name, value));
    worker.values().forEach((name, value) -> print("worker." + name, value));
    var source = new MirrorSourceConfig(all.connectorBaseConfig(direction, MirrorSourceConnector.class));
    source.values().forEach((name, value) -> print("copies." + name, value));
    var groups = new MirrorCheckpointConfig(all.connectorBaseConfig(direction, MirrorCheckpointConnector.class));
    var policy = (ReplicationPolicy) invoke(source, "replicationPolicy");
    for (int at = 3; at < words.length; at += 2) {
      String name = words[at + 1];
      print(name, words[at].equals("group") ? ((GroupFilter) invoke(groups, "groupFilter")).shouldReplicateGroup(name)
          : policy.isInternalTopic(name) ? "" : policy.formatRemoteTopic(direction.source(), name));
    }
  }

  private static void print(String name, Object value) {
    System.out.println(name + "=" + value);
  }

  private static Object invoke(Object target, String name) throws Exception {
    for (Class<?> type = target.getClass(); ; type = type.getSuperclass()) {
      for (var method : type.getDeclaredMethods()) {
        if (method.getName().equals(name) && method.getParameterCount() == 0) {
          AccessibleObject.setAccessible(new AccessibleObject[] {method}, true);
          return method.invoke(target);
        }
      }
    }
  }
}
