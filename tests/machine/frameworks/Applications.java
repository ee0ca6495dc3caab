import java.io.FileReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Suppressed;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import strongbox.messages.EncryptingSerde;

/** Spring and Streams applications that run until they fail: PROPERTIES KIND TOPIC */
public class Applications {
    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        properties.load(new FileReader(arguments[0]));
        if (arguments[1].equals("spring")) {
            listen(properties, arguments[2]);
            return;
        }
        StreamsBuilder builder = new StreamsBuilder();
        build(builder, arguments[1], arguments[2], properties);
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }

    private static void listen(Properties properties, String topic) {
        Map<String, Object> all = new HashMap<>();
        properties.forEach((name, value) -> all.put((String) name, value));
        var listening = new ContainerProperties(topic);
        listening.setMessageListener(
                (MessageListener<String, String>) record -> System.out.println(record.value()));
        var consumers = new DefaultKafkaConsumerFactory<String, String>(all);
        var container = new KafkaMessageListenerContainer<>(consumers, listening);
        Runtime.getRuntime().addShutdownHook(new Thread(container::stop));
        container.start();
    }

    private static void build(
            StreamsBuilder builder, String kind, String topic, Properties properties) {
        var text = Serdes.String();
        if (kind.equals("count-plaintext")) {
            print(builder.stream(topic, Consumed.with(text, text)).groupByKey().count());
            return;
        }
        KStream<String, String> orders = builder.stream(topic);
        switch (kind) {
            case "streams" -> orders.foreach((key, order) -> System.out.println(order));
            case "count" -> print(orders.groupByKey().count());
            case "regroup" ->
                    print(orders.groupBy((key, order) -> "all", Grouped.with(text, text)).count());
            case "wrapped" -> {
                var counts = new EncryptingSerde<>(Serdes.Long(), properties);
                Duration minute = Duration.ofMinutes(1);
                KTable<String, String> table = orders.toTable();
                KTable<String, String> other = orders.mapValues(order -> order).toTable();
                table.suppress(
                        Suppressed.untilTimeLimit(minute, Suppressed.BufferConfig.unbounded()));
                orders.leftJoin(
                        orders.filter((key, order) -> false),
                        (left, right) -> left,
                        JoinWindows.ofTimeDifferenceWithNoGrace(minute));
                print(
                        table.leftJoin(other, order -> "absent", (left, right) -> left)
                                .groupBy((key, order) -> KeyValue.pair("all", order))
                                .count(Materialized.with(text, counts)));
            }
            default -> throw new IllegalArgumentException(kind);
        }
    }

    private static void print(KTable<String, Long> counts) {
        counts.toStream().foreach((key, count) -> System.out.println("count: " + count));
    }
}
