"""tests/data/host_programs.toml lists what hosts depend on, and every supported system has it."""

import re
import tomllib
from functools import cache
from pathlib import Path

import pytest

import strongbox
from strongbox.roles.metrics import files as metrics
from strongbox.roles.metrics.settings import MetricsSettings
from strongbox.wiring.prechecks import host_self_test
from tests.support.source_scans import host_commands

PACKAGE = Path(strongbox.__file__).parent
LISTED = tomllib.loads((Path(__file__).parents[1] / "data/host_programs.toml").read_text())
USES = {
    (program, option)
    for package in LISTED["packages"].values()
    for kind in ("since", "fallback")
    for programs in package.get(kind, {}).values()
    for program, options in programs.items()
    for option in ("", *options.split())
}
PROGRAMS = {program for program, _ in USES}
OPTIONS = {option for _, option in USES} | {*LISTED["own_options"].split()}
DIRECTIVES = {
    name
    for kind in LISTED["directives"].values()
    for names in kind.values()
    for name in names.split()
}
IGNORED = {*LISTED["elsewhere"].split(), *LISTED["no_programs"].split()}


def number(version):
    return [*map(int, version.split("."))]


@cache
def unlisted(file):
    uses, directives = host_commands.scan(file, PROGRAMS)
    return sorted(directives - DIRECTIVES) + sorted(
        f"{program} {option}".strip()
        for program, option in uses - USES
        if program not in IGNORED and (program or option not in OPTIONS)
    )


def test_every_host_program_and_option_in_the_source_is_listed():
    found = {
        str(file.relative_to(PACKAGE)): unlisted(file) for file in host_commands.sources(PACKAGE)
    }
    assert {name: uses for name, uses in found.items() if uses} == {}, (
        "add them to tests/data/host_programs.toml, with the version that introduced them"
    )


def test_node_exporter_options_are_listed():
    host = metrics.MetricsHost(9100, "kafka", "/srv/kafka", (), 0.3, MetricsSettings())
    options = re.findall(r"--[\w.-]+", metrics.exporter_command(host))
    assert {("node_exporter", option) for option in options} <= USES


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("guard.sh", 'number=$(stat -c %Hd:%Ld -- "$here")', ["stat %Hd", "stat %Ld"]),
        ("new.sh", "if true; then\n  lsfd\nfi", ["lsfd"]),
        ("new.sh", "timeout 5 cp --update=none a b", ["cp --update"]),
        ("new.py", 'import subprocess\nsubprocess.run(["lsfd", path])', ["lsfd"]),
        ("new.py", 'import subprocess\nNEW = ("--keyslot-cipher", "x")', ["--keyslot-cipher"]),
        ("new.py", 'import subprocess\nchange("doing", "wipefs", "--lock")',
         ["--lock", "wipefs --lock"]),
        ("new.py", 'text = f"mkdir {a} && fallocate {a}"', ["fallocate"]),
        ("new.py", 'text = f"systemctl restart --when=now {unit}"', ["systemctl --when"]),
        ("new.py", 'StringCommand("mv", a, "--exchange")', ["mv --exchange"]),
        ("new.py", 'text = f"[Service]\\nPrivatePIDs={a}\\n"', ["PrivatePIDs"]),
        ("new.service.j2", "PrivatePIDs=yes\nExecStart=/bin/rm -d {{ a }}",
         ["PrivatePIDs", "rm -d"]),
        ("new.py", '"""Run lsfd -J."""\ntext = "the disk is gone; run again"', []),
    ],
)  # fmt: skip
def test_unlisted_program_or_option_is_detected(tmp_path, name, text, expected):
    (tmp_path / name).write_text(text)
    assert unlisted(tmp_path / name) == expected


@pytest.mark.parametrize("name", LISTED["packages"])
def test_listed_options_exist_in_the_oldest_and_newest_supported_package_versions(name):
    package = LISTED["packages"][name]
    assert max(map(number, package["since"])) <= number(package.get("oldest", "0"))
    needed = " ".join(text for found in package["since"].values() for text in found.values())
    assert not package.get("renamed", {}).keys() & set(needed.split())


def test_systemd_directives_exist_in_the_oldest_supported_version():
    oldest = int(LISTED["packages"]["systemd"]["oldest"])
    assert max(map(int, LISTED["directives"]["since"])) <= oldest


def test_self_test_requires_only_programs_that_the_source_uses():
    assert {*host_self_test.REQUIRED, *host_self_test.REQUIRED_FOR_VOLUMES} <= PROGRAMS
