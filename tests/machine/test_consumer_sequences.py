"""After any sequence of steps, Python's consumers deliver each unfinished record again.

`STRONGBOX_SEEDS=FIRST:END` chooses the sequences.
"""

from __future__ import annotations

import logging
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest
from strongbox_messages import Decryptor, Encryptor, delivery

from lab.dist.__main__ import KAFKA_4
from tests.machine.conftest import running
from tests.support.clients.age_settings import make_age_settings
from tests.support.clients.consumer_machine.real_cluster import BROKER_SETTINGS, RealCluster
from tests.support.clients.consumer_machine.sequence import raise_as_handler, run_sequence
from tests.support.clients.consumer_machine.simulated_cluster import SimulatedCluster
from tests.support.clients.consumer_machine.topic import TOPIC, Topic
from tests.support.execution.thorough import THOROUGH
from tests.support.local.software import jars

# An injected exception can come between a coroutine's creation and its start.
pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")


def choose_seeds(short, thorough):
    if chosen := os.environ.get("STRONGBOX_SEEDS"):
        return range(*map(int, chosen.split(":")))
    return range(thorough if THOROUGH else short)


@pytest.fixture
def settings(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(delivery, "RETRY_DELAY", 0)
    caplog.set_level(logging.ERROR, "strongbox_messages")
    former = signal.signal(signal.SIGUSR1, raise_as_handler)
    yield make_age_settings(tmp_path, TOPIC)
    signal.signal(signal.SIGUSR1, former)


def test_no_sequence_loses_a_record_with_a_simulated_client(settings, monkeypatch):
    topic, decryptor = Topic(Encryptor(settings)), Decryptor(settings)
    for seed in choose_seeds(400, 10_000):
        cluster = SimulatedCluster(topic, seed)
        monkeypatch.setattr(confluent_kafka, "Consumer", cluster.connect)
        monkeypatch.setattr(delivery, "monotonic", cluster.time)
        run_sequence(cluster, topic, decryptor, seed)


def test_no_sequence_loses_a_record_on_a_real_broker(settings, tmp_path):
    topic, decryptor = Topic(Encryptor(settings)), Decryptor(settings)
    with running(jars(KAFKA_4), tmp_path, BROKER_SETTINGS) as broker:
        cluster = RealCluster(broker, topic)
        with ThreadPoolExecutor(6) as threads:  # most of a sequence's time is spent waiting
            seeds = choose_seeds(18, 1000)
            [*threads.map(lambda seed: run_sequence(cluster, topic, decryptor, seed), seeds)]
