"""`deploys/connectors.py` and `strongbox connectors`, on recorded hosts."""

import json

import pytest
from pyrage import x25519

from strongbox.pki import trust_anchor
from strongbox.pki.producer_public_keys import signing_key_id
from strongbox.roles.connectors.host.reconcile import ConnectorSummary
from strongbox.roles.messages import signing_keys
from tests.fake.conftest import ended
from tests.support.pki.ca_directory import anchor_of, snapshot
from tests.support.recorded.connectors import CONNECTORS, SHOP, answer, replies
from tests.support.recorded.connectors import workers as workers
from tests.support.recorded.recorded_certificates import Recorded

LIST = ("-m", "strongbox", "connectors", "-i")


@pytest.mark.parametrize("version", ["./../outside", -1, 0, 1.5, 10**30, None])
def test_a_workers_secret_version_must_be_a_positive_integer(inventory, pyinfra, workers, version):
    for name, versions in (("connect1", []), ("connect2", [version])):
        inventory.data(name)["fake_responses"] |= replies(
            probe_secret_versions={"shop-db": {"all": versions, "same": versions}}
        )
    output = ended(
        pyinfra(inventory, CONNECTORS, "-y"), 1,
        "@fake/connect2: the connectors' secrets could not be read: unexpected output",
    )  # fmt: skip
    assert "write the secrets" not in output


@pytest.mark.parametrize("names", [[], ["shop-db", "../other"]])
def test_a_worker_must_report_exactly_the_declared_connectors(inventory, pyinfra, workers, names):
    inventory.data("connect2")["fake_responses"] |= replies(
        probe_secret_versions={name: {"all": [1], "same": [1]} for name in names}
    )
    ended(pyinfra(inventory, CONNECTORS, "-y"), 1, "@fake/connect2: ", "does not list the declared")


def test_connector_changes_are_shown_without_secrets(inventory, pyinfra, workers):
    answer(inventory, (2, 1), changes=["+ shop-db: topic=a"], paused=["copy"])
    output = ended(
        pyinfra(inventory, CONNECTORS, "--dry", "-v"), 0,
        "+ shop-db: topic=a",
        "write the secrets of shop-db",
        "paused or stopped, and not resumed: copy",
    )  # fmt: skip
    assert workers not in output


def test_rejected_connector_config_stops_the_run_before_any_change(inventory, pyinfra, workers):
    answer(inventory, changes=["+ connector shop-db"], refused=["shop-db: topic is missing"])
    ended(pyinfra(inventory, CONNECTORS, "-y"), 1, "shop-db: topic is missing", "Nothing was chang")


def test_connector_signing_key_is_recorded_only_by_the_run_that_generates_it(
    inventory, pyinfra, workers, tmp_path
):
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

    def recorded(code, option, *messages, variables=variables, held=None, on_last=None, **changed):
        answer(inventory, changes=["+ connector shop-db"], **changed)
        for name, secrets in (("connect1", held), ("connect2", on_last or held)):
            inventory.data(name)["fake_responses"] |= (
                replies(probe_newest_secret=secrets or {}) | stores
            )
        ended(pyinfra(inventory, CONNECTORS, option, variables=variables), code, *messages)
        return [path.name for path in (tmp_path / "ca").rglob("writer-*")]

    assert recorded(1, "-y", "Nothing was changed", refused=["shop-db: topic is missing"]) == []
    assert recorded(1, "-y", "secrets that were not requested", held={"other": "key"}) == []
    assert recorded(0, "--dry", "record the signing key of shop-db", variables={}) == []
    history = anchor_of(folder) / "recipients/age.list"
    assert not history.exists()
    assert recorded(0, "-y", "record the age recipients") == ["writer-shop-db.pem"]
    assert 'shop.orders 0001 {"readers":["billing"]' in history.read_text()
    (folder / "issued/writer-shop-db.pem").unlink()
    # One worker fails, and the other may have the key: the next run has to know it.
    stores["store_secrets"] = {"success": False}
    assert recorded(1, "-y", variables={}, kept=(1, 2)) == ["writer-shop-db.pem"]
    del stores["store_secrets"]
    assert recorded(0, "-y", variables={}) == ["writer-shop-db.pem"]
    assert "writer shop-db " in (anchor_of(folder) / "client-shop-db.txt").read_text()
    # A worker that missed a rotation must not bring the former key back.
    current, former = ({"shop-db": signing_keys.generate_signing_key()} for _ in range(2))
    trusted = snapshot(folder) | snapshot(anchor_of(folder))
    recorded(1, "-y", "connect2 has a signing key for shop-db that", on_last=former)
    recorded(1, "-y", "connect1 has a signing key for shop-db that", held=former)
    assert snapshot(folder) | snapshot(anchor_of(folder)) == trusted
    signing_keys.add_accepted_public_key(folder / "issued", "shop-db", current["shop-db"])
    ended(pyinfra(inventory, before=sign), 0)
    recorded(0, "-y", held=current)
    accepted = (folder / "issued/writer-shop-db.pem").read_text()
    recorded(1, "-y", "signing keys for shop-db: replace both", held=current, on_last=former)
    assert (folder / "issued/writer-shop-db.pem").read_text() == accepted
    signing_keys.add_accepted_public_key(
        folder / "issued", "shop-db", signing_keys.generate_signing_key()
    )
    recorded(1, "--dry", "does not list the key", "Nothing was changed", variables={})
    # Readers keep a replaced key for older messages, but no worker gets it again.
    ended(pyinfra(inventory, before=sign), 0)
    recorded(1, "-y", "that a newer one has replaced", on_last=current)


@pytest.fixture
def signer(inventory, pyinfra, workers, tmp_path):
    """Returns a function that deploys a signing connector and returns the keys that are accepted,
    and the first such key, private and public.
    """
    topics = {"shop.orders": {"keys": ["age:a"], "writers": ["shop-db"], "readers": ["billing"]}}
    inventory.everywhere(
        connectors={"shop-db": SHOP | {"encrypted": True}},
        messages_topics=topics,
        messages_age_recipients={"a": [str(x25519.Identity.generate().to_public())]},
        messages_age_identity_file="/etc/reader.age",
    )
    hosts = Recorded(inventory, tmp_path / "ca")
    variables, folder = hosts.seal_keys(), hosts.authorities.folder
    private = signing_keys.generate_signing_key()
    signing_keys.add_accepted_public_key(folder / "issued", "shop-db", private)
    sign = ("-m", "strongbox", "ca", "sign", "--yes", "-i")
    ended(pyinfra(inventory, before=sign, variables=variables), 0)
    hosts.record()
    stores = inventory.data("connect1")["fake_responses"]

    def deploy(held=(None, None), versions=([1], [1]), fails=False):
        answer(inventory, changes=["+ connector shop-db"])
        for name, key, has in zip(("connect1", "connect2"), held, versions, strict=True):
            inventory.data(name)["fake_responses"] |= stores | replies(
                probe_newest_secret={"shop-db": key} if key else {},
                probe_secret_versions={"shop-db": {"all": has, "same": []}},
            )
            if fails:
                inventory.data(name)["fake_responses"]["store_secrets"] = {"success": False}
        ended(pyinfra(inventory, CONNECTORS, "-y", variables=variables), int(fails))
        accepted = signing_keys.list_accepted_public_keys(folder / "issued", "shop-db")
        anchor = trust_anchor.read_anchor(anchor_of(folder))
        assert sorted(anchor.list_writer_keys("shop-db")) == sorted(accepted)
        assert {*anchor.list_writer_key_dates("shop-db")} <= {
            signing_key_id(key) for key in accepted
        }
        return accepted

    return deploy, private, signing_keys.derive_public_signing_key("shop-db", private)


def test_signing_key_is_replaced_although_one_worker_still_has_it(signer):
    deploy, private, public = signer
    assert deploy((private, None), ([2], [])) == [public]  # a new worker
    assert deploy((None, private), ([1], [1, 2])) == [public]  # an interrupted distribution
    new, former = deploy((None, private))
    assert former == public != new


def test_public_key_of_an_interrupted_run_is_removed_but_not_one_that_was_used(signer):
    deploy, _, public = signer
    abandoned, _ = deploy(fails=True)
    used, *older = deploy()
    assert used != abandoned and older == [public]
    assert deploy()[1:] == [used, public]


def test_limit_that_leaves_out_a_worker_is_refused(inventory, pyinfra, workers):
    some = pyinfra(inventory, CONNECTORS, "--dry", "--limit", "@fake/connect1")
    ended(some, 1, "--limit leaves out @fake/connect2, but every worker needs all secrets")


def test_connectors_deploy_fails_without_workers_in_the_inventory(inventory, pyinfra):
    ended(pyinfra(inventory, CONNECTORS, "--dry"), 1, "the inventory has no Kafka Connect workers")


def test_connectors_are_listed_with_their_state_as_text_and_json(inventory, pyinfra, workers):
    why = ["task 0 failed: no\x1b[2K"]
    failed = ConnectorSummary("shop-db", "a.Source", "RUNNING", False, 1, ["connect1:8083"], why)
    answer(inventory, there=[failed])
    output = ended(pyinfra(inventory, before=LIST), 2, "shop-db", r"task 0 failed: no\x1b[2K")
    assert "task failed" in output and "running" not in output
    as_json = pyinfra(inventory, "--json", before=LIST)
    assert json.loads(as_json.stdout) == [
        {"name": "shop-db", "class": "a.Source", "state": "RUNNING", "runs": False, "tasks": 1,
         "workers": ["connect1:8083"], "why": [r"task 0 failed: no\x1b[2K"]}
    ]  # fmt: skip


def test_pause_that_the_worker_refuses_exits_with_1(inventory, pyinfra, workers):
    for refusal, code in (("", 0), ("there is no connector a", 1)):
        inventory.data("connect1")["fake_responses"] |= replies(control_connectors=refusal)
        ended(pyinfra(inventory, "pause", "a", before=LIST), code, refusal or "pause: a")
