import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import strongbox.messages.DecryptingDeserializer;

/**
 * A listener container whose consumer factory has one deserializer object. It reads a record, is
 * stopped and started, and reads another.
 */
public class SpringRestart {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> properties =
                Common.properties(
                        "group.id", "restarted", "strongbox.settings.file", "vault.properties");
        var consumers =
                new DefaultKafkaConsumerFactory<>(
                        properties, new StringDeserializer(), new DecryptingDeserializer<String>());
        BlockingQueue<String> received = new LinkedBlockingQueue<>();
        var listening = new ContainerProperties("shop-restart");
        listening.setMessageListener(
                (MessageListener<String, String>) record -> received.add(record.value()));
        var container = new KafkaMessageListenerContainer<>(consumers, listening);
        container.start();
        String first = received.take();
        container.stop();
        container.start();
        Common.report(first);
        Common.report(received.take());
        container.stop();
    }
}
