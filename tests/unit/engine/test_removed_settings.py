"""A setting that once existed is refused with what to write instead."""

import pytest

from strongbox.engine.removed_settings import REMOVED_SWITCHES, RENAMED_SETTINGS
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import ROLES
from strongbox.workflows.verify import verification_inputs
from strongbox.workflows.verify.model import parse_setting_name
from tests.support.engine.settings import cluster
from tests.support.roles.kafka.settings import PROVIDER, staff

ONE_REPLICA = "kafka_allow_acks_from_one_replica"
KEYS = {key for role in ROLES for key in role.field_names_by_key()}


def refusal(**settings):
    """Return the single line of the settings error, without its list of hosts."""
    with pytest.raises(SettingsError) as error:
        cluster(**settings)
    (line,) = str(error.value).splitlines()
    return line.partition("kafka3: ")[2] or line


@pytest.mark.parametrize(("old", "new"), RENAMED_SETTINGS.items())
def test_renamed_setting_is_refused_with_its_successor(old, new):
    assert new in KEYS
    advice = f"{old!r}: it was renamed, so write {new} instead"
    assert refusal(**{old: "a"}) == f"unknown setting {advice}"
    assert refusal(evidence_accepted={old: {"reason": "a"}}).endswith(advice)


@pytest.mark.parametrize("value", [True, False])
@pytest.mark.parametrize("key", REMOVED_SWITCHES)
def test_removed_switch_is_refused_with_the_step(key, value):
    assert refusal(**{key: value}).startswith(f"unknown setting {key!r}: remove it, as ")


def test_renamed_key_of_a_provider_is_refused_with_its_successor():
    listener = staff(provider=PROVIDER | {"authorities": "web.pem"})
    assert refusal(kafka_listeners={"STAFF": listener}).endswith("did you mean 'ca_file'?")


def test_renamed_value_is_refused_with_the_current_ones():
    assert "'machine', 'recovery', 'all' or 'due'" in refusal(volumes_rotate="volume")
    assert "'operator' or 'boot'" in refusal(volumes_unlock="controller")
    assert 'remove "rights"' in refusal(access_complete="rights")


def test_accepted_risk_matches_its_setting_through_its_last_day(tmp_path):
    (archive := tmp_path / "kafka.tgz").touch()
    declared = cluster(
        kafka_archive=str(archive),
        evidence_accepted={ONE_REPLICA: {"reason": "a trial", "until": "2020-01-01"}},
        **{ONE_REPLICA: True},
    )
    expected = verification_inputs.build_expected_hosts(declared)
    choices = expected["kafka1"].weaker
    assert {*map(parse_setting_name, choices)} == {"volumes_unencrypted", ONE_REPLICA}
    # A report reads the reasons from a single host, which may not be a broker.
    assert expected["controller"].accepted[ONE_REPLICA]["reason"] == "a trial"
    assert verification_inputs.check_accepted_risks.judge(
        (declared.nodes["kafka1"], choices)
    ).findings
