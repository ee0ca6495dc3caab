"""Former names of settings, values and options still work as aliases of the current ones."""

import click
import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.cli.common import CommandWithAliases, OptionAlias
from strongbox.engine.setting_aliases import current_and_former_keys, replace_setting_names
from strongbox.engine.settings import Settings, SettingsError
from strongbox.inventory.cluster import FORMER_KEYS, ROLES
from strongbox.roles.evidence.model import parse_setting_name
from strongbox.wiring import verification_inputs
from tests.unit.engine.settings_support import cluster
from tests.unit.roles.kafka.settings_support import PROVIDER, staff

ONE_COPY, ONE_REPLICA = "kafka_allow_acks_from_one_copy", "kafka_allow_acks_from_one_replica"
# Former key, current key, the released attribute, a value that differs from the default.
RENAMED = [
    ("access_rights", "access_acls", "access.rights", {"billing": {"consumes": "orders"}}),
    ("tls_authority_dir", "tls_ca_dir", "tls.authority_dir", "pki"),
    ("tls_authority_days", "tls_ca_days", "tls.authority_days", "400"),
    ("rotate_authority", "rotate_ca", "rotate.authority", "clients"),
    ("audit_siem_authority", "audit_siem_ca_file", "audit.siem_authority", "siem.pem"),
    (ONE_COPY, ONE_REPLICA, "kafka.allow_acks_from_one_copy", "yes"),
    ("connectors_places", "connectors_offsets", "connectors.places", "offsets"),
    ("migrate_back", "migrate_rollback", "migrate.back", True),
    ("adopt_back", "adopt_rollback", "adopt.back", True),
]
each_renamed = pytest.mark.parametrize(("old", "new", "attribute", "value"), RENAMED)


def broker(**settings):
    return cluster(**settings).nodes["kafka1"]


def refusal(own=None, **settings):
    """Return the single line of the settings error, without its list of hosts."""
    with pytest.raises(SettingsError) as error:
        cluster(own, **settings)
    (line,) = str(error.value).splitlines()
    return line.partition("kafka3: ")[2] or line


def test_every_renamed_setting_is_tested_here():
    assert {old: new for old, new, *_ in RENAMED} == FORMER_KEYS


def test_every_settings_field_can_be_set_by_its_attribute_name():
    """Otherwise, code that passes settings as keyword arguments would be refused."""
    models = [Settings]
    for model in models:
        models += model.__subclasses__()
        for attribute, field in model.model_fields.items():
            assert attribute in current_and_former_keys(attribute, field), model
    assert {*ROLES} < {*models}


@each_renamed
def test_former_and_current_setting_name_set_the_same_attribute(
    old, new, attribute, value, caplog, recwarn
):
    role, field = attribute.split(".")
    before, now, default = (getattr(broker(**it), role) for it in ({old: value}, {new: value}, {}))
    assert before == now
    assert getattr(now, field) != getattr(default, field)
    assert not caplog.text and not recwarn.list


@each_renamed
def test_both_names_at_once_are_refused_even_with_one_value(old, new, attribute, value):
    assert refusal(**{old: value, new: value}).startswith(
        f"{new} and its former name {old} are both given: keep only one"
    )


@each_renamed
def test_an_error_names_the_key_that_was_written(old, new, attribute, value):
    for key in (old, new):
        assert refusal(**{key: 1.5}).startswith(f"{key}: must be ")


@pytest.mark.parametrize("key", ["tls_authority_days", "tls_ca_days"])
def test_cross_setting_and_cross_host_errors_name_the_key_that_was_written(key):
    assert f"is longer than {key} (300)" in refusal(**{key: 300})
    assert refusal({"kafka2": {key: 500}}).startswith(f"{key} differs between")


def test_hosts_may_use_different_names_for_the_same_setting():
    acls = {"billing": {"consumes": ["orders"]}}
    own = {name: {"access_acls": acls} for name in ("controller", "kafka1", "kafka2")}
    assert [*cluster(own | {"kafka3": {"access_rights": acls}}).access_settings.rights] == [
        "billing"
    ]


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("access_acl", "access_acls"),
        ("access_right", "access_acls"),
        ("acess_rights", "access_acls"),
        ("tls_authority_dri", "tls_ca_dir"),
    ],
)
def test_misspelt_former_or_current_setting_name_suggests_the_current_name(typed, meant):
    assert refusal(**{typed: "a"}) == f"unknown setting {typed!r}: did you mean {meant!r}?"


def listener(**provider):
    return {"kafka_listeners": {"STAFF": staff(provider=PROVIDER | provider)}}


@pytest.mark.parametrize("key", ["authorities", "ca_file"])
def test_nested_key_is_accepted_by_its_current_and_its_former_name(key):
    provider = broker(**listener(**{key: "web.pem"})).kafka.listeners["STAFF"].provider
    assert provider.authorities == "web.pem"
    assert refusal(**listener(**{key: []})) == f"kafka_listeners.STAFF.provider.{key}: must be text"
    assert refusal(**listener(**{key[:-1]: "a"})).endswith("did you mean 'ca_file'?")


def test_nested_key_given_by_both_names_is_refused():
    message = refusal(**listener(authorities="a.pem", ca_file="b.pem"))
    assert "provider: 'ca_file' and its former name 'authorities' are both given" in message


@pytest.mark.parametrize(
    ("key", "old", "new", "held"),
    [
        ("volumes_rotate", "volume", "machine", "volume"),
        ("volumes_unlock", "controller", "operator", "operator"),
        ("access_complete", ["rights"], ["acls"], ("rights",)),
        ("access_complete", "topics, rights", "topics, acls", ("topics", "rights")),
    ],
)
def test_former_and_current_value_load_as_the_released_value(key, old, new, held):
    role, field = key.split("_")
    for value in (old, new):
        assert getattr(getattr(broker(**{key: value}), role), field) == held


def test_errors_about_values_list_the_current_ones():
    assert "'machine', 'recovery', 'all' or 'due'" in refusal(volumes_rotate="both")
    assert "'operator' or 'boot'" in refusal(volumes_unlock={"a": 1})
    assert "former name 'rights' are both given" in refusal(access_complete="acls,rights")


def test_only_whole_setting_names_are_replaced_in_messages():
    text = "rotate_ca: rotate_cat, /x/rotate_ca (rotate_ca)"
    assert (
        replace_setting_names(text, {"rotate_ca": "old"}) == "old: rotate_cat, /x/rotate_ca (old)"
    )


@pytest.mark.parametrize("accepted", [ONE_COPY, ONE_REPLICA])
@pytest.mark.parametrize("written", [ONE_COPY, ONE_REPLICA])
def test_accepted_risk_matches_a_setting_by_either_name_through_its_last_day(
    written, accepted, tmp_path
):
    (archive := tmp_path / "kafka.tgz").touch()
    declared = cluster(
        kafka_archive=str(archive),
        evidence_accepted={accepted: {"reason": "a trial", "until": "2020-01-01"}},
        **{written: True},
    )
    expected = verification_inputs.build_expected_hosts(declared)
    choices = expected["kafka1"].weaker
    assert {*map(parse_setting_name, choices)} == {"volumes_unencrypted", written}
    # A report reads the reasons from a single host, which may not be a broker.
    assert expected["controller"].accepted[written]["reason"] == "a trial"
    assert verification_inputs.check_accepted_risks.judge((declared.nodes["kafka1"], choices)).wrong


def test_accepted_risk_under_both_names_of_a_setting_is_refused():
    reasons = {name: {"reason": "a"} for name in (ONE_COPY, ONE_REPLICA)}
    assert f"its former name {ONE_COPY} are both" in refusal(evidence_accepted=reasons)


def parsed(line):
    *path, _ = line.partition("-")[0].split(" ")
    command = main
    for name in path:
        command = command.commands[name]
    return command.make_context(path[-1], line.split()[len(path) :]).params


@pytest.mark.parametrize(
    ("command", "old", "new", "held"),
    [
        ("mirror -i a.py --to b.py", "--left", "--lag", {"left": True}),
        ("custody policy -i a.py", "--controller", "--operator", {"part": "controller"}),
        (
            "custody policy -i a",
            "--controller-role=r",
            "--operator-role=r",
            {"controller_role": "r"},
        ),
    ],
)
def test_former_option_name_works_and_is_hidden_from_help(command, old, new, held):
    assert parsed(f"{command} {old}") == parsed(f"{command} {new}") == parsed(command) | held
    assert parsed(command) != parsed(command) | held
    both = CliRunner().invoke(main, f"{command} {old} {new}".split())
    old, new = (flag.partition("=")[0] for flag in (old, new))
    assert (both.exit_code, both.output) == (
        1, f"strongbox: {new} and its former name {old} are both given: keep only one of them\n"
    )  # fmt: skip
    shown = CliRunner().invoke(main, [*command.split(), "--help"]).output
    assert f"{new} " in shown and f"{old} " not in shown


def test_every_command_with_a_former_option_refuses_both_names():
    commands = [main]
    for command in commands:
        commands += command.commands.values() if isinstance(command, click.Group) else ()
        if any(isinstance(item, OptionAlias) for item in command.params):
            assert isinstance(command, CommandWithAliases), command.name
