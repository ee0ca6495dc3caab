"""Deploys store revoked certificates in Kafka's metadata, and finish a restore."""

import re

import pytest

from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.access.stored_revocations import encode_revocations
from strongbox.roles.tls.host.keystore_probe import HostStoresReport
from strongbox.roles.tls.host.revocation_file import HostRevocations
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer
from tests.support.recorded import access
from tests.support.recorded.revocations import FAILS

_ENTRY = str(RevocationEntry("CN=orders,OU=clients,O=fake", "a1"))
_BROKERS = ("kafka1", "kafka2", "kafka3")
# Recorded hosts cannot complete deploys/site.py.
_STEP = """\
from pyinfra import host
from strongbox.roles.access.deploy import store_revoked_certificates
from strongbox.roles.tls.revocation_sync import get_revocation_plan
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import access, get_host_context
from strongbox.wiring.client_certificates import build_revocation_scope
cluster = begin_deploy()
access.has_scram_users(cluster) if host.name == "@fake/kafka1" else None  # prefetches the ACLs
here = get_host_context(cluster, host.name)
plan = get_revocation_plan(build_revocation_scope(cluster), here.certificates)
store_revoked_certificates(plan, access.build_broker_connections(cluster), False)
"""


def _reply(inventory, call, reply):
    access.set_replies(inventory, call, **dict.fromkeys(_BROKERS, reply))


def _record_lists(inventory, **listed):
    report = HostStoresReport({}, {}, [], revocations=HostRevocations(**listed))
    _reply(inventory, ".probe_stores", answer(report))


@pytest.fixture
def store(inventory, pyinfra, tmp_path):
    def run(*options, listed, stored, change=None):
        _record_lists(inventory, entries=listed)
        listing = answer({"stored_revocations": sorted(encode_revocations(stored))})
        for call in (".prefetch_access", ".list_access"):
            _reply(inventory, call, listing)
        _reply(inventory, ".apply_access", change or answer(None))
        (tmp_path / "step.py").write_text(_STEP)
        return pyinfra(inventory, str(tmp_path / "step.py"), *options)

    return run


def test_revocations_of_an_earlier_release_are_stored_once(store):
    ended(store("-y", listed=(_ENTRY,), stored=()), 0, "store 1 revocation")
    again = store("-y", listed=(_ENTRY,), stored=(_ENTRY,), change=FAILS)
    assert "in the metadata" not in ended(again, 0)


def test_run_fails_if_kafka_does_not_store_them(store):
    result = store("-y", listed=(_ENTRY,), stored=(), change=FAILS)
    ended(result, 1, "in Kafka's metadata are not up to date")


def test_entry_that_only_kafka_has_is_lifted_only_with_approval(store):
    line = f"neither this folder nor a host has: {_ENTRY} (destructive)"
    plan = ended(store("--dry", listed=(), stored=(_ENTRY,)), 0, line)
    refused = ended(store("-y", listed=(), stored=(_ENTRY,), change=FAILS), 1, line)
    assert "not up to date" not in refused
    (token,) = {*re.findall(r"common_approve=(\w+)", plan)}
    ended(store("-y", f"--data=common_approve={token}", listed=(), stored=(_ENTRY,)), 0, line)


@pytest.mark.parametrize(
    ("awaited", "line"),
    [
        (("access",), "admit applications again"),
        (("site", "access"), "await only `strongbox run site"),
    ],
)
def test_access_finishes_its_part_of_a_restore(inventory, pyinfra, awaited, line):
    access.answer(inventory)
    _record_lists(inventory, restore_awaits=awaited)
    left = HostRevocations(restore_awaits=awaited[:-1])
    _reply(inventory, ".finish_restore_deploy", answer(left))
    output = ended(pyinfra(inventory, "deploys/access.py", "-y"), 0, line)
    assert ("admit the applications" in output) == ("site" in awaited)


def test_failed_access_admits_nobody(inventory, pyinfra):
    access.answer(inventory, changes=["+ shop: Read topic orders"])
    _record_lists(inventory, restore_awaits=("access",))
    _reply(inventory, ".apply_access", FAILS)
    _reply(inventory, ".finish_restore_deploy", {"success": False, "stderr": "asked to admit"})
    assert "asked to admit" not in ended(pyinfra(inventory, "deploys/access.py", "-y"), 1)
