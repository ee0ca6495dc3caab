"""`strongbox new` has its own copies of the examples, which an operator may edit in a clone."""

import runpy
from pathlib import Path

import pytest

from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.roles.kafka.settings import KafkaSettings
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.roles.volumes.settings import VolumesSettings
from strongbox.workflows.new import folder_template

TEMPLATES = Path(folder_template.__file__).parent
CLONE = Path(__file__).parents[4]


def _read_settings(path):
    return {key: value for key, value in runpy.run_path(str(path)).items() if key[0] != "_"}


@pytest.mark.parametrize(
    "name",
    ["group_data/all.py", "group_data/brokers.py", "group_data/onprem.py", "inventories/aws.py",
     "inventories/onprem.py"],
)  # fmt: skip
def test_template_is_an_identical_copy_of_the_example_and_not_a_link(name):
    assert not (TEMPLATES / name).samefile(CLONE / name)
    assert (TEMPLATES / name).read_text() == (CLONE / name).read_text(), "change both files"


@pytest.mark.parametrize("place", folder_template.EXAMPLES)
def test_new_folder_sets_nothing_that_is_stricter_than_a_default(tmp_path, place):
    folder_template.write(tmp_path / "payments", place)
    shared = tmp_path / "payments/group_data"
    assert _read_settings(shared / "all.py") == {}
    assert _read_settings(shared / "payments.py").keys() == {"common_cluster", "kafka_archive"}
    for key, value in _read_settings(shared / "brokers.py").items():
        assert KafkaSettings.model_fields[key.removeprefix("kafka_")].default == value


def test_boot_state_log_retention_and_key_ages_are_checked_by_default():
    assert VolumesSettings.load({"volumes_unencrypted": True}).unlock_pcrs == (7,)
    assert RedactionSettings.load({}).log_days == 365
    # Only the kinds whose dates strongbox records: others would make a verification unknown.
    assert EvidenceSettings.load({}).cryptoperiod_days == {
        "machine": 365, "recovery": 730, "volume": 730, "certificate": 365, "ca": 1825,
        "signing": 730,
    }  # fmt: skip
