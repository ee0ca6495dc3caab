"""What a run that moves partitions leaves on a real broker."""

import json
import subprocess
import sys

from strongbox.roles.moves import admin_client


def test_a_broker_of_kafka_3_keeps_nothing_of_a_run(broker):
    """It takes a setting that it does not know, and would follow it once it is upgraded."""

    def run(frames):
        question = json.dumps({"servers": [broker.address], "keystore": "", "password": ""})
        words = [sys.executable, "-m", "strongbox.roles.moves.host.kafka_request_relay", question]
        return subprocess.run(
            words, input=frames, capture_output=True, text=True, check=True
        ).stdout

    relay = admin_client.BrokerRelay(run, [broker.address])
    seen = admin_client.fetch_assignment(relay)
    admin_client.set_brokers_cordoned(relay, seen, [1])
    assert admin_client.find_leftover_throttles(relay, seen).closed == [1]
    admin_client.set_brokers_cordoned(relay, seen, [1], closed=False)
    assert admin_client.find_leftover_throttles(relay, seen).closed == []
