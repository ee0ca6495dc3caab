"""The sequences' cluster: a real broker, with confluent-kafka's own client."""

from __future__ import annotations

from threading import Event, Thread

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.clients.consumer_machine.topic import PARTITIONS, TOPIC, list_partitions
from tests.support.execution.speed import HANGS_S, until

#: Rebalances then take a fraction of a second.
BROKER_SETTINGS = """
group.initial.rebalance.delay.ms = 0
group.consumer.assignment.interval.ms = 0
group.consumer.min.heartbeat.interval.ms = 50
group.consumer.heartbeat.interval.ms = 50
group.consumer.min.session.timeout.ms = 10000
group.consumer.session.timeout.ms = 10000
"""


class RealCluster:
    def __init__(self, broker, topic):
        broker.create_topics(NewTopic(TOPIC, len(PARTITIONS)))
        self.config = {"bootstrap.servers": broker.address, "log_level": 0}
        self._admin = AdminClient(self.config)
        producer = Producer(self.config | {"transactional.id": TOPIC})
        producer.init_transactions(HANGS_S)
        for records, is_aborted in topic.transactions:
            producer.begin_transaction()
            for partition, value in records:
                producer.produce(TOPIC, value, partition=partition)
            assert producer.flush(HANGS_S) == 0
            (producer.abort_transaction if is_aborted else producer.commit_transaction)(HANGS_S)
        # The admin client can crash if it asks for offsets before their topic exists.
        with Consumer(self.config | {"group.id": "first"}) as consumer:
            until(lambda: _has_answered(consumer), "the group coordinator")

    def read_committed(self, group):
        request = [ConsumerGroupTopicPartitions(group)]
        return self._admin.list_consumer_group_offsets(request)[group].result().topic_partitions

    def set_committed(self, group, offsets):
        request = [ConsumerGroupTopicPartitions(group, offsets)]
        self._admin.alter_consumer_group_offsets(request)[group].result()

    def start_rival(self, config):
        """Start another member of the group, which commits nothing. Return what makes it leave."""
        leaving = Event()

        def take_partitions():
            with Consumer(config | {"enable.auto.commit": False}) as consumer:
                consumer.subscribe([TOPIC])
                while not leaving.is_set():
                    consumer.consume(200, 0.02)

        Thread(target=take_partitions).start()
        return leaving.set  # not joined: it may wait for a rebalance, and so for the application


def _has_answered(consumer):
    try:
        return bool(consumer.committed(list_partitions(), HANGS_S))
    except KafkaException:
        return False
