package org.apache.kafka.image;

import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.common.metadata.RemoveUserScramCredentialRecord;
import org.apache.kafka.common.metadata.UserScramCredentialRecord;
import org.apache.kafka.metadata.ScramCredentialData;
import org.apache.kafka.server.common.MetadataVersion;

/**
 * Replaces Kafka's class of this name, which can lose SCRAM users.
 *
 * <p>Kafka's class drops a mechanism as soon as a removal leaves it without users, and with it the
 * users that the same delta has yet to add. A server that starts reads many records into one delta.
 */
public final class ScramDelta {
    private final ScramImage image;

    /** By mechanism and user; empty for a removal. */
    private final Map<ScramMechanism, Map<String, Optional<ScramCredentialData>>> changes = new HashMap<>();

    public ScramDelta(ScramImage image) {
        this.image = image;
    }

    public ScramImage image() {
        return image;
    }

    public Map<ScramMechanism, Map<String, Optional<ScramCredentialData>>> changes() {
        return changes;
    }

    public void replay(UserScramCredentialRecord record) {
        changesOf(ScramMechanism.fromType(record.mechanism()))
                .put(record.name(), Optional.of(ScramCredentialData.fromRecord(record)));
    }

    public void replay(RemoveUserScramCredentialRecord record) {
        changesOf(ScramMechanism.fromType(record.mechanism())).put(record.name(), Optional.empty());
    }

    /** Removes the credentials that the replayed snapshot did not have. */
    public void finishSnapshot() {
        image.mechanisms().forEach((mechanism, users) -> {
            for (String name : users.keySet()) {
                changesOf(mechanism).putIfAbsent(name, Optional.empty());
            }
        });
    }

    public void handleMetadataVersionChange(MetadataVersion version) {}

    public ScramImage apply() {
        Map<ScramMechanism, Map<String, ScramCredentialData>> result = new HashMap<>();
        for (ScramMechanism mechanism : ScramMechanism.values()) {
            Map<String, ScramCredentialData> users =
                    new HashMap<>(image.mechanisms().getOrDefault(mechanism, Map.of()));
            changes.getOrDefault(mechanism, Map.of())
                    .forEach((name, credential) -> users.compute(name, (key, old) -> credential.orElse(null)));
            if (!users.isEmpty()) {
                result.put(mechanism, users);
            }
        }
        return new ScramImage(result);
    }

    @Override
    public String toString() {
        return "ScramDelta(mechanisms=" + changes.keySet() + ")";
    }

    private Map<String, Optional<ScramCredentialData>> changesOf(ScramMechanism mechanism) {
        return changes.computeIfAbsent(mechanism, key -> new HashMap<>());
    }
}
