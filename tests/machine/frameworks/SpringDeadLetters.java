import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.LinkedHashMap;
import java.util.Map;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.Serializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.support.serializer.DelegatingByTypeSerializer;
import org.springframework.kafka.support.serializer.ErrorHandlingDeserializer;
import org.springframework.kafka.support.serializer.JsonDeserializer;
import org.springframework.kafka.support.serializer.JsonSerializer;
import org.springframework.util.backoff.FixedBackOff;
import strongbox.messages.DecryptingDeserializer;
import strongbox.messages.Decryptor;
import strongbox.messages.EncryptingSerializer;

/** A listener container with dead letters, set up as docs/messages-java.md says. */
public class SpringDeadLetters {
    private static final String DELEGATE = "spring.deserializer.value.delegate.class";

    public record Order(String name, int amount) {}

    public static void main(String[] arguments) throws Exception {
        String topic = "shop-spring";
        Common.send(
                Common.properties(),
                topic,
                "{\"name\": \"" + Common.CANARY + "\", \"amount\": 12}",
                null,
                "{\"amount\": \"" + Common.CANARY + "\"}",
                "{\"name\": \"" + Common.CANARY + "\", \"amount\": -1}");

        Map<String, Object> properties =
                Common.properties(
                        "group.id", "billing",
                        "value.deserializer", ErrorHandlingDeserializer.class,
                        DELEGATE, DecryptingDeserializer.class,
                        "strongbox.deserializer", JsonDeserializer.class,
                        "spring.json.value.default.type", Order.class.getName());
        Map<Class<?>, Serializer<?>> byType = new LinkedHashMap<>();
        byType.put(byte[].class, new ByteArraySerializer());
        byType.put(Object.class, new JsonSerializer<>());
        var serializer = new EncryptingSerializer<>(new DelegatingByTypeSerializer(byType, true));
        var producers = new DefaultKafkaProducerFactory<String, Object>(properties, null, serializer);
        var recoverer = new DeadLetterPublishingRecoverer(new KafkaTemplate<>(producers));

        var listening = new ContainerProperties(topic);
        listening.setMessageListener(
                (MessageListener<String, Order>)
                        record -> {
                            if (record.value() != null && record.value().amount() < 0) {
                                throw new IllegalArgumentException("invalid: " + record.value());
                            }
                            Common.report(record.value());
                        });
        var consumers = new DefaultKafkaConsumerFactory<String, Order>(properties);
        var container = new KafkaMessageListenerContainer<>(consumers, listening);
        container.setCommonErrorHandler(new DefaultErrorHandler(recoverer, new FixedBackOff(0, 0)));
        container.start();
        var asBytes = Common.properties("strongbox.deserializer", ByteArrayDeserializer.class);
        var letters = Common.<byte[]>read(asBytes, topic + "-dlt", 2);
        container.stop();
        producers.destroy();
        byte[] unparsable = Decryptor.of(properties).decrypt(letters.get(0).value(), topic);
        Common.report(new String(unparsable, UTF_8));
        Common.report(new String(letters.get(1).value(), UTF_8));

        // The wrong way round: the error handler is the inner deserializer.
        properties.remove("group.id");
        properties.put("value.deserializer", DecryptingDeserializer.class);
        properties.put("strongbox.deserializer", ErrorHandlingDeserializer.class);
        properties.put(DELEGATE, JsonDeserializer.class);
        try {
            Common.report(Common.read(properties, topic, 4));
        } catch (RuntimeException e) {
            e.printStackTrace();
            Common.report(e.getCause().getMessage());
        }
    }
}
