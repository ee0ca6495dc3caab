"""deploys/unlock.py finds out that it cannot open a volume before it shows a plan or asks."""

from dataclasses import replace

import pytest

from strongbox.custody.age import compute_recipients_digest
from strongbox.custody.age_identity import create_age_identity
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from tests.fake.conftest import ended
from tests.support.disks.volumes import CLOSED, DEVICE, HOST, KEYS, MOUNTED, TOKEN
from tests.support.hosts.call_replies import answer
from tests.support.recorded.unlock import STOPPED

_ASKED = "volume 'main'"
_BEFORE_FINGERPRINT = """\
from strongbox.deploys import unlock
from strongbox.engine.run_options import get_run_options
get_run_options().before_fingerprint("@fake/{}")
"""


@pytest.fixture
def unlock(inventory, pyinfra, tmp_path):
    recipient = create_age_identity(tmp_path / "own.age")
    create_age_identity(tmp_path / "other.age")
    wrapped = replace(TOKEN.wrapped, key_id=compute_recipients_digest([recipient]))
    keys = replace(KEYS, tokens=(replace(TOKEN, wrapped=wrapped),))
    units = {"/etc/systemd/system/kafka.service": PathState(PathKind.FILE)}

    def run(*options, disk=CLOSED, deploy="deploys/unlock.py", **custody):
        disk = replace(disk, luks=replace(disk.luks, keys=keys))
        inventory.everywhere(
            common_cluster="payments", custody_recipients=[recipient], fake_responses=STOPPED,
            custody_records_dir=str(tmp_path / "custody"),
            **{f"custody_{key}": it.format(tmp_path) for key, it in custody.items()},
        )  # fmt: skip
        inventory.data("kafka1").update(
            common_hostname=HOST, volumes_unencrypted=False,
            volumes_layout={"main": {"device": DEVICE, "min_gib": 9, "max_gib": 11}},
            fake_responses=STOPPED | {
                ".probe_volumes": answer(ObservedVolumes({"main": disk})),
                ".probe_paths": answer(units),
            },
        )  # fmt: skip
        stale = ("--data", "custody_stale_confirm=payments")  # the folder has no key backups
        return pyinfra(inventory, deploy, *stale, *options)

    return run


@pytest.mark.parametrize(
    ("custody", "reason"),
    [
        ({}, "set custody_identity_file"),
        ({"identity_file": "{}/lost.age"}, "lost.age"),
        ({"identity_file": "{}/other.age"}, "not in custody_recipients"),
        ({"identity_command": "cat {}/lost.age"}, "age identity"),
    ],
)
def test_unusable_identity_is_found_before_the_plan(unlock, custody, reason):
    output = ended(unlock(**custody), 1, "no volume was unlocked", reason, "recovery key")
    assert _ASKED not in output


def test_missing_identity_is_found_before_a_fingerprint_is_asked(unlock, tmp_path):
    deploy = tmp_path / "ask.py"
    deploy.write_text(_BEFORE_FINGERPRINT.format("kafka1"))
    ended(unlock(deploy=str(deploy), identity_file="{}/lost.age"), 1, "lost.age", "recovery key")


def test_host_without_luks_needs_no_identity_for_its_fingerprint(unlock, tmp_path):
    """A host whose EBS volume is not mounted says that it is locked too."""
    deploy = tmp_path / "ask.py"
    deploy.write_text(_BEFORE_FINGERPRINT.format("kafka2"))
    ended(unlock(deploy=str(deploy)), 0)


def test_identity_is_needed_only_for_a_locked_volume(unlock):
    ended(unlock("--dry", disk=MOUNTED, identity_file="{}/lost.age"), 0)


def test_listed_identity_passes(unlock):
    ended(unlock("--dry", identity_file="{}/own.age"), 0, _ASKED)


def test_dry_run_starts_no_identity_command(unlock):
    ended(unlock("--dry", identity_command="cat {}/lost.age"), 0, _ASKED)
