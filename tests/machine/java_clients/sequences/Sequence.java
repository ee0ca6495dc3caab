import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.common.errors.InterruptException;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.RecordDeserializationException;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.Deserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import strongbox.messages.DecryptingDeserializer;
import strongbox.messages.EncryptingSerde;
import strongbox.messages.PlaintextGuard;
import strongbox.messages.RefusedException;
import strongbox.messages.StoppedError;

/**
 * One consumer group that takes drawn steps. The rule: each record that the application has not
 * finished is delivered again.
 *
 * <p>The application finishes a record by processing it, or by seeking past it. It commits only
 * offsets that it has finished, and commits without offsets only when it has finished all that its
 * polls returned. With the guard, it may also commit and poll after an Error.
 *
 * <p>A seed fixes the draws, but not the broker's timing. So a failure prints its steps.
 */
final class Sequence implements Runnable {
    static final ThreadLocal<Sequence> CURRENT = new ThreadLocal<>();
    private static final int STEPS = 30;
    private static final Duration POLL = Duration.ofMillis(20);
    private static final int POLLS_PER_STEP = 15;

    private final Sequences all;
    private final String group;
    private final Random random;
    private final String protocol;
    private final List<String> steps = new ArrayList<>();
    private final List<Member> members = new ArrayList<>();
    /** Each partition's first record that is not finished. */
    private final long[] unfinished = new long[Sequences.PARTITIONS];
    private Member polling;
    private int started;
    private boolean hasFaults = true;

    private static final class Violation extends RuntimeException {
        Violation(String message) {
            super(message);
        }
    }

    /** Ends a poll that would block until its process is killed. */
    static final class Blocked extends Error {}

    /** The application's own deserializer. */
    public static final class Inner implements Deserializer<String> {
        @Override
        public String deserialize(String topic, byte[] message) {
            Sequence sequence = CURRENT.get();
            if (sequence.drawFault(2, "inner exception")) {
                throw new IllegalArgumentException();
            }
            if (sequence.drawFault(1, "inner error")) {
                throw new NoClassDefFoundError("a class of the application");
            }
            return new String(message, UTF_8);
        }
    }

    Sequence(Sequences all, int seed) {
        this.all = all;
        group = all.topic + "-" + seed;
        random = new Random(new Random(seed).nextLong());
        protocol = pick(all.protocols);
    }

    @Override
    public void run() {
        CURRENT.set(this);
        try {
            note(protocol);
            for (int step = 0; step < STEPS; step++) {
                takeStep();
            }
            List.copyOf(members).forEach(Member::close);
            readRest();
            all.counts.merge("passed", 1, Integer::sum);
        } catch (RuntimeException | Error failure) {
            all.counts.merge("failed", 1, Integer::sum);
            synchronized (System.out) {
                System.out.println(group + ": " + failure + ", after " + steps);
                if (!(failure instanceof Violation)) {
                    failure.printStackTrace(System.out);
                }
            }
            Thread.interrupted();
            members.forEach(Member::abandon);
        }
    }

    private void takeStep() {
        if (members.isEmpty() || members.size() == 1 && chance(6)) {
            start();
            return;
        }
        Member member = pick(members);
        if (chance(55)) {
            member.work();
            return;
        }
        switch (random.nextInt(12)) {
            case 0, 1, 2, 3 -> member.commit();
            case 4 -> member.seek();
            case 5 -> member.pauseOrResume();
            case 6 -> member.rejoin();
            case 7 -> member.wakeUp();
            case 8, 9 -> member.failAtRecord();
            case 10 -> member.close();
            default -> member.kill();
        }
    }

    /** A new consumer, without faults, must get all that is not finished. */
    private void readRest() {
        hasFaults = false;
        start();
        Member last = members.get(0);
        for (int partition = 0; partition < unfinished.length; partition++) {
            while (unfinished[partition] < Sequences.RECORDS) {
                last.work();
            }
        }
        last.close();
    }

    /** Starts a consumer with drawn settings, unless the library refuses them. */
    private void start() {
        Map<String, Object> properties = all.withOwnKeys(group + "-" + started++);
        properties.put("group.id", group);
        properties.put("auto.offset.reset", "earliest");
        properties.put("max.poll.records", hasFaults ? pick(List.of(1, 5, 14, 500)) : 500);
        properties.put("fetch.max.wait.ms", 50);
        properties.put("retry.backoff.ms", 10);
        properties.put("enable.metrics.push", false);
        properties.put("metric.reporters", "");
        properties.put("strongbox.deserializer", Inner.class.getName());
        if (protocol.equals("consumer")) {
            properties.put("group.protocol", "consumer");
        } else {
            properties.put("heartbeat.interval.ms", 100);
            // The group waits so long for a member that was closed while it joined.
            properties.put("session.timeout.ms", 2000);
        }
        if (protocol.equals("cooperative")) {
            properties.put("partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
        }
        boolean hasGuard = chance(80);
        if (hasGuard) {
            properties.put("interceptor.classes", PlaintextGuard.class.getName());
        }
        boolean autoCommits = drawFault(15, "auto-commit");
        if (!autoCommits || chance(50)) { // it is Kafka's default
            properties.put("enable.auto.commit", autoCommits);
        }
        properties.put("auto.commit.interval.ms", 20);
        String kind = pick(List.of("class", "object", "serde"));
        note(kind);
        try {
            members.add(new Member(create(kind, properties), hasGuard, autoCommits));
        } catch (KafkaException refusal) {
            if (!autoCommits || !(findRootCause(refusal) instanceof ConfigException)) {
                throw refusal;
            }
            note("refused settings");
        }
    }

    private static KafkaConsumer<byte[], String> create(String kind, Map<String, Object> properties) {
        Deserializer<String> values = null;
        if (kind.equals("class")) {
            properties.put("value.deserializer", DecryptingDeserializer.class);
        } else if (kind.equals("object")) {
            values = new DecryptingDeserializer<>(new Inner());
            values.configure(properties, false);
        } else {
            var inner = Serdes.serdeFrom(new StringSerializer(), new Inner());
            values = new EncryptingSerde<>(inner, properties).deserializer();
        }
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), values);
    }

    /** Called for each request to the key service. Returns whether that is down. */
    boolean drawOutage() {
        if (drawFault(10, "interrupt in an outage")) {
            Thread.currentThread().interrupt();
            return true;
        }
        if (drawFault(1, "wakeup in an outage")) {
            polling.consumer.wakeup();
            return true;
        }
        if (drawFault(3, "kill in an outage")) {
            polling.isKilled = true; // it gets nothing from this poll
        }
        return false;
    }

    private Map<TopicPartition, OffsetAndMetadata> fetchCommitted() {
        try {
            return all.admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        } catch (InterruptedException | ExecutionException failure) {
            throw new IllegalStateException(failure);
        }
    }

    private void requireFinished(Map<TopicPartition, OffsetAndMetadata> committed) {
        committed.forEach(
                (partition, offset) -> {
                    if (offset != null && offset.offset() > unfinished[partition.partition()]) {
                        throw lose(partition.partition(), offset.offset() + " is committed");
                    }
                });
    }

    private void finish(int partition, long offset) {
        if (offset > unfinished[partition]) {
            throw lose(partition, offset + " is delivered");
        }
        unfinished[partition] = Math.max(unfinished[partition], offset + 1);
    }

    private Violation lose(int partition, String how) {
        return new Violation("lost " + partition + "/" + unfinished[partition] + ", as " + how);
    }

    private static Throwable findRootCause(Throwable failure) {
        return failure.getCause() == null ? failure : findRootCause(failure.getCause());
    }

    private boolean drawFault(int percent, String name) {
        boolean occurs = hasFaults && chance(percent);
        if (occurs) {
            note(name);
        }
        return occurs;
    }

    private boolean chance(int percent) {
        return random.nextInt(100) < percent;
    }

    private <T> T pick(List<T> choices) {
        return choices.get(random.nextInt(choices.size()));
    }

    private void note(String event) {
        steps.add(event);
        all.counts.merge(event, 1, Integer::sum);
    }

    /** One instance of the application. */
    private final class Member implements ConsumerRebalanceListener {
        final KafkaConsumer<byte[], String> consumer;
        final boolean autoCommits;
        boolean isKilled;
        private final boolean hasGuard;
        /** What its polls have returned, and it has not processed. */
        private final Deque<ConsumerRecord<byte[], String>> received = new ArrayDeque<>();
        private boolean mayCommit = true;
        private boolean hasMetError;
        private boolean ignoresErrors;

        Member(KafkaConsumer<byte[], String> consumer, boolean hasGuard, boolean autoCommits) {
            this.consumer = consumer;
            this.hasGuard = hasGuard;
            this.autoCommits = autoCommits;
            consumer.subscribe(List.of(all.topic), this);
        }

        /** Polls, or processes some of what it has received. */
        void work() {
            if (received.isEmpty()) {
                poll();
                return;
            }
            note("process");
            int count = chance(60) ? received.size() : 1 + random.nextInt(received.size());
            for (; count > 0; count--) {
                var record = received.remove();
                if (!record.value().equals(record.partition() + "/" + record.offset())) {
                    throw new Violation("wrong value " + record.value());
                }
                finish(record.partition(), record.offset());
            }
        }

        private void poll() {
            note("poll");
            polling = this;
            Throwable failure = null;
            try {
                for (int count = 0; count < POLLS_PER_STEP; count++) {
                    consumer.poll(POLL).forEach(received::add);
                    if (!received.isEmpty() || isKilled) {
                        break;
                    }
                }
            } catch (RecordDeserializationException
                    | WakeupException
                    | InterruptException
                    | StoppedError
                    | NoClassDefFoundError expected) {
                failure = expected;
            } catch (Blocked blocked) {
                if (!hasMetError) {
                    throw new Violation("a poll blocks for no reason");
                }
                note("blocked poll");
                isKilled = true;
            }
            Thread.interrupted();
            if (isKilled) {
                kill();
            } else if (failure instanceof RecordDeserializationException unreadable) {
                handle(unreadable);
            } else if (failure instanceof Error && !ignoresErrors) {
                handleError();
            }
        }

        private void handle(RecordDeserializationException failure) {
            Throwable cause = failure.getCause();
            int partition = failure.topicPartition().partition();
            boolean isRefused = cause instanceof RefusedException;
            boolean isAtFault =
                    isRefused
                            ? Sequences.isDamaged(partition, failure.offset())
                            : cause instanceof IllegalArgumentException;
            if (!isAtFault) {
                throw new Violation("a handler would skip an intact record after " + cause);
            }
            if (!hasFaults || chance(60)) {
                note(isRefused ? "skip a refused record" : "skip after an inner exception");
                finish(partition, failure.offset());
                consumer.seek(failure.topicPartition(), failure.offset() + 1);
            } else if (chance(30)) {
                close();
            }
        }

        private void handleError() {
            note("error");
            hasMetError = true;
            if (!hasGuard || autoCommits) {
                mayCommit = false;
                close();
            } else if (chance(45)) {
                pollDespiteErrors();
            } else if (chance(80)) {
                note("commit after an error"); // as in a finally block
                commit();
                close();
            }
        }

        /** A loop that catches Throwable. Each poll goes on with a later record of the fetch. */
        private void pollDespiteErrors() {
            note("ignore errors");
            ignoresErrors = true;
            for (int count = 0; count <= Sequences.RECORDS && received.isEmpty(); count++) {
                poll();
                if (!members.contains(this)) {
                    return;
                }
            }
            commit();
            close();
        }

        /** The application throws in the middle of a batch. */
        void failAtRecord() {
            if (received.isEmpty()) {
                return;
            }
            note("exception in a batch");
            if (chance(50)) {
                close();
                return;
            }
            while (!received.isEmpty()) {
                var record = received.removeLast();
                var partition = new TopicPartition(all.topic, record.partition());
                if (consumer.assignment().contains(partition)) {
                    consumer.seek(partition, record.offset());
                }
            }
        }

        void commit() {
            commit(consumer.assignment(), chance(50));
        }

        private void commit(Collection<TopicPartition> partitions, boolean waits) {
            boolean namesOffsets = !received.isEmpty() || chance(30);
            note((waits ? "commitSync" : "commitAsync") + (namesOffsets ? " with offsets" : ""));
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            partitions.forEach(it -> offsets.put(it, new OffsetAndMetadata(unfinished[it.partition()])));
            try {
                if (waits && namesOffsets) {
                    consumer.commitSync(offsets);
                } else if (waits) {
                    consumer.commitSync();
                } else if (namesOffsets) {
                    consumer.commitAsync(offsets, (committed, failure) -> {});
                } else {
                    consumer.commitAsync((committed, failure) -> {});
                }
            } catch (CommitFailedException
                    | RebalanceInProgressException
                    | WakeupException
                    | InterruptException failure) {
                note("failed commit");
            }
        }

        void seek() {
            TopicPartition partition = pickPartition();
            if (partition == null) {
                return;
            }
            note("seek");
            int number = partition.partition();
            long offset = random.nextLong(Math.min(unfinished[number] + 2, Sequences.RECORDS) + 1);
            consumer.seek(partition, offset);
            unfinished[number] = Math.max(unfinished[number], offset);
            received.removeIf(record -> record.partition() == number);
        }

        void pauseOrResume() {
            TopicPartition partition = pickPartition();
            if (!consumer.paused().isEmpty()) {
                note("resume");
                consumer.resume(consumer.paused());
            } else if (partition != null) {
                note("pause");
                consumer.pause(List.of(partition));
            }
        }

        private TopicPartition pickPartition() {
            List<TopicPartition> assigned = new ArrayList<>(consumer.assignment());
            assigned.sort(Comparator.comparing(TopicPartition::partition));
            return assigned.isEmpty() ? null : pick(assigned);
        }

        void rejoin() {
            if (received.isEmpty() && !protocol.equals("consumer")) {
                note("enforceRebalance");
                consumer.enforceRebalance();
            }
        }

        void wakeUp() {
            note("wakeup");
            consumer.wakeup();
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            if (mayCommit && !isKilled && !partitions.isEmpty() && chance(50)) {
                note("commit at revocation");
                commit(partitions, true);
            }
        }

        @Override
        public void onPartitionsLost(Collection<TopicPartition> partitions) {}

        void close() {
            note("close");
            members.remove(this);
            consumer.close();
            requireFinished(fetchCommitted());
        }

        /** Nothing that it does from now on counts. It leaves its group only to save time. */
        void kill() {
            note("kill");
            requireFinished(fetchCommitted());
            members.remove(this);
            abandon();
        }

        void abandon() {
            isKilled = true;
            consumer.unsubscribe(); // so that it has no position to commit
            consumer.close();
        }
    }
}
