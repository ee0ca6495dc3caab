package strongbox;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import org.apache.kafka.common.network.KafkaChannel;
import org.apache.kafka.common.network.KafkaChannel.ChannelMuteEvent;
import org.apache.kafka.common.network.KafkaChannel.ChannelMuteState;
import org.apache.kafka.common.network.Selector;
import org.apache.kafka.common.requests.ProduceRequest;

/**
 * Lets a network thread read a connection's next request as soon as a produce request is appended.
 * So several requests share a flush and a follower's fetch, where Kafka would handle one at a time.
 *
 * <p>A connection's appends still happen one after the other, and its responses leave in order. Any
 * other request starts only after all earlier responses. So does a transaction's produce request,
 * which Kafka may append after its handler has returned.
 *
 * <p>Kafka expects a muted connection when it sends a response, and unmutes it afterwards. {@link
 * #advance} sets the right state before the thread reads again.
 */
final class ProducePipeline {
    /** A produce request whose response has not been sent. */
    private static final class Slot {
        Object request;
        Lane lane;
        Object response;
        // The first round after its append; null until then.
        volatile CompletableFuture<Boolean> round;
    }

    /** A connection that has slots, or is throttled for them. Only the network thread uses it. */
    private static final class Lane {
        KafkaChannel connection;
        final Deque<Slot> slots = new ArrayDeque<>();
        final Set<Object> throttledRequests = new HashSet<>();
        // Of another kind. Kafka gets it when the lane ends.
        Object heldRequest;
    }

    // An idempotent producer has no more requests in flight.
    private static final int DEPTH = 5;

    private final Selector selector;
    private final GroupCommit commit;
    private final RequestTap tap;
    private final Map<Object, Slot> slots = new ConcurrentHashMap<>();
    private final Map<String, Lane> lanes = new HashMap<>();
    private final Queue<Lane> changed = new ConcurrentLinkedQueue<>();
    private final List<Lane> sending = new ArrayList<>();

    ProducePipeline(Selector selector, GroupCommit commit, RequestTap tap) {
        this.selector = selector;
        this.commit = commit;
        this.tap = tap;
    }

    /** Notes a request that has just been read, and returns whether it may be handled now. */
    boolean admit(Object request) {
        String id = CurrentRequest.readContext(request).connectionId;
        if (CurrentRequest.readBody(request) instanceof ProduceRequest produce
                && produce.acks() != 0
                && produce.transactionalId() == null) {
            Slot slot = new Slot();
            slot.request = request;
            slot.lane = lanes.computeIfAbsent(id, this::beginLane);
            slot.lane.slots.add(slot);
            slots.put(request, slot);
            return true;
        }
        Lane lane = lanes.get(id);
        if (lane != null) {
            lane.heldRequest = request;
        }
        return lane == null;
    }

    /** Starts the flush of a request's records, and lets the next request be read. */
    void noteHandled(Object request) {
        Slot slot = slots.get(request);
        if (slot != null && slot.round == null) {
            slot.round = commit.requestRound();
            changed.add(slot.lane);
            selector.wakeup();
        }
    }

    /** Returns the round that a response must wait for, which may have ended already. */
    CompletableFuture<Boolean> findRound(Object request) {
        noteHandled(request); // with acks=1, the handler is still at work
        Slot slot = slots.get(request);
        return slot != null ? slot.round : commit.requestRound();
    }

    /** Returns whether it keeps this response, instead of leaving it to Kafka now. */
    boolean keep(Object response) {
        Object request = KafkaLogs.read(response, "request");
        String id = CurrentRequest.readContext(request).connectionId;
        Lane lane = lanes.get(id);
        if (lane == null) {
            return findConnection(id) == null; // Kafka would warn of each one whose client has left
        }
        changed.add(lane);
        switch (response.getClass().getSimpleName()) {
            case "SendResponse" -> slots.get(request).response = response;
            case "StartThrottlingResponse" -> lane.throttledRequests.add(request);
            case "EndThrottlingResponse" -> lane.throttledRequests.remove(request);
            default -> {
                return false; // it closes the connection
            }
        }
        return true;
    }

    /** Returns a response to send, or null once each connection is muted or not as it should be. */
    Object advance() {
        for (Lane lane = changed.poll(); lane != null; lane = changed.poll()) {
            Object response = lanes.get(lane.connection.id()) == lane ? advance(lane) : null;
            if (response != null) {
                changed.add(lane);
                return response;
            }
        }
        changed.addAll(sending); // for the thread's next turn
        sending.clear();
        return null;
    }

    private Object advance(Lane lane) {
        if (findConnection(lane.connection.id()) == null) {
            discard(lane);
        } else if (lane.connection.hasSend()) {
            sending.add(lane);
        } else if (!lane.slots.isEmpty() && lane.slots.getFirst().response != null) {
            setReading(lane.connection, false);
            return slots.remove(lane.slots.removeFirst().request).response;
        } else if (!lane.throttledRequests.isEmpty()) {
            setReading(lane.connection, false);
        } else if (lane.slots.isEmpty()) {
            endLane(lane);
        } else {
            boolean isAppended = lane.slots.getLast().round != null;
            setReading(lane.connection, isAppended && lane.heldRequest == null && lane.slots.size() < DEPTH);
        }
        return null;
    }

    private Lane beginLane(String id) {
        Lane lane = new Lane();
        lane.connection = findConnection(id);
        Reauthentication.postpone(lane.connection);
        return lane;
    }

    /** Leaves the connection to Kafka, in the state that it expects. */
    private void endLane(Lane lane) {
        lanes.remove(lane.connection.id());
        Reauthentication.allow(lane.connection);
        try {
            if (lane.heldRequest == null || Reauthentication.begin(lane.connection, lane.heldRequest)) {
                setReading(lane.connection, true);
            } else {
                setReading(lane.connection, false);
                tap.putAdmitted(lane.heldRequest);
            }
        } catch (IOException | RuntimeException refusedLogin) {
            tap.closeConnection(lane.heldRequest);
        }
    }

    private void discard(Lane lane) {
        lanes.remove(lane.connection.id());
        lane.slots.forEach(slot -> slots.remove(slot.request));
        if (lane.heldRequest != null) {
            KafkaLogs.read(lane.heldRequest, "releaseBuffer");
        }
    }

    private KafkaChannel findConnection(String id) {
        KafkaChannel open = selector.channel(id);
        return open != null ? open : selector.closingChannel(id);
    }

    private void setReading(KafkaChannel connection, boolean isWanted) {
        boolean isMuted = connection.muteState() == ChannelMuteState.MUTED_AND_RESPONSE_PENDING;
        if (isWanted && isMuted) {
            connection.handleChannelMuteEvent(ChannelMuteEvent.RESPONSE_SENT);
            selector.unmute(connection.id());
        } else if (!isWanted && !isMuted) {
            selector.mute(connection.id());
            connection.handleChannelMuteEvent(ChannelMuteEvent.REQUEST_RECEIVED);
        }
    }
}
