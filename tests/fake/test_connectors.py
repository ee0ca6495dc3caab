"""What `deploys/connectors.py` says of a comparison, and `strongbox connectors` of all that run."""

import json

import pytest
from pyrage import x25519

from strongbox.roles.messages import signing_keys
from tests.fake.conftest import ended
from tests.fake.recorded_certificates import Recorded
from tests.unit.tls_support import canary

CONNECTORS = "deploys/connectors.py"
LIST = ("-m", "strongbox", "connectors", "-i")
SECRETS = "/srv/strongbox/kafka-connect/secrets kafka-connect"
SHOP = {"class": "a.Source", "produces": ["shop.*"]}


@pytest.fixture
def workers(inventory, tmp_path):
    """Two, with a connector that has a secret."""
    secret = tmp_path / "password"
    secret.touch(0o600)
    secret.write_text(canary())
    inventory.groups["connect"] = [
        (f"@fake/connect{number}", {"common_hostname": f"connect{number}"}) for number in (1, 2)
    ]
    source = SHOP | {"secrets": {"password": {"file": str(secret)}}}
    software = {"kafka_archive": str(inventory.archive), "kafka_archive_sha512": "0" * 128}
    inventory.everywhere(connectors={"shop-db": source}, **software)
    answer(inventory)
    return secret.read_text()


def answer(inventory, kept=(1, 1), **changed):
    """:param kept: number of the secret that each worker has."""
    said = {"changes": [], "refused": [], "others": [], "rest": [], "kept": 1}
    for number, latest in enumerate(kept, 1):
        inventory.data(f"connect{number}")["fake_responses"] = {
            f"look {SECRETS}": json.dumps({"shop-db": {"all": [latest], "same": [latest]}}),
            f"old {SECRETS}": '{"old": []}',
            "}' compare": json.dumps(said | changed),
            "}' look": json.dumps({"connectors": changed.get("there", [])}),
        }


def test_the_difference_is_shown_and_no_secret(inventory, pyinfra, workers):
    answer(inventory, (2, 1), changes=["+ shop-db: topic=a"], others=["old"], rest=["copy"])
    said = ended(
        pyinfra(inventory, CONNECTORS, "--dry", "-v"), 0,
        "+ shop-db: topic=a",
        "write the secrets of shop-db",
        "undeclared connectors, which are kept: old",
        "paused or stopped, and not resumed: copy",
    )  # fmt: skip
    assert workers not in said


def test_a_refusal_comes_before_any_change(inventory, pyinfra, workers):
    answer(inventory, changes=["+ connector shop-db"], refused=["shop-db: topic is missing"])
    ended(pyinfra(inventory, CONNECTORS, "-y"), 1, "shop-db: topic is missing", "Nothing was chang")


def test_a_signing_key_is_on_record_once_workers_have_it(inventory, pyinfra, workers, tmp_path):
    topics = {"shop.orders": {"keys": ["age:a"], "writers": ["shop-db"], "readers": ["billing"]}}
    inventory.everywhere(
        connectors={"shop-db": SHOP | {"encrypted": True}},
        messages_topics=topics,
        messages_age_recipients={"a": [str(x25519.Identity.generate().to_public())]},
        messages_age_identity_file="/etc/reader.age",
    )
    hosts = Recorded(inventory, tmp_path / "ca")
    variables, folder = hosts.seal_keys(), hosts.authorities.folder
    sign = ("-m", "strongbox", "ca", "sign", "--yes", "-i")
    ended(pyinfra(inventory, before=sign, variables=variables), 0)
    hosts.record()
    stores = inventory.data("connect1")["fake_responses"]

    def recorded(code, option, *said, variables=variables, **changed):
        answer(inventory, changes=["+ connector shop-db"], **changed)
        for name in ("connect1", "connect2"):
            inventory.data(name)["fake_responses"] |= {f"held {SECRETS}": "{}", **stores}
        ended(pyinfra(inventory, CONNECTORS, option, variables=variables), code, *said)
        return [path.name for path in (tmp_path / "ca").rglob("writer-*")]

    assert recorded(1, "-y", "Nothing was changed", refused=["shop-db: topic is missing"]) == []
    assert recorded(0, "--dry", "record the signing key of shop-db", variables={}) == []
    assert recorded(1, "-y", "no passphrase", "nothing was changed", variables={}) == []
    assert recorded(0, "-y") == ["writer-shop-db.pem"]
    assert "writer shop-db " in (folder / "clients.manifest.json").read_text()
    signing_keys.add_accepted_public_key(
        folder / "issued", "shop-db", signing_keys.generate_signing_key()
    )
    recorded(1, "--dry", "has no signature for the key", "Nothing was changed", variables={})


def test_every_worker_gets_the_secrets(inventory, pyinfra, workers):
    some = pyinfra(inventory, CONNECTORS, "--dry", "--limit", "@fake/connect1")
    ended(some, 1, "--limit leaves out @fake/connect2, but every worker needs all secrets")


def test_without_workers_there_is_nothing_to_do(inventory, pyinfra):
    ended(pyinfra(inventory, CONNECTORS, "--dry"), 1, "the inventory has no Kafka Connect workers")


def test_connectors_are_listed(inventory, pyinfra, workers):
    failed = {"name": "shop-db", "class": "a.Source", "state": "RUNNING", "runs": False, "tasks": 1,
              "workers": ["connect1:8083"], "why": ["task 0 failed: no\x1b[2K"]}  # fmt: skip
    answer(inventory, there=[failed])
    said = ended(pyinfra(inventory, before=LIST), 2, "shop-db", r"task 0 failed: no\x1b[2K")
    assert "task failed" in said and "running" not in said
