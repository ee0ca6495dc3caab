package strongbox;

import com.yammer.metrics.core.Counter;
import com.yammer.metrics.core.MetricName;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.message.ProduceRequestData.PartitionProduceData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.requests.ProduceRequest;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Keeps plaintext out of encrypted topics, by checking a Produce request once it is authorized.
 * Replication and transaction markers use other requests, and are not checked.
 *
 * <p>An exception gives the producer a message, but fails the whole request. So if the request has
 * other partitions, the refused ones lose their batches, for which Kafka answers INVALID_RECORD too.
 */
final class PlaintextFilter {
    private static final Logger LOG = LoggerFactory.getLogger(PlaintextFilter.class);
    /** In earlier versions, Kafka reports success for a partition without a batch. */
    private static final int FIRST_VERSION_THAT_NEEDS_A_BATCH = 3;

    private final EncryptedTopics topics;
    private final Counter refusedBatches =
            KafkaYammerMetrics.defaultRegistry()
                    .newCounter(new MetricName("strongbox", "Messages", "Refused"));
    private volatile boolean hasLoggedFailure;

    PlaintextFilter(EncryptedTopics topics) {
        this.topics = topics;
    }

    /**
     * Returns the authorizer's results. If the request cannot be read, encrypted topics are denied.
     *
     * @param audit gets the topic and the cause of each refusal
     * @throws InvalidRecordException if all of the request is refused
     */
    List<AuthorizationResult> apply(
            AuthorizableRequestContext context,
            List<Action> actions,
            List<AuthorizationResult> results,
            BiConsumer<String, String> audit) {
        if (context.requestType() != ApiKeys.PRODUCE.id) {
            return results;
        }
        Map<String, ValueFormat> formats = findEncryptedTopics(actions, results);
        if (formats.isEmpty()) {
            return results;
        }
        try {
            filter((ProduceRequest) CurrentRequest.get(), formats, audit);
            return results;
        } catch (InvalidRecordException refused) {
            throw refused;
        } catch (ReflectiveOperationException | RuntimeException | LinkageError failed) {
            logFailure(failed);
            List<AuthorizationResult> denied = new ArrayList<>(results);
            for (int index = 0; index < actions.size(); index++) {
                String topic = actions.get(index).resourcePattern().name();
                if (formats.containsKey(topic)) {
                    denied.set(index, AuthorizationResult.DENIED);
                    refusedBatches.inc();
                    audit.accept(topic, "a request that this Kafka release does not let it check");
                }
            }
            return denied;
        }
    }

    private Map<String, ValueFormat> findEncryptedTopics(
            List<Action> actions, List<AuthorizationResult> results) {
        Map<String, ValueFormat> formats = new HashMap<>();
        for (int index = 0; index < actions.size(); index++) {
            var resource = actions.get(index).resourcePattern();
            if (resource.resourceType() == ResourceType.TOPIC
                    && results.get(index) == AuthorizationResult.ALLOWED) {
                ValueFormat format = topics.findFormat(resource.name());
                if (format != null) {
                    formats.put(resource.name(), format);
                }
            }
        }
        return formats;
    }

    private void filter(
            ProduceRequest request,
            Map<String, ValueFormat> formats,
            BiConsumer<String, String> audit)
            throws ReflectiveOperationException {
        BatchCheck check = new BatchCheck();
        String message = null;
        boolean hasOthers = false;
        for (var topic : request.data().topicData()) {
            String name = ProduceData.findName(topic);
            ValueFormat format = formats.get(name);
            for (var partition : topic.partitionData()) {
                if (name == null) {
                    erase(partition); // Kafka may have known the ID a moment ago
                }
                Refusal refusal =
                        format == null ? null : check.check(ProduceData.batches(partition), format);
                if (refusal == null) {
                    hasOthers = true;
                    continue;
                }
                erase(partition);
                message = message == null ? refusal.describe(name) : message;
                if (partition.index() >= 0) { // `verify` probes with one that cannot exist
                    refusedBatches.inc();
                    audit.accept(name, refusal.cause);
                }
            }
        }
        boolean canRefusePart = request.version() >= FIRST_VERSION_THAT_NEEDS_A_BATCH;
        if (message != null && !(hasOthers && canRefusePart)) {
            throw new InvalidRecordException(message);
        }
    }

    /** Also overwrites the batches, in case that Kafka has already taken them from the request. */
    private static void erase(PartitionProduceData partition) {
        ByteBuffer batches = ProduceData.batches(partition);
        int start = batches.arrayOffset();
        Arrays.fill(batches.array(), start + batches.position(), start + batches.limit(), (byte) 0);
        ProduceData.removeBatches(partition);
    }

    private void logFailure(Throwable failure) {
        if (!hasLoggedFailure) {
            hasLoggedFailure = true;
            LOG.error(
                    "Writes to encrypted topics are denied, as they cannot be checked for plaintext:"
                            + " use a Kafka release that this strongbox supports",
                    failure);
        }
    }
}
