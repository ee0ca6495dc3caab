package org.apache.kafka.common.config;

import java.util.Map;
import org.apache.kafka.common.config.provider.ConfigProvider;

/**
 * In place of Kafka's own: values that refer to a file or variable stay as they are.
 *
 * <p>Kafka 3.9 reads what a request refers to before it asks whether the sender may change anything,
 * and its refusal can quote it (CVE-2026-112375).
 */
public class ConfigTransformer {
    public ConfigTransformer(Map<String, ConfigProvider> unused) {}

    public ConfigTransformerResult transform(Map<String, String> configs) {
        return new ConfigTransformerResult(configs, Map.of());
    }
}
