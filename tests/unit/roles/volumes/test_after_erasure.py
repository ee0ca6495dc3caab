"""What an erasure removes from a host, and what it leaves to the operator."""

from dataclasses import replace

import pytest

from strongbox.custody.settings import CustodySettings
from strongbox.roles.volumes import files
from strongbox.roles.volumes.host.block_device import CRYPTTAB, FSTAB, ObservedVolumes
from strongbox.roles.volumes.keys import after_erasure
from strongbox.roles.volumes.settings import VolumesSettings
from tests.support.disks.volumes import EMPTY
from tests.support.roles.volumes.operations import Run

LAYOUT = {
    name: {"device": f"/dev/disk/by-id/{name}", "min_gib": 9, "max_gib": 11}
    for name in ("main", "data1")
}
UNITS = ["host-audit", "kafka", "kafka-controller"]


def declare(**more):
    settings = VolumesSettings(layout=LAYOUT, unlock="boot", **more)
    return replace(Run(EMPTY).volumes(settings), other_units=["kafka-controller"])


@pytest.mark.parametrize(
    ("erased", "decommission", "disabled", "kept"),
    [
        ("data1", False, ["kafka"], ["main"]),
        ("main", False, UNITS, ["data1"]),
        ("data1", True, UNITS, []),
    ],
)
def test_boot_entries_of_other_volumes_stay_unless_the_host_is_decommissioned(
    monkeypatch, erased, decommission, disabled, kept
):
    keys, written = declare(decommission=decommission), {}
    blocks = {
        FSTAB: files.render_fstab_lines(keys),
        CRYPTTAB: files.render_crypttab_lines(keys, dict.fromkeys(LAYOUT, False)),
    }
    monkeypatch.setattr(after_erasure, "host_call", lambda _, path, lines: {path: lines})
    monkeypatch.setattr(
        after_erasure, "build_volume_step_command", lambda it, _: written.update(it)
    )
    monkeypatch.setattr(after_erasure, "query_fresh_before_change", lambda _: UNITS)
    (volume,) = (it for it in keys.luks_volumes if it.volume == erased)
    with Run(ObservedVolumes(dict.fromkeys(LAYOUT, EMPTY), blocks=blocks)):
        disable, *_ = after_erasure.remove_boot_entries._inner(volume, keys)
    assert disable.get_raw_value().split()[3:] == [f"{unit}.service" for unit in disabled]
    assert {
        path: [line.split()[0].rpartition("-")[2] for line in lines]
        for path, lines in written.items()
    } == {FSTAB: kept, CRYPTTAB: kept}


@pytest.mark.parametrize("is_on_another_disk", [False, True])
def test_nothing_is_changed_without_boot_entries_of_the_erased_disk(
    monkeypatch, is_on_another_disk
):
    keys = declare()
    enabled = UNITS if is_on_another_disk else []
    blocks = {FSTAB: files.render_fstab_lines(keys) if is_on_another_disk else []}
    monkeypatch.setattr(after_erasure, "_may_be_on_another_disk", lambda *_: is_on_another_disk)
    monkeypatch.setattr(after_erasure, "query_fresh_before_change", lambda _: enabled)
    with Run(ObservedVolumes(dict.fromkeys(LAYOUT, EMPTY), blocks=blocks)):
        assert not [*after_erasure.remove_boot_entries._inner(keys.luks_volumes[0], keys)]


def test_host_that_keeps_its_credential_is_named_after_its_last_disk():
    assert not [*after_erasure._list_steps_for_host(declare(), ["kafka1.example/main"])]
    (step,) = after_erasure._list_steps_for_host(declare(), [])
    assert "keeps its access" in step and "volumes_decommission=True" in step


def test_decommissioned_host_is_followed_by_revoking_its_certificates():
    keys = declare()
    settings = keys.settings.model_copy(update={"decommission": True, "unlock": "manual"})
    (step,) = after_erasure._list_steps_for_host(replace(keys, settings=settings), [])
    assert step.endswith("revoke its certificates: strongbox run site")


@pytest.mark.parametrize(
    ("kind", "words"), [("aws-kms", "strongbox-kafka1"), ("kmip", "strongbox-payments-hosts")]
)
def test_each_key_service_says_how_to_revoke_a_host(kind, words):
    settings = CustodySettings.model_construct(kind=kind)
    assert words in settings.describe_host_revocation("payments", "kafka1")
