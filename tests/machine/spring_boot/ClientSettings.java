import java.lang.reflect.Method;
import java.util.List;
import java.util.Map;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ApplicationContext;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.ProducerFactory;

/** Starts Spring Boot with each of the FILES, and prints what it gives to Kafka's clients. */
@EnableAutoConfiguration
public class ClientSettings {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            try (var context =
                    SpringApplication.run(
                            ClientSettings.class, "--spring.config.location=file:" + file)) {
                ProducerFactory<?, ?> producers = context.getBean(ProducerFactory.class);
                ConsumerFactory<?, ?> consumers = context.getBean(ConsumerFactory.class);
                print(file, "producer", producers.getConfigurationProperties());
                print(file, "consumer", consumers.getConfigurationProperties());
                print(file, "admin", context.getBean(KafkaAdmin.class).getConfigurationProperties());
                print(file, "streams", buildStreamsProperties(context));
            }
        }
    }

    /** The class and the parameters of this method differ between releases. */
    private static Map<?, ?> buildStreamsProperties(ApplicationContext context) throws Exception {
        for (String name : context.getBeanDefinitionNames()) {
            for (Method method : context.getType(name).getMethods()) {
                if (method.getName().equals("buildStreamsProperties")) {
                    var nulls = new Object[method.getParameterCount()];
                    return (Map<?, ?>) method.invoke(context.getBean(name), nulls);
                }
            }
        }
        throw new IllegalStateException("there are no KafkaProperties");
    }

    private static void print(String file, String client, Map<?, ?> settings) {
        settings.forEach(
                (name, value) ->
                        System.out.println(
                                String.join("\t", "result", file, client, "" + name, format(value))));
    }

    private static String format(Object value) {
        if (value instanceof List<?> items) {
            return String.join(",", items.stream().map(String::valueOf).toList());
        }
        return value instanceof Class<?> type ? type.getName() : String.valueOf(value);
    }
}
