"""The probe for blocked ports, against the firewalld of Debian 12 and of Debian 13."""

import re
import shlex
import subprocess

import pytest

from lab.state import PROJECT
from strongbox.roles.common.host import os_restrictions
from strongbox.roles.common.host.os_restrictions import HostRestrictions, find_firewalled_ports
from strongbox.roles.common.os_restriction_precheck import explain_restrictions
from tests.support.execution.speed import HANGS_S
from tests.support.execution.thorough import takes_long
from tests.support.local.debian_root import bootstrapped, serving

pytestmark = takes_long
#: By Debian release, the versions in docs/support-matrix.md.
VERSIONS = {"12": "1.3.", "13": "2.3."}
PORTS = [9093, 9094]
_START = "mkdir /run/dbus; dbus-daemon --system --fork; exec firewalld --nofork"
_SERVICE = "$P --new-service=kafka; $P --service=kafka --add-port=9093/tcp"


@pytest.fixture(scope="module", params=VERSIONS, ids=lambda release: f"debian-{release}")
def firewalld(request):
    with (
        bootstrapped(request.param, "firewalld", "dbus", "netbase") as root,
        serving(root, _START, "firewall-cmd --state") as inside,
    ):
        version = subprocess.check_output([*inside, "firewall-cmd", "--version"], text=True)
        assert version.startswith(VERSIONS[request.param])
        yield root, inside


@pytest.fixture
def run(firewalld, tmp_path, monkeypatch):
    """Points the probe at a firewalld with its default rules, and runs a script beside that."""
    root, inside = firewalld

    def run(script):
        prelude = "sudo() { \"$@\"; }; P='firewall-cmd --permanent'"
        subprocess.run([*inside, "sh", "-ec", f"{prelude}\n{script}"], check=True, timeout=HANGS_S)

    (program := tmp_path / "firewall-cmd").write_text(
        f'#!/bin/sh\nexec {shlex.join(inside)} firewall-cmd "$@"\n'
    )
    program.chmod(0o755)
    folders = tuple(root / it.relative_to("/") for it in os_restrictions._FIREWALLD)
    monkeypatch.setattr(os_restrictions, "_FIREWALL", str(program))
    monkeypatch.setattr(os_restrictions, "_FIREWALLD", folders)
    run(
        "cd /etc/firewalld; rm -f zones/* services/*\n"
        "sed -i s/^DefaultZone=.*/DefaultZone=public/ firewalld.conf; firewall-cmd --reload"
    )
    return run


def test_command_in_the_refusal_opens_the_blocked_ports(run):
    assert find_firewalled_ports([22, *PORTS]) == PORTS
    (refusal,) = explain_restrictions(HostRestrictions(closed=tuple(PORTS)), with_pkcs12=False)
    run(refusal.partition(": run ")[2])
    assert find_firewalled_ports(PORTS) == []


def test_rich_rule_in_the_manual_opens_its_port(run):
    run("".join(re.findall("(?m)^sudo firewall-cmd .*\n", (PROJECT / "docs/ports.md").read_text())))
    assert find_firewalled_ports(PORTS) == [9094]


@pytest.mark.parametrize(
    ("script", "blocked"),
    [
        ("$P --add-port=9000-9093/tcp --add-port=9094/udp", [9094]),
        ("$P --zone=work --add-port=9093/tcp", PORTS),
        ("$P --zone=work --add-port=9093/tcp; $P --zone=work --add-interface=eth1", [9094]),
        ("$P --zone=trusted --add-source=10.0.0.0/8", []),
        ("firewall-cmd --set-default-zone=trusted", []),
        (f"{_SERVICE}; $P --add-service=kafka", [9094]),
        (
            f"{_SERVICE}; $P --new-service=all; $P --service=all --add-include=kafka\n"
            "$P --add-service=all",
            [9094],
        ),
        ("$P --add-protocol=tcp", []),
        ("$P --add-rich-rule='rule protocol value=tcp accept'", []),
        ("$P --add-rich-rule='rule protocol value=icmp accept'; $P --add-protocol=udp", PORTS),
        ("$P --new-service=tcp; $P --service=tcp --add-protocol=tcp; $P --add-service=tcp", []),
    ],
)
def test_port_is_blocked_unless_a_zone_in_use_opens_it(run, script, blocked):
    run(f"{script}; firewall-cmd --reload")
    assert find_firewalled_ports(PORTS) == blocked
