"""One host with LUKS, without and then with a TPM: copies of its disks, reboots, a cleared TPM.

The last steps, a heap dump and `prove`, need a guest with the lab's usual volume.
"""

import re
import shlex
import sys

import pytest

from lab import lifecycle
from lab.consoles import read_fingerprint
from lab.state import PROJECT, USER
from tests.support.cluster.run_results import changed
from tests.support.execution.terminal import converse
from tests.support.execution.thorough import takes_long
from tests.support.scenarios.kraft import SCRAM_PORT, new_secret
from tests.support.scenarios.long import tpm as support
from tests.support.verification.verify_runs import answers, verify

pytestmark = [pytest.mark.own_kernel, takes_long]
_HOST = "kafka1"
_REFUSAL = "it did not prove its identity"
_LOCKED = "it says that it is locked"
_SENDERS = ("site", "unlock", "rotate_certs", "access")
_DEPLOYS = sorted(it.stem for it in (PROJECT / "deploys").glob("*.py"))
_ANSWERING = ("sh", "-c", 'echo "$0" | "$@"')
_DATA = {"prove": {"evidence_allow_crashes": True, "evidence_prove": "lab"}}


@pytest.fixture(autouse=True)
def _operator_does_only_what_a_step_says(cluster):
    with cluster.vouching_for_no_host():
        yield


def _read_console(cluster):
    return read_fingerprint(lifecycle.driver(cluster.lab).console(cluster.lab.host(_HOST)))


def _list_calls(cluster):
    """Return strongbox's functions that the host was asked to run since it booted."""
    log = cluster.ssh(_HOST, "journalctl -b --all -o cat _COMM=sudo")
    assert f"{USER} :" in log
    return {*re.findall(r"\bstrongbox(?:\.\w+){3,}", log)}


def _read_pins(cluster):
    return [pin.read_text() for pin in cluster.lab.folder.glob("ca-trust/*/hosts/*.pem")]


def test_install_without_a_tpm(cluster):
    cluster.up("--driver", "uml", "--hosts", "1")
    cluster.declare(kafka_heap="1g")  # more pages than Debian 12's vm.max_map_count allows
    cluster.declare(
        "brokers",
        kafka_listeners={"PARTNERS": {"port": SCRAM_PORT, "auth": "scram"}},
        kafka_users={"partner": {"sha512_file": new_secret(cluster, "partner")}},
    )
    cluster.install()
    assert _read_pins(cluster)


@pytest.mark.no_ledger
@pytest.mark.parametrize("has_data", [False, True], ids=["root disk", "all disks"])
def test_copy_gets_nothing_without_a_tpm(cluster, has_data):
    """The operator gives the fingerprint that the real host's console has shown."""
    pins, real = _read_pins(cluster), _read_console(cluster) or "0" * 24
    with support.booted_from_copied_disks(cluster, _HOST, has_data):
        own = _read_console(cluster)
        for name in _SENDERS:
            refusal = cluster.refused(name)
            assert _LOCKED in refusal and own not in refusal, name
        given = {"common_identity_confirm": f"{_HOST}:{real}"}
        assert "does not have the key of the fingerprint" in cluster.refused("unlock", **given)
        assert _LOCKED in cluster.refused("site", volumes_unlock_on_ssh_key=True)
        cluster.ssh(_HOST, "rm -r /etc/strongbox /opt/strongbox")  # it claims to be new
        assert _REFUSAL in cluster.refused("site")
        assert _list_calls(cluster) == set()
        assert cluster.ssh(_HOST, "ls /dev/mapper; ls -A /srv/strongbox") == "control\n"
    assert _read_pins(cluster) == pins


def test_one_command_and_one_fingerprint_unlock_the_original(cluster):
    assert _read_console(cluster) in cluster.ssh(_HOST, "cat /etc/issue.d/*.issue")
    code, shown = converse(
        [sys.executable, "-m", "strongbox", "run", "unlock", "-y"],
        [(f"Fingerprint of {_HOST}", _read_console(cluster))],
        cwd=cluster.folder, env=cluster.environment(),
    )  # fmt: skip
    assert code == 0, shown


def test_patching_and_renewal_need_no_operator(cluster):
    pins, before = _read_pins(cluster), _read_console(cluster)
    cluster.hang_up()
    cluster.deploy("patch_hosts", patch_reboot=True)
    assert _read_console(cluster) != before
    assert "host-identity.reboot" not in cluster.ssh(_HOST, "ls /etc/strongbox")
    cluster.deploy("rotate_certs")
    assert _read_pins(cluster) == pins


def test_move_the_key_into_a_tpm_without_a_restart(cluster):
    pids, pins = cluster.pids(), _read_pins(cluster)
    support.connect_to_tpm(cluster, _HOST)
    cluster.hang_up()
    page = (PROJECT / "docs/host-identity.md").read_text()
    cluster.ssh(_HOST, re.search("(?m)^sudo rm .*", page)[0])
    (option,) = re.findall(r"repeat the command with (--data \S+)", cluster.refused("unlock"))
    with support.running_tpm(cluster, "own"):
        unlock = (sys.executable, "-m", "strongbox", "run", "unlock", *option.split())
        assert "nothing was changed" in cluster.run(*_ANSWERING, "no", *unlock).stderr
        assert _read_pins(cluster) == pins
        assert "with a key sealed by its TPM" in cluster.deploy("unlock", *option.split())
    cluster.deploy("site")
    assert changed(cluster.site()) == {}
    assert cluster.pids() == pids


@pytest.mark.no_ledger
def test_copy_of_the_root_disk_gets_nothing_with_a_tpm(cluster):
    copy = support.booted_from_copied_disks(cluster, _HOST, has_data=False)
    with copy, support.running_tpm(cluster, "thief"):
        for name in _SENDERS:
            assert _REFUSAL in cluster.refused(name), name
        assert _list_calls(cluster) == set()


@pytest.mark.no_ledger
def test_copy_of_all_disks_gets_nothing_with_a_tpm(cluster):
    pin = _read_pins(cluster)
    with support.booted_from_copied_disks(cluster, _HOST), support.running_tpm(cluster, "thief"):
        for name in _DEPLOYS:
            refusal = "no host was contacted" if name == "migrate_to_kraft" else _REFUSAL
            assert refusal in cluster.refused(name, **_DATA.get(name, {})), name
        assert _REFUSAL in cluster.refused("site", "--dry", common_identity_confirm=_HOST)
        assert _list_calls(cluster) == set()

        status = cluster.python("-m", "strongbox", "status")
        assert status.returncode == 2 and _REFUSAL in status.stdout + status.stderr
        cluster.ssh(_HOST, "mv /usr/bin/python3 /usr/bin/hidden; rm -r /opt/strongbox")
        assert _REFUSAL in cluster.refused("site")
        assert cluster.ssh(_HOST, "ls /dev/mapper; ls -A /srv/strongbox") == "control\n"
    assert _read_pins(cluster) == pin


def test_original_works_after_a_reboot(cluster):
    with support.running_tpm(cluster, "own"):
        cluster.deploy("unlock")
    assert _list_calls(cluster)


def test_printed_fix_after_five_power_cuts(cluster):
    pins = _read_pins(cluster)
    cluster.ssh(_HOST, "sync")  # for the audit log and the journal
    for _ in range(5):
        cluster.tool("cut", _HOST)
        cluster.tool("start", _HOST)
        with support.running_tpm(cluster, "own"):  # only a cut after its use counts
            output = cluster.python("-m", "strongbox", "status").stdout
    assert "its TPM is in lockout" in output and "stolen" not in output and "_confirm" not in output
    with support.running_tpm(cluster, "own"):
        cluster.ssh(_HOST, re.search("`(sudo .*?)`", output)[1])
        output = cluster.python("-m", "strongbox", "status").stdout
        cluster.strongbox(*shlex.split(re.search("fix: strongbox (run unlock.*)", output)[1]), "-y")
        report = cluster.assert_verified()
    assert report["host_identities"] == {"TPM": [_HOST]} and _read_pins(cluster) == pins
    assert ("host.tpm", _HOST) in answers(report, "holds")


def test_printed_fix_after_the_tpm_is_cleared(cluster):
    pin = _read_pins(cluster)
    with support.running_tpm(cluster, "own"):
        support.clear_tpm(cluster, _HOST)
    cluster.tool("reboot", _HOST)
    with support.running_tpm(cluster, "own"):
        report, result = verify(cluster)
        assert result.returncode == 1 and report["host_identities"] == {"not proved": [_HOST]}
        status = cluster.python("-m", "strongbox", "status")
        advice = r"`strongbox (run unlock.*?)` with (--\S+ [\w=:]+)"
        (fix,) = {*re.findall(advice, status.stdout + status.stderr)}
        cluster.strongbox(*shlex.split(" ".join(fix)), "-y")
    assert _read_pins(cluster) != pin
    assert changed(cluster.site()) == {}


def test_sshd_that_accepts_the_sudo_password_is_a_finding(cluster):
    password = cluster.lab.folder / "sudo-password"
    password.touch(0o600)
    password.write_text("of the auditor")
    script = f"""set -e
        useradd -m auditor; echo 'auditor:{password.read_text()}' | chpasswd
        cp -r ~{USER}/.ssh ~auditor; chown -R auditor ~auditor
        echo 'auditor ALL=(ALL) ALL' >/etc/sudoers.d/auditor
        printf 'Match User auditor\\nPasswordAuthentication yes\\n' >>/etc/ssh/sshd_config"""
    cluster.ssh(_HOST, script)
    login = ("--data", "ssh_user=auditor", "--data", f"common_sudo_password_file={password}")
    with support.running_tpm(cluster, "own"):
        report, _ = verify(cluster, *login)
    (line,) = answers(report, "finding")["host.sshd", _HOST]
    assert "`PasswordAuthentication no`" in line


def test_broker_serves_as_soon_as_its_heap_is_dumped(cluster):
    pids = cluster.pids()
    cluster.deploy("heap_dump", hardening_heap_dump=f"{_HOST}.lab.test")
    cluster.strongbox("status")
    found = cluster.ssh(_HOST, "cd /srv/strongbox/kafka/heap-dump; ls; head -c 12 kafka.hprof")
    assert found.splitlines() == ["kafka.hprof", "JAVA PROFILE"]
    dumped = cluster.ssh(_HOST, "cat /proc/$(systemctl show -P MainPID kafka)/coredump_filter")
    assert not int(dumped, 16) & 8, "the partitions' indexes would prolong the pause"
    assert "stub syscall" not in cluster.ssh(_HOST, "dmesg")
    assert cluster.pids() == pids


def test_prove_finds_no_canary_on_the_raw_disks(cluster):
    cluster.ssh(_HOST, "rm -rf /srv/strongbox/kafka/heap-dump")  # it would be a finding
    with support.running_tpm(cluster, "own"):
        report = cluster.prove()
    (line,) = answers(report, "holds")["proof.disks", _HOST]
    assert line.endswith("read in full")
