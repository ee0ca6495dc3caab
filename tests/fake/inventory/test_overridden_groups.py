"""A command names both places when one silently overrides the other, and keeps the value."""

import json
import os

import pytest

from strongbox.workflows.new import declaration, folder_template
from tests.fake.conftest import forked_run

INVENTORY = "inventories/shop.py"
RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
SMALL, LARGE = "kafka_heap = '2g'", "kafka_heap = '6g'"


@pytest.fixture
def run(tmp_path, ready):
    folder = tmp_path / "shop"
    files = declaration.render_host_files("shop", declaration.make_example_hosts(3))
    folder_template.write(folder, "premises", files)

    def run(additions, **variables):
        for name, text in [("all", f"custody_recipients = ['{RECIPIENT}']"), *additions.items()]:
            with (folder / (name if "/" in name else f"group_data/{name}.py")).open("a") as file:
                file.write(f"{text}\n")
        return forked_run(ready, tmp_path, ["strongbox", "ports"], variables, cwd=folder)

    return run


@pytest.mark.parametrize(
    ("additions", "message"),
    [
        (
            {"shop": SMALL, "brokers": LARGE},
            "kafka1, kafka2, kafka3: kafka_heap in group_data/shop.py overrides that in "
            "group_data/brokers.py: remove one",
        ),
        (
            {INVENTORY: "brokers = (brokers, {'kafka_min_insync_replicas': 1})"},
            f"in group_data/brokers.py overrides that in the group brokers of {INVENTORY}",
        ),
        (
            {
                INVENTORY: "all = ([it[0] for it in brokers], {'tls_store_type': 'pkcs12'})",
                "all": "tls_store_type = 'pem'",
            },
            "tls_store_type in group_data/all.py overrides that in the group all of",
        ),
        (
            {
                INVENTORY: "a = ['kafka1', 'kafka2']\nb = ['kafka2', 'kafka3']",
                "a": SMALL,
                "b": LARGE,
            },
            "kafka2: kafka_heap in group_data/b.py overrides that in group_data/a.py",
        ),
        (
            {INVENTORY: "rack = [('kafka1', {'kafka_broker_id': 9})]"},
            "kafka1: kafka_broker_id of its entry in rack overrides that of its entry in brokers",
        ),
        (
            {"all": "access_topics = {'a': {}}", "shop": "access_topics = {'b': {}}"},
            "in group_data/shop.py replaces that in group_data/all.py, and drops 'a'",
        ),
        ({"brokers": f"{SMALL}\n{LARGE}"}, "group_data/brokers.py, lines 6 and 7: kafka_heap is"),
        (
            {"brokers": "kafka_config = {'log.retention.hours': 1, 'log.retention.ms': 1}"},
            "kafka3: kafka_config: log.retention.hours=1 is ignored, as log.retention.ms=1",
        ),
    ],
)
def test_lost_declaration_gives_one_warning(run, additions, message):
    result = run(additions)
    (warning,) = result.stderr.splitlines()
    assert result.returncode == 0 and warning.startswith("warning: ") and message in warning


def test_narrower_group_and_file_of_another_cluster_give_no_warning(run):
    result = run(
        {
            INVENTORY: "large = ['kafka1']",
            "all": f"{LARGE}\nkafka_heap = '1g'",  # no host uses either
            "brokers": SMALL,
            "large": LARGE,
            "staging": f"{SMALL}\n{LARGE}",
        }
    )
    assert (result.returncode, result.stderr) == (0, "")


def test_discarded_entry_of_terraform_is_named(run, tmp_path):
    groups = {
        "controllers": [{"name": "a", "controller_id": 1001}],
        "brokers": [{"name": "a", "kafka_broker_id": 1}],
    }
    terraform = tmp_path / "terraform"
    terraform.write_text(f"#!/bin/sh\necho '{json.dumps({'hosts': {'value': groups}})}'\n")
    terraform.chmod(0o700)
    inventory = "del brokers, controllers\nall = ['@terraform/hosts.value']"
    result = run({INVENTORY: inventory}, PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert "which loses controller_id: give the host the same, complete entry" in result.stderr
