"""Where a volume's key backups are listed, and what a new disk leaves of the former ones."""

from dataclasses import replace

import pytest

from strongbox.inventory.role_hosts import combine_role_hosts, load_role_host
from strongbox.roles.volumes.header_digest_check import Pin
from strongbox.wiring.host_context import volumes_by_host
from tests.support.disks.simulated_volume import MemoryCustody
from tests.support.disks.volumes import EMPTY, UUID
from tests.support.key_services import custody
from tests.support.roles.volumes.operations import Run


@pytest.mark.parametrize(("pins", "copies"), [({}, 1), ({UUID: Pin().to_json()}, 0)])
def test_host_that_never_had_the_volume_keeps_the_key_backups_of_its_former_disk(
    tmp_path, pins, copies
):
    with Run(replace(EMPTY, header=replace(EMPTY.header, pins=pins))) as run:
        volumes = replace(run.volumes(), records_dir=str(tmp_path))
        store = replace(volumes, custody=MemoryCustody).key_backup_store
        context = volumes.make_machine_key_wrap_context("main")
        former = store.save_recovery_key(context, UUID, 1, b"k" * 32).path.read_bytes()
        run.commands(volumes=volumes)
    assert [path.read_bytes() for path in store.list_hidden_backups(context)] == [former] * copies


@pytest.mark.parametrize(
    ("settings", "folder"),
    [({}, "ca-trust"), ({"tls_ca_dir": "pki"}, "pki-trust"), ({"tls_trust_dir": "ok"}, "ok")],
)
def test_single_role_lists_header_backups_in_the_declared_trust_anchor(tmp_path, settings, folder):
    data = {
        "common_cluster": "payments",
        "custody_recipients": [*custody.local(tmp_path).holders()],
        "volumes_layout": {"main": {"device": "/dev/disk/by-id/a", "min_gib": 1, "max_gib": 2}},
    }
    node = load_role_host("own", data | settings, ("volumes", "custody", "evidence"))
    assert volumes_by_host(combine_role_hosts({"own": node}))["own"].trust_folder == (
        f"{folder}/payments"
    )
