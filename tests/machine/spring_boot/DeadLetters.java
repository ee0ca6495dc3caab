import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.serializer.DelegatingByTypeSerializer;
import org.springframework.util.backoff.FixedBackOff;
import strongbox.messages.EncryptingSerializer;

/**
 * An application with dead letters, set up as docs/messages-java.md says. It sends two orders to
 * the topic {@code topic}, rejects the first, and ends when it has read the second.
 */
@EnableAutoConfiguration
public class DeadLetters {
    private static final CountDownLatch DONE = new CountDownLatch(1);

    @SuppressWarnings("unchecked")
    public static void main(String[] arguments) throws Exception {
        try (var context = SpringApplication.run(DeadLetters.class, arguments)) {
            KafkaTemplate<String, String> template = context.getBean(KafkaTemplate.class);
            String topic = context.getEnvironment().getProperty("topic");
            template.send(topic, "rejected ErikaExample").get();
            template.send(topic, "accepted ErikaExample").get();
            DONE.await();
        }
    }

    @Bean
    DefaultErrorHandler errorHandler(ProducerFactory<?, ?> configured) {
        Map<Class<?>, Serializer<?>> types =
                Map.of(byte[].class, new ByteArraySerializer(), String.class, new StringSerializer());
        var serializer = new EncryptingSerializer<>(new DelegatingByTypeSerializer(types, true));
        var producers =
                new DefaultKafkaProducerFactory<String, Object>(
                        configured.getConfigurationProperties(), null, serializer);
        var recoverer = new DeadLetterPublishingRecoverer(new KafkaTemplate<>(producers));
        return new DefaultErrorHandler(recoverer, new FixedBackOff(0, 0));
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}")
    void receive(String order) {
        if (order.startsWith("rejected")) {
            throw new IllegalArgumentException("invalid: " + order);
        }
        DONE.countDown();
    }
}
