"""Supported Linux distributions, and the handling of differences between them."""

import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from pyinfra.api.exceptions import OperationError

import strongbox
from strongbox.engine import current_host, run_session
from strongbox.engine.run_state import RunOptions, get_connection_state, get_run_state
from strongbox.inventory.cluster import RawInventoryHost, build_cluster
from strongbox.roles.hardening.facts import make_kernel_probe
from strongbox.roles.hardening.files import render_needrestart_override
from strongbox.roles.hardening.operations import ensure_kernel_hardened
from strongbox.roles.hardening.plan import plan_kernel_hardening
from strongbox.roles.hardening.settings import HardeningSettings
from strongbox.roles.kafka import files as kafka
from strongbox.system.distros import DISTROS, PackageNeed, find_distro
from strongbox.wiring import get_host_context
from tests.support.hosts.call_replies import answer
from tests.support.roles.hardening.plan import RIGHT
from tests.support.roles.kafka.operations import NAMES, Run
from tests.support.runtime.reach_hosts import HOST

SETTINGS = HardeningSettings()
STRONGBOX = Path(strongbox.__file__).parent


def runs(run, **systems):
    """Record each host's operating system, as the start of a run does."""
    for name, os_release in systems.items():
        run_session._store_os_and_strongbox_version(run.state.inventory.get_host(name), os_release)


def test_unsupported_systems_are_refused_in_one_error_that_lists_the_supported_ones():
    with Run({}) as run:
        runs(run, **dict(zip(NAMES, ["rhel:8.10 2026.3.1", "ubuntu:24.04", ":"], strict=True)))
        with run.on(NAMES[1]):
            assert current_host.host_distro() is DISTROS["ubuntu 24.04"]
        for name in (NAMES[0], NAMES[2]):
            with run.on(name), pytest.raises(OperationError) as error:
                current_host.host_distro()
            assert str(error.value).splitlines() == [
                f"{NAMES[0]}: it runs RHEL 8.10",
                f"    {NAMES[2]}: it runs an unidentified operating system",
                "    Supported systems: Debian 12, Debian 13, Ubuntu 22.04, Ubuntu 24.04, "
                "Ubuntu 26.04, RHEL 9, RHEL 10, Rocky Linux 9, Rocky Linux 10, AlmaLinux 9, "
                "AlmaLinux 10, Oracle Linux 9, Oracle Linux 10, Amazon Linux 2023. "
                "Nothing was changed.",
            ]


def test_verify_continues_without_a_host_with_an_unsupported_system(monkeypatch):
    with Run({}) as run:
        runs(run, **{NAMES[0]: "rhel:8.10", NAMES[1]: "debian:13"})
        get_run_state().options = RunOptions()
        # runs() has already stored the operating systems, which _check_sudo would read.
        monkeypatch.setattr(run_session, "_check_sudo", lambda _: None)
        for name in NAMES:
            run.state.inventory.get_host(name).connected = True
        with run.on(NAMES[0]):
            assert run_session.begin_read_only_run() == {
                NAMES[0]: "it runs RHEL 8.10, which is not supported: see "
                "`strongbox help support-matrix`"
            }
            assert current_host.host_distro(), "what it is meant to have can be put together"


@pytest.mark.parametrize(
    ("os_release", "manager", "java"),
    [
        ("rhel 9.6", "dnf", "java-21-openjdk"), ("ol 10.0", "dnf", "java-21-openjdk"),
        ("amzn 2023", "dnf-latest", "java-21-amazon-corretto"),
        ("ubuntu 24.04", "apt", "openjdk-21"),
        ("ubuntu 24.10", "", ""), ("debian 11", "", ""), ("amzn 2", "", ""),
    ],
)  # fmt: skip
def test_minor_release_is_supported_like_its_major_release(os_release, manager, java):
    found = find_distro(os_release)
    assert (found.manager.name if found else "") == manager
    assert not found or found.resolve_package_names([PackageNeed.JAVA])[0].startswith(java)


def test_volumes_can_be_unlocked_on_an_unsupported_system():
    """This is needed after a host is upgraded to a release that strongbox does not know yet."""
    cluster = build_cluster({NAMES[0]: RawInventoryHost(["controllers"], HOST)})
    with Run({}) as run, run.on(NAMES[0]):
        runs(run, **{NAMES[0]: "debian:99"})
        here = get_host_context(cluster, NAMES[0])
        assert here.volumes.desired_volumes and here.controllers
        with pytest.raises(OperationError, match="it runs Debian 99"):
            here.host_prerequisites  # noqa: B018


def test_host_info_command_reads_os_release_and_tolerates_its_absence():
    script = run_session._PRINT_HOST_INFO
    for command in (script, script.replace("/etc/os-release", "/no/file")):
        for shell in ("sh", "bash"):
            done = subprocess.run([shell, "-c", command], capture_output=True, text=True)
            host = SimpleNamespace(connector_data={})
            run_session._store_os_and_strongbox_version(host, done.stdout)
            is_known = command is script
            assert bool(get_connection_state(host).os_release.strip()) == is_known, (shell, done)


def test_apport_is_masked_before_the_core_pattern_is_set():
    """Ubuntu's apport resets the core pattern to a file when it stops."""
    with Run({NAMES[0]: {"kernel_probe.probe_kernel_state": "\n".join(answer(RIGHT))}}) as run:
        assert run.commands(NAMES[0], ensure_kernel_hardened, settings=SETTINGS) == []
        runs(run, **{NAMES[0]: "ubuntu:26.04"})
        first, *rest = run.commands(NAMES[0], ensure_kernel_hardened, settings=SETTINGS)
        assert first.startswith("systemctl mask --quiet apport.service && ")
        assert "/proc/sys/kernel/core_pattern" in rest[0]
        assert "/proc/sys/fs/suid_dumpable" in rest[1] and len(rest) == 2
        with run.on(NAMES[0]):
            assert "apport.service" in str(make_kernel_probe(SETTINGS).arguments["asked"].arguments)
    masked = replace(RIGHT, masked=RIGHT.masked | {"apport.service"})
    assert not plan_kernel_hardening(SETTINGS, masked, ["apport.service"])


# Evaluates a configuration as needrestart does, and prints the given units that it overrides.
NEEDRESTART = """
$nrconf{override_rc} = {qr(^dbus) => 0}; eval do { local $/; <STDIN> }; die $@ if $@;
for my $unit (@ARGV) { print "$unit\n" if grep { $unit =~ /$_/ } keys %{$nrconf{override_rc}} }
"""


@pytest.mark.skipif(not shutil.which("perl"), reason="no perl")
def test_needrestart_override_excludes_the_hosts_kafka_service():
    assert render_needrestart_override("kafka", DISTROS["debian 12"]) == []
    *_, file = render_needrestart_override("kafka", DISTROS["ubuntu 24.04"])
    units = ["dbus.service", "kafka.service", "kafka-controller.service", "host-metrics.service"]
    done = subprocess.run(
        ["perl", "-e", NEEDRESTART, *units], input=file.content, capture_output=True, check=True
    )
    assert done.stdout.decode().split() == units[:2]


def test_kafka_cli_wrapper_is_installed_where_sudos_path_lacks_usr_local_bin():
    """On Red Hat systems, sudo's secure_path does not include /usr/local/bin."""
    assert kafka.render_sudo_cli_wrapper(DISTROS["ubuntu 24.04"]) == []
    for name, path in (("rhel 9", "/usr/bin/kafka-cli"), ("amzn 2023", "/usr/bin/kafka-cli")):
        (file,) = kafka.render_sudo_cli_wrapper(DISTROS[name])
        assert (file.path, file.owner, file.mode) == (path, "root", "755")
        assert b'exec /usr/local/bin/kafka-cli "$@"' in file.content


def test_every_distribution_maps_java_to_a_package_name():
    for system in DISTROS.values():
        (java,) = system.resolve_package_names([PackageNeed.JAVA])
        assert java != PackageNeed.JAVA


def test_only_two_modules_mention_package_managers():
    """Supporting another distribution should require changes to these two files only."""
    known = {"package_managers.py", "distros.py"}
    found = [
        str(path.relative_to(STRONGBOX))
        for path in STRONGBOX.rglob("*")
        if path.suffix in (".py", ".sh", ".j2")
        and path.name not in known
        and path.parent.name != "retired"  # released functions that knew only apt
        and re.search(r"\b(apt-get|dpkg|dnf|rpm|gdb-minimal|openjdk-\d\d)\b", path.read_text())
    ]
    assert found == []
