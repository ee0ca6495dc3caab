"""A renewal writes the keystores, and no truststore that is up to date."""

from dataclasses import replace

import pytest

from strongbox.roles.tls.keystore_diff import StoreChangeReason, StoreDifference
from strongbox.roles.tls.keystore_planning import build_desired_stores
from strongbox.roles.tls.operations import _list_store_writes
from strongbox.roles.tls.plan import decide_keystore_action
from tests.support.recorded.recorded_certificates import NOW
from tests.support.recorded.rotation import Replaced
from tests.support.roles.kafka.operations import Run

KAFKA, BASE = "@fake/kafka1", "/srv/strongbox/kafka/tls/internal"


@pytest.mark.parametrize(
    ("store_type", "is_truststore_readable", "has_password", "expected"),
    [
        ("pem", True, False, ["keystore"]),
        ("pem", False, False, ["truststore", "keystore"]),
        ("pkcs12", True, True, ["keystore"]),
        ("pkcs12", True, False, ["password", "truststore", "keystore"]),
    ],
)
def test_truststore_is_written_only_if_it_or_its_password_changes(
    inventory, tmp_path, store_type, is_truststore_readable, has_password, expected
):
    inventory.everywhere(tls_store_type=store_type)
    cluster = Replaced(inventory, tmp_path / "ca")
    certificates = cluster.hosts[KAFKA]
    observed, paths = cluster.look(certificates), certificates.get_store_paths(BASE)
    observed = replace(observed, files={paths.password: None} if has_password else {})
    store = observed.stores[BASE]
    with Run({}) as run, run.on(KAFKA):
        decision = decide_keystore_action(
            store if is_truststore_readable else replace(store, trusted=()),
            build_desired_stores(certificates, NOW)[BASE],
            NOW,
        )
    findings = (*decision.findings, StoreDifference(StoreChangeReason.FORCED))
    due = {BASE: replace(decision, findings=findings, issue=True)}
    writes = _list_store_writes(certificates, due, observed, {BASE: store.chain})
    assert [path for path, _ in writes] == [getattr(paths, name) for name in expected]
