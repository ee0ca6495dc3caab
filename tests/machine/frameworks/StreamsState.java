import java.util.Properties;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.LogAndContinueExceptionHandler;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.springframework.kafka.support.serializer.JsonSerde;
import strongbox.messages.EncryptingSerde;
import strongbox.messages.PlaintextGuard;

/** Aggregates into a RocksDB store, which a second instance restores from the changelog. */
public class StreamsState {
    public record Order(String name, int amount) {}

    public static void main(String[] arguments) throws Exception {
        String order = "{\"name\": \"" + Common.CANARY + "\", \"amount\": %s}";
        String unparsable = order.formatted('"' + Common.CANARY + '"');
        Common.send(Common.properties(), "shop-in", order.formatted(1), unparsable);
        run("state-1", 1);
        Common.send(Common.properties(), "shop-in", order.formatted(2));
        run("state-2", 2);
    }

    private static void run(String stateDirectory, int results) {
        Properties properties = new Properties();
        properties.putAll(
                Common.properties(
                        "application.id", "shop",
                        "group.instance.id", "one", // the second takes over without a timeout
                        "state.dir", stateDirectory,
                        "statestore.cache.max.bytes", 0,
                        "interceptor.classes", PlaintextGuard.class.getName(),
                        "default.key.serde", Serdes.StringSerde.class,
                        "default.value.serde", EncryptingSerde.class,
                        "default.deserialization.exception.handler",
                                LogAndContinueExceptionHandler.class));
        properties.keySet().removeIf(name -> name.toString().matches("(key|value)\\..*"));
        Serde<Order> orders = new EncryptingSerde<>(new JsonSerde<>(Order.class), properties);
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("shop-in", Consumed.with(Serdes.String(), orders))
                .groupBy((key, order) -> "all")
                .aggregate(
                        () -> "",
                        (key, order, all) -> all + order.name() + order.amount(),
                        Materialized.as("names"))
                .toStream()
                .to("shop-out");
        try (KafkaStreams streams = new KafkaStreams(builder.build(), properties)) {
            streams.start();
            Common.report(
                    Common.read(Common.properties(), "shop-out", results).get(results - 1).value());
        }
    }
}
