"""The sequences' cluster in memory, with a client that is as unforgiving as confluent-kafka's.

A seed decides which partition's record comes next, and when a fetch is late or a callback runs.
"""

from __future__ import annotations

from collections import defaultdict
from random import Random
from threading import current_thread, main_thread
from time import sleep

from confluent_kafka import OFFSET_INVALID, KafkaError, KafkaException, Message, TopicPartition

from tests.support.clients.consumer_machine.topic import END, PARTITIONS, TOPIC, list_partitions


class SimulatedCluster:
    """`connect` replaces ``confluent_kafka.Consumer``, and `time` the library's clock."""

    def __init__(self, topic, seed):
        self.topic, self.chance, self.config = topic, Random(seed), {}
        self.committed = defaultdict(dict)  # by group and partition
        self.rivals_partitions = set()
        self.now = 0.0

    def time(self):
        return self.now

    def connect(self, config):
        return SimulatedClient(self, config)

    def read_committed(self, group):
        return [TopicPartition(TOPIC, *item) for item in self.committed[group].copy().items()]

    def set_committed(self, group, offsets):
        self.committed[group].update({it.partition: it.offset for it in offsets if it.offset >= 0})

    def start_rival(self, _):
        self.rivals_partitions = {*self.chance.sample(PARTITIONS, self.chance.choice([1, 2]))}
        return lambda: setattr(self, "rivals_partitions", set())


class SimulatedClient:
    """Auto-commit follows each stored offset at once, which is the worst case."""

    def __init__(self, cluster, config):
        assert config["enable.auto.offset.store"] is False
        assert config["auto.offset.reset"] == "earliest"
        self._cluster, self._chance, self._config = cluster, cluster.chance, config
        self._committed = cluster.committed[config["group.id"]]
        self._fetching = {}  # the assigned partitions, each with the offset to fetch next
        self._positions, self._stored = {}, {}
        self._paused, self._at_end = set(), set()
        self._callbacks, self._is_subscribed, self._is_closed = {}, False, False

    def poll(self, timeout):
        self._check_open()
        if self._chance.random() < 0.2:
            try:
                self._config["stats_cb"]("{}")
            except Exception:
                if not 0 <= timeout < 0.2:  # it polls on, and discards what arrives
                    self._take_record()
                raise
        if self._chance.random() < 0.3:
            self._rebalance()
        record = self._take_record() if self._chance.random() < 0.9 else None
        if self._chance.random() < 0.03 and current_thread() is not main_thread():
            sleep(0.002)  # lets another thread overtake this one
        if record is None:
            self._cluster.now += timeout
        return record

    def subscribe(self, _, **callbacks):
        self._callbacks, self._is_subscribed = callbacks, True

    def unsubscribe(self):
        self._is_subscribed = False

    def assign(self, partitions):
        self._remove([*self._fetching])
        self._paused.clear()
        self._add([item.partition for item in partitions])

    def assignment(self):
        self._check_open()
        return list_partitions(self._fetching)

    def position(self, partitions):
        numbers = [item.partition for item in partitions]
        return [
            TopicPartition(TOPIC, it, self._positions.get(it, OFFSET_INVALID)) for it in numbers
        ]

    def seek(self, item):
        self._check_assigned(item.partition)
        self._fetching[item.partition] = item.offset
        self._positions.pop(item.partition, None)
        self._at_end.discard(item.partition)

    def pause(self, partitions):
        self._paused |= {item.partition for item in partitions}

    def resume(self, partitions):
        self._paused -= {item.partition for item in partitions}

    def store_offsets(self, message=None, offsets=None):
        for partition, offset in _to_offsets(message, offsets).items():
            self._check_assigned(partition)
            self._stored[partition] = offset
        if self._config["enable.auto.commit"]:
            self._committed |= self._list_uncommitted()

    def commit(self, message=None, offsets=None, asynchronous=True):
        self._check_open()
        is_named = message is not None or offsets is not None
        chosen = _to_offsets(message, offsets) if is_named else self._list_uncommitted()
        if not chosen and not asynchronous:
            raise KafkaException(KafkaError(KafkaError._NO_OFFSET))
        self._committed |= chosen

    def close(self):
        if self._is_closed:
            return
        self._positions = dict.fromkeys(self._fetching, END)  # it discards its queue first
        try:
            if self._callbacks and self._fetching:
                self._revoke([*self._fetching])
        finally:
            self._is_closed = True

    def cluster_id(self, timeout):
        raise NotImplementedError

    def _take_record(self):
        ready = [it for it in self._fetching if it not in self._paused | self._at_end]
        if not ready:
            return None
        partition = self._chance.choice(ready)
        offset = self._cluster.topic.find_next(partition, self._fetching[partition])
        if self._fetching[partition] % 9 == 8:  # a transaction's marker moves the position
            self._positions[partition] = self._fetching[partition] = self._fetching[partition] + 1
            return self._take_record() if self._chance.random() < 0.5 else None
        if offset >= END:
            self._at_end.add(partition)
            if not self._config["enable.partition.eof"]:
                return self._take_record()
            return Message(TOPIC, partition, END, error=KafkaError(KafkaError._PARTITION_EOF))
        self._positions[partition] = self._fetching[partition] = offset + 1
        return Message(
            TOPIC, partition, offset, value=self._cluster.topic.stored[partition][offset]
        )

    def _rebalance(self):
        wanted = {*PARTITIONS} - self._cluster.rivals_partitions if self._is_subscribed else set()
        owned = {*self._fetching}
        if not self._callbacks or owned == wanted:
            return
        is_eager = self._config.get("partition.assignment.strategy") == "range"
        if leaving := owned if is_eager else owned - wanted:
            self._revoke(leaving)
            return
        try:
            self._callbacks["on_assign"](self, list_partitions(wanted - owned))
        finally:
            self._add(wanted - owned)

    def _revoke(self, partitions):
        try:
            self._callbacks["on_revoke"](self, list_partitions(partitions))
        finally:
            self._remove(partitions)

    def _add(self, partitions):
        self._fetching |= {it: self._committed.get(it, 0) for it in sorted(partitions)}

    def _remove(self, partitions):
        for partition in partitions:
            for by_partition in (self._fetching, self._positions, self._stored):
                by_partition.pop(partition, None)
            self._at_end.discard(partition)

    def _list_uncommitted(self):
        return {it: at for it, at in self._stored.items() if at > self._committed.get(it, -1)}

    def _check_assigned(self, partition):
        self._check_open()
        if partition not in self._fetching:
            raise KafkaException(KafkaError(KafkaError._STATE))

    def _check_open(self):
        if self._is_closed:
            raise RuntimeError("Consumer closed")


def _to_offsets(message, offsets):
    if message is not None:
        return {message.partition(): message.offset() + 1}
    return {item.partition: item.offset for item in offsets if item.offset >= 0}
