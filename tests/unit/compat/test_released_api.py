"""Each released name is still the same kind of object, and accepts its released arguments.

If this fails after your change, see "Change a released function" in docs/extending.md.
"""

from pathlib import Path

from tests.support.execution.preloaded import run_preloaded

PROJECT = Path(__file__).parents[3]
RELEASED = PROJECT / "tests/data/released"
TOOL = Path(__file__).with_name("released_api.py")
RECORDS = sorted(RELEASED.glob("api/*.txt"))
#: Two releases had different orders of these arguments, and only one can work: the later order,
#: except for `Observed`, where that was a mistake.
REORDERED = {
    "compat.retired.roles_controller_facts Observed: too many positional arguments",
    "roles.common.lifecycle Lifecycle.start_down: closed is argument 4, was 5",
    "roles.custody.vault.policy commands: cluster is argument 1, was 2",
    "roles.evidence.report Report: strongbox is argument 13, was 11",
    "roles.hardening.plan Steps: sysctl is argument 2, was 1",
    "roles.kafka.settings Entrance: applications is argument 11, was 9",
    "roles.patches.host.updates main: java is argument 3, was 2",
    "roles.volumes.host.block_device ObservedDisk: luks is argument 23, was 21",
    "roles.volumes.host.disk Seen: luks is argument 23, was 21",
    "roles.volumes.plan Seen: luks is argument 23, was 21",
}


def list_differences(record):
    return run_preloaded(TOOL.read_text(), "compare", stdin=record).splitlines()


def compare(record):
    return dict(line.split(": ", 1) for line in list_differences(record))


def test_each_name_has_its_released_kind_and_parameters():
    found = list_differences("".join(path.read_text() for path in RECORDS))
    assert {line.removeprefix("strongbox.") for line in found} == REORDERED


def test_api_comparison_detects_each_kind_of_difference():
    record = """\
shlex
 quote function s
 split function s comments= posix=
 shlex.push_token method tok
 nothing function
 join class words
 shlex.nothing attribute
 shlex.lineno attribute
 shlex.push_source method
textwrap
 indent function prefix text
sys
 __stdin__.x method
json
 dumps function value
 loads function s encoding
 load function
dataclasses
 MISSING str
"""
    assert compare(record + "strongbox\n __doc__ str\nbuiltins\n None function\n").keys() == {
        "shlex nothing", "shlex join", "shlex shlex.nothing", "shlex shlex.push_source",
        "sys __stdin__.x", "json dumps", "json loads", "json load", "dataclasses MISSING",
        "builtins None", "textwrap indent",
    }  # fmt: skip
