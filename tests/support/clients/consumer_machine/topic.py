"""The topic that all sequences read."""

from __future__ import annotations

import sys
from random import Random

from confluent_kafka import TopicPartition

TOPIC, PARTITIONS = "drawn", range(3)
END = 45  # of each partition


class Topic:
    """It has tombstones and records that readers refuse. Transactions leave gaps in its offsets.

    :ivar transactions: each one's records as ``(partition, stored value)``, and whether it aborts.
    :ivar stored: the stored values of committed transactions, by partition and offset.
    :ivar values: what the application is to get instead; False for a refused record.
    """

    def __init__(self, encryptor):
        self.transactions = []
        self.stored, self.values = [{} for _ in PARTITIONS], [{} for _ in PARTITIONS]
        chance = Random(0)
        for first in range(0, END, 9):  # eight records and a marker
            records, is_aborted = [], first == 18
            for offset in range(first, first + 8):
                for partition in PARTITIONS:
                    text = f"{partition}.{offset}".encode()
                    (value,) = chance.choices([text, None, False], [20, 1, 1])
                    stored = text if value is False else encryptor.encrypt(value, TOPIC)
                    records.append((partition, stored))
                    if not is_aborted:
                        self.stored[partition][offset] = stored
                        self.values[partition][offset] = value
            self.transactions.append((records, is_aborted))

    def find_next(self, partition, offset):
        """Return the offset of the first record from *offset* on, or one beyond all."""
        return min((at for at in self.values[partition] if at >= offset), default=sys.maxsize)


def list_partitions(numbers=PARTITIONS):
    return [TopicPartition(TOPIC, partition) for partition in sorted(numbers)]
