"""Each problem with a volume's keys reaches `strongbox status` with the fields that rate it."""

import shutil
from dataclasses import replace
from types import SimpleNamespace

import pytest

from strongbox.custody.key_backups import KeyBackupStore
from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.keys.operations import find_header_deviations
from strongbox.roles.volumes.plan import VolumeRefusal
from strongbox.roles.volumes.refusal_reasons import VolumeRefusalReason
from strongbox.roles.volumes.settings import VolumesSettings
from strongbox.roles.volumes.token import ObservedVolumeKeys
from strongbox.workflows.status.findings import list_findings
from strongbox.workflows.status.service_state import _find_key_problems
from tests.support.disks.simulated_volume import SimulatedVolume
from tests.support.disks.volumes import VOLUME
from tests.support.scenarios.status_faults import observe


@pytest.fixture
def volume(tmp_path):
    """A volume whose keys are complete."""
    made = SimulatedVolume.formatted(tmp_path / "custody")
    made.backups_dir = tmp_path / "custody"
    goal = plan.compute_target_key_epochs(
        made.make_executor().fetch_header_and_keys()[1], frozenset()
    )
    list(made.make_executor().run_key_steps_until_done(goal))
    return made


def _declare(volume, anchor=None):
    store = KeyBackupStore(volume.backups_dir, volume.custody, anchor)
    settings = VolumesSettings.model_construct()
    return SimpleNamespace(luks_volumes=[volume.keys], key_backup_store=store, settings=settings)


def _rate(volume, anchor=None):
    """Return the severity of each finding, and whether `status` adds a fix to it."""
    disks = SimpleNamespace(get_disk=lambda _: SimpleNamespace(header=volume.header()))
    problems = _find_key_problems(_declare(volume, anchor), disks, {volume.keys.volume: []})
    findings = list_findings(observe({"kafka1": {"key_problems": problems}}))
    return [(finding.severity, bool(finding.fix)) for finding in findings]


def test_header_backup_that_the_anchor_lacks_is_a_note_that_hides_no_warning(volume, tmp_path):
    assert _rate(volume) == []
    assert _rate(volume, tmp_path / "anchor") == [("note", True)]
    volume.tokens[9] = {"type": "another-tool", "keyslots": []}  # the header needs a new backup
    assert _rate(volume, tmp_path / "anchor") == [("warning", True)]


def test_lost_recovery_key_names_its_own_fix(volume):
    shutil.rmtree(volume.backups_dir)
    assert _rate(volume) == [("warning", False)]


def test_error_that_names_no_deploy_gets_the_usual_fix(volume):
    next(path for path in volume.backups_dir.rglob("recovery*")).write_text("damaged")
    assert _rate(volume) == [("warning", True)]


def test_damaged_header_names_its_own_fix(volume):
    header = SimpleNamespace(
        is_intact=False, there=True, claimed={volume.keys.uuid}, mandatory_requirements=()
    )
    problems = find_header_deviations(volume.keys, header, _declare(volume))
    assert [problem.names_its_fix for problem in problems] == [True, True]


def test_unknown_keyslot_missing_keys_and_reencryption_name_their_own_fix():
    keys = ObservedVolumeKeys(frozenset({5}), ())
    goal = plan.compute_target_key_epochs(keys, frozenset())
    assert [problem.names_its_fix for problem in plan.describe_unknown_keyslots(keys, goal)] == [
        True
    ]
    with pytest.raises(plan.KeyRepairNeededError):
        plan.select_unlocking_token(keys)
    with pytest.raises(plan.KeyRepairNeededError):
        plan.check_intact_and_not_reencrypting(("online-reencrypt",), True)


@pytest.mark.parametrize("has_only_copy", [False, True])
def test_advice_to_give_up_the_only_copy_is_not_in_a_refusals_summary(has_only_copy):
    volume = replace(VOLUME, has_only_copy=has_only_copy)
    problem = VolumeRefusal(VolumeRefusalReason.SUBSTITUTED_PLAIN, volume).describe()
    assert problem.advises_data_loss == has_only_copy
    assert ("an empty one" in problem, "an empty one" in problem.summary) == (
        True,
        not has_only_copy,
    )
