"""The manual's rule for offsets, from the application's side."""

from __future__ import annotations

import sys
from functools import partial

from tests.support.clients.consumer_machine.topic import PARTITIONS


class Model:
    """What the application has finished, and what it may get next. All lists are by partition."""

    def __init__(self, topic, stores_offsets):
        self._topic, self._stores_offsets = topic, stores_offsets
        self.finished = [0 for _ in PARTITIONS]  # no offset may be committed beyond these
        self.moved_on = [0 for _ in PARTITIONS]  # no poll may continue beyond these
        self.exact = {}  # where a partition must continue, unless a repetition is allowed
        self.at_most = {}  # where a seek has led, until the next record or rebalance
        self.last_batch, self.earlier_batch = [], []
        self.paused = set()
        self.passed = set()  # records that failed, and need not come again after a rebalance

    def finish_last_batch(self):
        for record in self.last_batch:
            self.move_on(record.partition(), record.offset() + 1, self._stores_offsets)
        self.last_batch, self.earlier_batch = [], self.last_batch or self.earlier_batch

    def leave_loop(self, unreached):
        """Note that these records of the last batch must come again."""
        identities = {*map(id, unreached)}
        for record in reversed(self.last_batch):
            if id(record) in identities:
                self.exact[record.partition()] = record.offset()
        for partition in PARTITIONS:  # those that were named earlier need not
            if self.finished[partition] > self.exact.get(partition, 0):
                self.exact.pop(partition, None)
        self.last_batch = [it for it in self.last_batch if id(it) not in identities]

    def move_on(self, partition, offset, is_finished=True):
        self.moved_on[partition] = max(self.moved_on[partition], offset)
        if is_finished:
            self.finished[partition] = max(self.finished[partition], offset)

    def receive(self, record):
        self._check_next(record)
        assert record.value() == self._topic.values[record.partition()][record.offset()]
        self.exact[record.partition()] = record.offset() + 1
        self.last_batch.append(record)

    def receive_failure(self, record):
        self._check_next(record)
        self.exact[record.partition()] = record.offset()

    def pass_failure(self, record):
        partition = record.partition()
        self.passed.add((partition, record.offset()))
        if self.exact.get(partition) == record.offset():
            self.exact[partition] += 1

    def seek(self, partition, offset):
        self.move_on(partition, offset)  # a seek forwards skips on purpose
        self.last_batch = [it for it in self.last_batch if it.partition() != partition]
        self.exact[partition] = self.at_most[partition] = offset

    def lose_positions(self, partitions=PARTITIONS):
        for partition in partitions:
            self.exact.pop(partition, None)
            self.at_most.pop(partition, None)

    def check_committed(self, offsets):
        for item in offsets:
            unfinished = self._topic.find_next(item.partition, self.finished[item.partition])
            assert item.offset <= unfinished, f"{item} is committed, but {unfinished} is unfinished"

    def is_complete(self):
        return all(self._topic.find_next(it, self.moved_on[it]) == sys.maxsize for it in PARTITIONS)

    def _check_next(self, record):
        partition, offset = record.partition(), record.offset()
        find_next = partial(self._topic.find_next, partition)
        ends = [it.offset() + 1 for it in self.last_batch if it.partition() == partition]
        reached = max([self.moved_on[partition], *ends])
        where = f"partition {partition} continued at {offset}"
        assert offset <= find_next(reached), f"{where}, and skipped {find_next(reached)}"
        assert offset <= find_next(self.at_most.pop(partition, offset)), f"{where} after a seek"
        expected = find_next(self.exact.get(partition, offset))
        if (partition, expected) in self.passed and offset != expected:
            expected = find_next(expected + 1)
        assert offset == expected, f"{where}, not at {expected}"
        assert partition not in self.paused, f"{where}, although it is paused"
