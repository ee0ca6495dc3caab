import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Reads some records of a topic in a share group, and prints the groups' lag: BROKER */
class ConsumerLag {
  public static void main(String[] words) throws Exception {
    Map<String, Object> settings = Map.of("bootstrap.servers", words[0], "group.id", "sharing");
    var lag = Class.forName("strongbox.Metrics").getDeclaredMethod("lag", Admin.class, List.class);
    lag.setAccessible(true);
    try (var admin = Admin.create(settings);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      // With as many replicas as there are brokers.
      admin.createTopics(List.of(new NewTopic("shared", 1, (short) 1),
          new NewTopic("__share_group_state", 50, (short) 1).configs(Map.of("cleanup.policy", "delete",
              "min.insync.replicas", "1")))).all().get();
      Collection<AlterConfigOp> early = List.of(new AlterConfigOp(
          new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET));
      admin.incrementalAlterConfigs(Map.of(
          new ConfigResource(ConfigResource.Type.GROUP, "sharing"), early)).all().get();
      for (String value : List.of("1", "2", "3")) {
        producer.send(new ProducerRecord<>("shared", value)).get();
      }
      consumer.subscribe(List.of("shared"));
      for (int read = 0; read < 3; ) {
        read += consumer.poll(Duration.ofSeconds(1)).count();
        consumer.commitSync();
      }
      for (String value : List.of("4", "5")) {
        producer.send(new ProducerRecord<>("shared", value)).get();
      }
      var failures = new ArrayList<Throwable>();
      System.out.println(lag.invoke(null, admin, failures) + " " + failures);
    }
  }
}
