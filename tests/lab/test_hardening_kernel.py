"""Kernel hardening against ptrace, core dumps and swap, on one small host with its own kernel."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from lab.state import PROJECT, Lab
from tests.support.cluster.lab_command import good, ssh, tool
from tests.support.execution.thorough import THOROUGH
from tests.support.hosts.process_attachment import ATTACH

pytestmark = [
    pytest.mark.own_kernel,
    pytest.mark.skipif(os.geteuid() != 0, reason="tap devices need root"),
    pytest.mark.skipif(not THOROUGH, reason="takes long on a host that swaps: make test-long"),
]
DEPLOY = "tests/support/partial_deploys/kernel_only.py"
SWAP = "/swapfile none swap sw 0 0"


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    """One unprovisioned host with swap."""
    lab = Lab("memory")
    good(tool(lab, "up", "--driver", "uml", "--zookeepers", "1", "--brokers", "0"))
    root(lab, f"""
        dd if=/dev/zero of=/swapfile bs=1M count=300 status=none
        chmod 600 /swapfile; mkswap /swapfile >/dev/null; swapon /swapfile
        echo '{SWAP}' >>/etc/fstab""")  # fmt: skip
    yield lab
    good(tool(lab, "down"))


def root(lab: Lab, script: str) -> str:
    return ssh(lab, "zk1", f"sudo sh -eu <<'END'\n{script}\nEND")


def deploy(lab: Lab, *options: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "pyinfra", "inventories/lab.py", DEPLOY, *options],
        cwd=PROJECT, env=os.environ | {"STRONGBOX_LAB": lab.name, "STRONGBOX_LAB_PLAIN": "1"},
        capture_output=True, text=True, stdin=subprocess.DEVNULL, check=False,
    )  # fmt: skip


def refused(result: subprocess.CompletedProcess[str]) -> str:
    output = result.stdout + result.stderr
    assert result.returncode == 1, output
    assert "Traceback" not in output
    return output


def leaks(lab: Lab) -> tuple[str, bool]:
    """Return whether a user can ptrace their own process, and whether an abort without limits
    leaves a core dump in the working directory."""
    output = root(lab, f"""
        setpriv --reuid=nobody --regid=nogroup --clear-groups sh -c '
            sleep 60 & python3 -c "$1" $!; kill $!' - '{ATTACH}'
        rm -rf /var/tmp/core; mkdir -m 777 /var/tmp/core; cd /var/tmp/core; ulimit -c unlimited
        sh -c 'kill -ABRT $$' 2>/dev/null || :
        ls""")  # fmt: skip
    attached, *core = output.split()
    return attached, bool(core)


def test_run_is_refused_when_swapped_pages_do_not_fit_into_memory(lab: Lab) -> None:
    """A process uses more memory than the host has. The run stops before any change."""
    root(lab, """
        systemd-run --quiet --unit=hog python3 -c "if True:
            import time
            kib = int(open('/proc/meminfo').read().split('MemTotal:')[1].split()[0])
            full = bytearray(b'x') * (kib * 1024 + (100 << 20))
            open('/run/full', 'w').close()
            time.sleep(600)"
        until [ -e /run/full ]; do systemctl is-active --quiet hog; sleep 0.2; done""")  # fmt: skip
    try:
        assert "so swap cannot be turned off" in refused(deploy(lab, "-y"))
        assert "/swapfile" in root(lab, "cat /proc/swaps; ls /etc/sysctl.d")
    finally:
        root(lab, "systemctl stop hog")


def test_sysctl_that_the_kernel_refuses_is_named_in_the_error(lab: Lab) -> None:
    root(lab, "mount --bind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys")
    try:
        assert "zk1: the kernel refuses kernel.core_pattern = |/bin/false" in refused(
            deploy(lab, "-y")
        )
    finally:
        root(lab, "umount /proc/sys")


def test_hardening_disables_swap_core_dumps_and_ptrace(lab: Lab) -> None:
    assert leaks(lab) == ("attached", True), "the control: a host as it was installed"
    dry = deploy(lab, "--dry", "--diff")
    assert f"-{SWAP}" in dry.stdout + dry.stderr
    done = deploy(lab, "-y")
    assert done.returncode == 0, done.stdout + done.stderr
    assert leaks(lab) == ("refused", False)
    assert "swapfile" not in root(lab, "cat /proc/swaps; grep -v '^#' /etc/fstab || :")
    # Simulate a boot: apply the sysctl files in their order, and enable swap.
    root(lab, "echo core >/proc/sys/kernel/core_pattern; systemctl restart systemd-sysctl")
    assert leaks(lab) == ("refused", False)
    for target in ("swap", "hibernate"):
        started = tool(lab, "ssh", "zk1", f"sudo systemctl start {target}.target")
        assert "masked" in started.stderr
    again = deploy(lab, "-y")
    assert again.returncode == 0
    assert "nothing changed" in again.stdout + again.stderr


def test_mask_that_systemd_has_not_loaded_is_applied(lab: Lab) -> None:
    root(lab, """
        systemctl unmask --quiet swap.target; systemctl start swap.target
        ln -s /dev/null /etc/systemd/system/swap.target""")  # fmt: skip
    state = "systemctl show -P LoadState swap.target"
    assert root(lab, state).strip() == "loaded"
    good(deploy(lab, "-y"))
    assert root(lab, state).strip() == "masked"


DISK, CIPHER = "/dev/disk/by-id/lab-main", "aes-xts-plain64"
OPENER = "systemd-cryptsetup@swap"
KEEP_SWAP = ("-y", "--data", "hardening_swap=encrypted")


def write_crypttab(key: str = "/dev/urandom") -> str:
    line = f"swap {DISK} {key} swap,cipher={CIPHER},size=512"
    return f"echo '{line}' >/etc/crypttab; systemctl daemon-reload"


BY_HAND = (
    f"cryptsetup open -q --type plain -c {CIPHER} -s 512 -d /root/key {DISK} swap; "
    "mkswap /dev/mapper/swap"
)
LOGGED = f"journalctl -o cat --output-fields=_CMDLINE _SYSTEMD_UNIT={OPENER}.service"
START = f"systemctl start {OPENER}"


@pytest.mark.parametrize(
    ("opening", "problem"),
    [
        (f"{write_crypttab('/root/key')}; {START}", "with a key that is not random"),
        (BY_HAND.replace(CIPHER, "cipher_null-ecb"), "is open without encryption"),
        (f"{BY_HAND}; {write_crypttab()}; {START}", "was not opened by its"),
        (f"{START}; udevadm settle; cryptsetup close swap; {BY_HAND}", "was not opened by its"),
    ],
    ids=["key file", "null cipher", "opened before the unit", "replaced after the unit"],
)
def test_swap_mapping_that_differs_from_crypttab_is_refused(
    lab: Lab, opening: str, problem: str
) -> None:
    root(lab, f"""
        swapoff -a; udevadm settle; systemctl stop {OPENER} || :; cryptsetup close swap || :
        head -c 64 /dev/urandom >/root/key
        {opening}
        swapon /dev/mapper/swap; {write_crypttab()}""")  # fmt: skip
    done = deploy(lab, *KEEP_SWAP)
    # journald may miss the command line of a short process, which alone names the key file now.
    if "not random" in problem and "/root/key" not in root(lab, LOGGED):
        assert "the source of the key" in good(done) + done.stderr
    else:
        assert problem in refused(done)


def test_swap_with_a_random_key_is_accepted_after_a_reboot(lab: Lab) -> None:
    root(lab, f"""
        {write_crypttab()}; systemctl unmask --quiet swap.target
        echo '/dev/mapper/swap none swap sw 0 0' >>/etc/fstab""")  # fmt: skip
    good(tool(lab, "reboot", "zk1"))
    assert "/dev/dm-" in root(lab, "cat /proc/swaps")

    def is_key_unknown() -> bool:
        done = deploy(lab, *KEEP_SWAP)
        return "the source of the key" in good(done) + done.stderr

    assert not is_key_unknown()
    root(lab, "echo >>/etc/crypttab; journalctl --rotate --vacuum-size=1")
    assert is_key_unknown()
