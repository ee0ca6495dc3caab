"""Host restrictions (firewalld, fapolicyd, SELinux, FIPS) that block a deploy, and their fixes."""

import shutil
import socket

import pytest

from strongbox.roles.common.host import os_restrictions
from strongbox.roles.common.host.os_restrictions import (
    HostRestrictions,
    find_fapolicyd_denied_folders,
    find_firewalled_ports,
    probe_host_restrictions,
)
from strongbox.roles.common.os_restriction_precheck import explain_restrictions

# The zone listing of firewalld 1.3.
ZONES = """\
drop
  target: DROP
  services:{space}
  ports: 9/tcp

public (active)
  target: {target}
  icmp-block-inversion: no
  interfaces: eth0
  sources:{space}
  services: cockpit dhcpv6-client ssh
  ports: 9093/tcp 9000-9005/tcp 9094/udp
  protocols:{space}
  forward: yes
  source-ports:{space}
  rich rules:{space}
\trule family="ipv4" source address="10.0.0.0/8" port port="9095" protocol="tcp" accept
\trule family="ipv4" source address="10.9.0.0/16" service name="own" accept
\trule family="ipv4" source address="10.9.0.0/16" port port="9097" protocol="tcp" drop

trusted
  target: ACCEPT
  services:{space}
  ports:{space}
"""
PORTS = [9, 9003, 9090, 9093, 9094, 9095, 9096, 9097]


@pytest.fixture
def tool(tmp_path, monkeypatch):
    """Creates a fake program with the given output, in the only folder on PATH."""
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "cat").symlink_to(str(shutil.which("cat", path="/usr/bin:/bin")))

    def made(name, output="", status=0):
        (tmp_path / name).write_text(f"#!/bin/sh\ncat <<'END'\n{output}END\nexit {status}\n")
        (tmp_path / name).chmod(0o755)

    return made


def test_ports_blocked_by_firewalld_are_found(tool, tmp_path, monkeypatch):
    monkeypatch.setattr(os_restrictions, "_FIREWALLD", (tmp_path / "etc", tmp_path / "lib"))
    for folder, name, port in (("lib", "cockpit", 9090), ("lib", "own", 1), ("etc", "own", 9096)):
        (tmp_path / folder / "services").mkdir(parents=True, exist_ok=True)
        (tmp_path / folder / f"services/{name}.xml").write_text(
            f'<service>\n  <port protocol="tcp" port="{port}"/>\n</service>\n'
        )
    assert find_firewalled_ports(PORTS) == [], "there is no firewalld"
    tool("firewall-cmd", "FirewallD is not running\n", status=252)
    assert find_firewalled_ports(PORTS) == []
    tool("firewall-cmd", ZONES.format(space=" ", target="default"))
    assert find_firewalled_ports(PORTS) == [9, 9094, 9097]
    (tmp_path / "etc/firewalld.conf").write_text("# Which\nDefaultZone=drop\n")
    assert find_firewalled_ports(PORTS) == [9094, 9097]
    (tmp_path / "etc/direct.xml").write_text('<direct>\n  <rule ipv="ipv4"/>\n</direct>\n')
    assert find_firewalled_ports(PORTS) == [], "that rule may open them"
    (tmp_path / "etc/direct.xml").write_text("<direct/>\n")
    assert find_firewalled_ports(PORTS) == [9094, 9097]
    tool("firewall-cmd", ZONES.format(space=" ", target="ACCEPT"))
    assert find_firewalled_ports(PORTS) == []


def test_restrictions_are_ignored_for_a_service_that_already_listens(tool, tmp_path, monkeypatch):
    monkeypatch.setattr(os_restrictions, "_FIREWALLD", (tmp_path, tmp_path))
    monkeypatch.setattr(os_restrictions, "_FAPOLICYD", tmp_path)
    monkeypatch.setattr(os_restrictions, "_FIPS", tmp_path / "fips")
    (tmp_path / "fips").write_text("1\n")
    tool("firewall-cmd", ZONES.format(space=" ", target="default"))
    tool("systemctl")
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert probe_host_restrictions([port], ["/srv"], "kafka") == HostRestrictions()
    assert probe_host_restrictions([9], ["/srv"], "kafka") == HostRestrictions(closed=(9,))
    (tmp_path / "systemctl").write_text('#!/bin/sh\n[ "$3" != kafka ]\n')
    assert probe_host_restrictions([], ["/srv"], "kafka") == HostRestrictions(
        unread=("/srv",), fips=True
    )


def test_folders_denied_by_fapolicyd_are_found(tool, tmp_path, monkeypatch):
    folders = ["/opt/strongbox", "/srv/strongbox"]
    monkeypatch.setattr(os_restrictions, "_FAPOLICYD", tmp_path / "fapolicyd")
    tool("systemctl")
    assert find_fapolicyd_denied_folders(folders) == []
    (tmp_path / "fapolicyd").mkdir()
    assert find_fapolicyd_denied_folders(folders) == folders
    allowed = "allow perm=any uid=0 : dir=/var/tmp/\nallow perm=any all : dir=/opt/strongbox/\n"
    (tmp_path / "fapolicyd/compiled.rules").write_text(allowed)
    assert find_fapolicyd_denied_folders(folders) == folders[1:]
    (tmp_path / "fapolicyd/compiled.rules").write_text("allow perm=open all : dir=/srv/\n")
    assert find_fapolicyd_denied_folders(folders) == folders[:1], (
        "a rule for a folder holds within it"
    )
    tool("systemctl", status=3)
    assert find_fapolicyd_denied_folders(folders) == []
    tool("systemctl")
    (tmp_path / "fapolicyd/fapolicyd.conf").write_text("permissive = 1\n")
    assert find_fapolicyd_denied_folders(folders) == []


def test_fips_mode_and_selinux_restrictions_are_detected(tool, tmp_path, monkeypatch):
    tool("systemctl", status=3)
    for name, path in (("_SELINUX", tmp_path), ("_FIPS", tmp_path / "fips")):
        monkeypatch.setattr(os_restrictions, name, path)
    assert probe_host_restrictions([], [], "kafka") == HostRestrictions()
    (tmp_path / "booleans").mkdir()
    (tmp_path / "fips").write_text("1\n")
    (tmp_path / "enforce").write_text("1")
    (tmp_path / "booleans/init_create_dirs").write_text("1 1")
    assert probe_host_restrictions([], [], "kafka") == HostRestrictions(fips=True)
    (tmp_path / "booleans/init_create_dirs").write_text("0 0")
    assert probe_host_restrictions([], [], "kafka") == HostRestrictions(fips=True, no_folders=True)
    (tmp_path / "enforce").write_text("0")
    assert probe_host_restrictions([], [], "kafka") == HostRestrictions(fips=True)


def test_each_restriction_is_explained_with_its_fix():
    seen = HostRestrictions((9093, 9094), ("/opt/strongbox",), no_folders=True, fips=True)
    firewall, fapolicyd, selinux, fips = explain_restrictions(seen, with_pkcs12=True)
    assert firewall.endswith(
        ": run sudo firewall-cmd --permanent --add-port=9093/tcp --add-port=9094/tcp && "
        "sudo firewall-cmd --reload"
    )
    assert "/opt/strongbox: add the rules from `strongbox help prepare-hosts`" in fapolicyd
    assert "setsebool -P init_create_dirs on" in selinux
    assert "tls_store_type = 'pem'" in fips
    assert (
        explain_restrictions(HostRestrictions(fips=True), with_pkcs12=False)
        == explain_restrictions(HostRestrictions(), with_pkcs12=True)
        == []
    )


def test_disabled_user_namespaces_are_detected_and_explained(tool, tmp_path, monkeypatch):
    tool("systemctl", status=3)
    monkeypatch.setattr(os_restrictions, "_USER_NAMESPACES", tmp_path / "most")
    monkeypatch.setattr(os_restrictions, "_UNITS", tmp_path)
    (tmp_path / "most").write_text("64\n")
    assert probe_host_restrictions([], [], "kafka") == HostRestrictions()
    (tmp_path / "most").write_text("0\n")
    (refusal,) = explain_restrictions(probe_host_restrictions([], [], "kafka"), with_pkcs12=False)
    assert "user.max_user_namespaces is 0" in refusal and "sysctl --system" in refusal

    tool("systemctl")
    seen = probe_host_restrictions([], [], "kafka")
    assert seen.no_user_namespaces and explain_restrictions(seen, False) == [], (
        "certificates are still renewed"
    )

    (tmp_path / "kafka.service.d").mkdir()
    (tmp_path / "kafka.service.d/stig.conf").write_text("[Service]\nPrivateUsers = no\n")
    assert probe_host_restrictions([], [], "kafka") == HostRestrictions()


@pytest.mark.parametrize("with_pkcs12", [False, True])
def test_a_worker_in_fips_mode_is_not_advised_to_use_pem(with_pkcs12):
    (refusal,) = explain_restrictions(HostRestrictions(fips=True), with_pkcs12, is_worker=True)
    assert "use a host that is not in FIPS mode" in refusal
    assert "tls_store_type" not in refusal
