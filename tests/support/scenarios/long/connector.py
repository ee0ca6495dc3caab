"""A source connector beside a broker, which writes 1, 2, 3 and so on to the topic `numbers`."""

from tests.support.local.workers import NUMBERS
from tests.support.scenarios import kraft as support

_CONNECTOR = {
    "plugin": "numbers",
    "class": NUMBERS,
    "produces": ["numbers"],
    "settings": {
        "topic": "numbers",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "exactly.once.support": "required",
        "transaction.boundary": "interval",
        "transaction.boundary.interval.ms": 3000,
        "producer.override.linger.ms": 3000,
    },
}


def declare_connector(cluster):
    cluster.declare(
        "connect",
        connect_beside_broker=True,
        connect_plugins={"numbers": {"archive": support.build_plugin(cluster)}},
        connectors={"numbers": _CONNECTOR},
    )
    support.declare_more(cluster, access_topics={"numbers": {"partitions": 1}})
