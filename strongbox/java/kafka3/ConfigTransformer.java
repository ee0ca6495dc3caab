package org.apache.kafka.common.config;

import java.util.Map;
import org.apache.kafka.common.config.provider.ConfigProvider;

/**
 * Replaces Kafka 3.9's class of this name, leaving references to files and variables unresolved.
 *
 * <p>Kafka 3.9 resolves the references in a request before it checks whether the sender may alter
 * anything, and its error message can quote the resolved value (CVE-2026-112375).
 */
public class ConfigTransformer {
    public ConfigTransformer(Map<String, ConfigProvider> unused) {}

    public ConfigTransformerResult transform(Map<String, String> configs) {
        return new ConfigTransformerResult(configs, Map.of());
    }
}
