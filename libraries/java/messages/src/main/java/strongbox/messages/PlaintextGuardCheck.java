package strongbox.messages;

import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;

/**
 * Refuses to create a producer that has neither {@link EncryptingSerializer} nor
 * {@link PlaintextGuard}, as when an application replaces the bundle's {@code interceptor.classes}.
 *
 * <p>Writers' bundles list it in {@code metric.reporters}, because a producer shows its final
 * properties to those classes. It reports no metrics.
 */
public final class PlaintextGuardCheck implements MetricsReporter {
    private boolean isGuarded;

    @Override
    public void configure(Map<String, ?> properties) {
        Object interceptors = properties.get("interceptor.classes");
        isGuarded =
                PlaintextGuard.hasEncryptingSerializer(properties)
                        || PlaintextGuard.namesClass(interceptors, PlaintextGuard.class);
    }

    /** Kafka would replace an exception of {@link #configure} with a NullPointerException. */
    @Override
    public void init(List<KafkaMetric> metrics) {
        if (!isGuarded && Callers.isProducer()) {
            throw new ConfigException(
                    "this producer could send plaintext to an encrypted topic, as it replaces both "
                            + "the serializer and the interceptor of its bundle: "
                            + PlaintextGuard.ADD_GUARD);
        }
    }

    @Override
    public void metricChange(KafkaMetric metric) {}

    @Override
    public void metricRemoval(KafkaMetric metric) {}

    @Override
    public void close() {}
}
