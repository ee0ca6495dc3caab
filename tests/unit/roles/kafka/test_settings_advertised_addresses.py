"""The addresses that brokers advertise behind a load balancer."""

import pytest

from strongbox.engine.settings import SettingsError
from strongbox.roles.kafka.settings import KafkaSettings

NAME, PORT = "kafka_client_advertised_name", "kafka_client_advertised_port"


def advertise(declared):
    settings = KafkaSettings.load({"kafka_archive": "kafka.tgz", "kafka_broker_id": 12} | declared)
    listener = settings.client_listeners[-1]
    return f"{listener.advertised_name}:{listener.advertised_port}"


def outside(address):
    return {"kafka_listeners": {"OUTSIDE": {"port": 9095, "advertised": address}}}


@pytest.mark.parametrize(
    ("declared", "address"),
    [
        ({NAME: "lb{id}.example.test"}, "lb12.example.test:9094"),
        ({NAME: "Kafka-NLB.example.test.", PORT: "90{id}"}, "kafka-nlb.example.test:9012"),
        (outside("Kafka-NLB.example.test:90{id}"), "kafka-nlb.example.test:9012"),
        (outside("b{id}.example.test.:443"), "b12.example.test:443"),
    ],
)
def test_id_capitals_and_a_final_dot_are_resolved(declared, address):
    assert advertise(declared) == address


@pytest.mark.parametrize(
    ("declared", "reason"),
    [
        ({NAME: "lb.example.test:90{id}"}, f"put the port into {PORT}"),
        ({PORT: "9000{id}"}, "65535"),
        (outside("lb_1.example.test"), "letters, digits"),
    ],
)
def test_unusable_address_is_refused_with_the_form_that_works(declared, reason):
    with pytest.raises(SettingsError, match=reason):
        advertise(declared)
