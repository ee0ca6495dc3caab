"""Verification checks of a host's kernel, swap and dumps."""

from dataclasses import replace

import pytest

from strongbox.compliance.check_types import (
    InspectionError,
    bind_checks,
    collect_checks_from_modules,
)
from strongbox.roles.hardening import checks, evidence
from strongbox.roles.hardening.files import NO_DUMPS
from strongbox.roles.hardening.host import ntp_source_probe
from strongbox.roles.hardening.host.kernel_probe import KernelState, SwapArea, probe_systemd_config
from strongbox.roles.hardening.host.ntp_source_probe import probe_time_source
from strongbox.roles.hardening.plan import SLEEP_TARGETS, get_desired_sysctls
from strongbox.roles.hardening.settings import HardeningSettings

SETTINGS = HardeningSettings()
ENCRYPTED = SwapArea("/dev/dm-1", 9, "swap", "CRYPT-PLAIN-swap")
RIGHT = KernelState(
    get_desired_sysctls(SETTINGS) | {"kernel.yama.ptrace_scope": "3"},
    available_kib=1024,
    swaps=(ENCRYPTED, SwapArea("/dev/zram0", 9, memory=True)),
    random=frozenset({"swap"}),
    masked=frozenset(SLEEP_TARGETS),
)


def judged(monkeypatch, seen, dumps=NO_DUMPS, settings=SETTINGS):
    """Return the findings of each failed check."""

    def recall(question, name):
        assert name == "kafka1"
        return dumps if question.arguments["asked"].function is probe_systemd_config else seen

    monkeypatch.setattr(evidence, "get_cached_or_query", recall)
    bound = bind_checks(
        collect_checks_from_modules(vars(checks)), checks.CheckInput("kafka1", settings)
    )
    found = {it.check.id: it.evaluate() for it in bound if it.check.id != "host.recordings"}
    assert found.pop("host.time").exemptions == ("hardening_time_servers is not set",)
    assert len(found) == (1 if settings.kernel_unprotected else 6)
    assert all(item.evidence for item in found.values())
    return {name: [*item.findings] for name, item in found.items() if item.findings}


def but(**changed):
    return RIGHT.sysctl | {key.replace("__", "."): value for key, value in changed.items()}


def test_hardened_host_has_no_findings(monkeypatch):
    assert judged(monkeypatch, RIGHT) == {}


@pytest.mark.parametrize(
    ("changed", "claim", "message"),
    [
        ({"sysctl": but(kernel__core_pattern="core")}, "host.core-pattern",
         "kernel.core_pattern is core, not |/bin/false"),
        ({"sysctl": but(fs__suid_dumpable="2")}, "host.suid-dumpable",
         "fs.suid_dumpable is 2, not 0"),
        ({"sysctl": but(kernel__yama__ptrace_scope="1")}, "host.ptrace",
         "kernel.yama.ptrace_scope is 1, not 2"),
        ({"sysctl": but(vm__max_map_count="65530")}, "host.sysctls",
         "vm.max_map_count is 65530, not 1048576"),
        ({"masked": frozenset(SLEEP_TARGETS[1:])}, "host.system", "sleep.target is not masked"),
        ({"crash_kernel": True}, "host.system",
         "a crash kernel is loaded, which writes all memory to a disk after a panic"),
        ({"random": frozenset()}, "host.swap",
            "swap on /dev/dm-1 is not encrypted with a random key"),
        ({"mappings": {"swap": "no cipher"}}, "host.swap",
         "swap on /dev/dm-1 is open without encryption: reboot the host, which opens it as "
         "/etc/crypttab declares"),
        ({"swaps": (SwapArea("/swapfile", 0),)}, "host.swap",
         "swap on /swapfile is not encrypted with a random key"),
    ],
)  # fmt: skip
def test_each_kernel_deviation_is_reported_by_its_check(monkeypatch, changed, claim, message):
    assert judged(monkeypatch, replace(RIGHT, **changed)) == {claim: [message]}


def test_swap_key_of_unknown_source_makes_the_check_unknown(monkeypatch):
    seen = replace(RIGHT, mappings={"swap": "unknown key"})
    assert judged(monkeypatch, seen) == {}
    (check,) = bind_checks([checks.check_swap], checks.CheckInput("kafka1", SETTINGS))
    assert "/dev/dm-1 is unknown" in check.evaluate().unknown[0]


def test_sysctl_missing_from_the_kernel_is_a_finding(monkeypatch):
    there = {name: value for name, value in RIGHT.sysctl.items() if "yama" not in name}
    messages = ["kernel.yama.ptrace_scope is unknown to this kernel, not 2"]
    assert judged(monkeypatch, replace(RIGHT, sysctl=there)) == {"host.ptrace": messages}


def test_systemd_coredump_storage_override_is_a_finding(monkeypatch):
    (message,) = judged(monkeypatch, RIGHT, NO_DUMPS | {"Storage": "external"})["host.system"]
    assert message.startswith("systemd-coredump uses Storage=external, not none")


def test_kernel_unprotected_leaves_only_the_swap_check(monkeypatch):
    seen = KernelState({}, 1024, swaps=(SwapArea("/swapfile", 0),))
    found = judged(monkeypatch, seen, settings=HardeningSettings(kernel_unprotected=True))
    assert found.keys() == {"host.swap"}


# The two output formats of chronyc 4.3.
CHRONY = """\
#!/bin/sh
case $2 in -n) name=192.0.2.1 ;; -N) name=time.example.com ;; esac
echo "C0000201,$name,3,1797938002.177939372,-0.000001382,0.000000409,0.000001922,0.016,0.004,\
0.948,0.000006267,0.000002877,4.0,{leap}"
"""


@pytest.mark.parametrize(
    ("leap", "servers", "wrong"),
    [
        ("Normal", ["time.example.com"], []),
        ("Normal", ["192.0.2.1", "192.0.2.2"], []),
        ("Insert second", ["pool.ntp.org"],
         ["chronyd is synchronized with 192.0.2.1 = time.example.com"]),
        ("Not synchronised", ["192.0.2.1"], ["chronyd is synchronized with no server"]),
    ],
)  # fmt: skip
def test_chrony_time_source_is_compared_with_the_declared_servers(
    monkeypatch, tmp_path, leap, servers, wrong
):
    program = tmp_path / "chronyc"
    program.write_text(CHRONY.format(leap=leap))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: probe_time_source())
    assert evidence.find_undeclared_time_source("kafka1", servers) == wrong


def test_time_server_configured_by_ip_address_is_listed_once(monkeypatch, tmp_path):
    outputs = {
        "systemctl": "active",
        "timedatectl": "ServerName=192.0.2.1\nServerAddress=192.0.2.1",
    }
    for name, text in outputs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\necho '{text}'\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(ntp_source_probe, "_SYNCHRONIZED", str(tmp_path / "systemctl"))
    assert probe_time_source() == ntp_source_probe.TimeSource("systemd-timesyncd", ["192.0.2.1"])


def test_time_source_check_fails_without_chronyd_or_timesyncd(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: probe_time_source())
    with pytest.raises(InspectionError, match="neither chronyd nor systemd-timesyncd"):
        evidence.find_undeclared_time_source("kafka1", ["time.example.com"])
