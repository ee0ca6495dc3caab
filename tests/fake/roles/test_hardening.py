"""Kernel hardening and heap dumps on recorded hosts, through the pyinfra CLI."""

from dataclasses import replace

from strongbox.engine.file_plan import ManagedFile, PathKind, PathState
from strongbox.engine.host.probe_dispatcher import END
from strongbox.roles.common.host.os_restrictions import HostRestrictions
from strongbox.roles.hardening.files import render_hardening_files
from strongbox.roles.hardening.host.heap_dump_readiness_probe import HeapDumpState
from strongbox.roles.hardening.host.kernel_probe import KernelState, SwapArea
from strongbox.roles.hardening.plan import UNITS, get_desired_sysctls
from strongbox.roles.hardening.settings import HardeningSettings
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

PROTECT, DUMP = "tests/support/partial_deploys/kernel_only.py", "deploys/heap_dump.py"
SETTINGS = HardeningSettings()
WITHOUT_YAMA = {key: it for key, it in get_desired_sysctls(SETTINGS).items() if "yama" not in key}


def says(inventory, **changed):
    """Have every host report a hardened kernel, except for these fields of `KernelState`."""
    kernel = KernelState(get_desired_sysctls(SETTINGS), available_kib=1000, masked=frozenset(UNITS))
    files = {
        item.path: PathState(
            PathKind.FILE if isinstance(item, ManagedFile) else PathKind.DIRECTORY,
            "root", "root", item.mode, getattr(item, "sha256", ""),
        )
        for item in render_hardening_files(SETTINGS)
    }  # fmt: skip
    answers = {
        "kernel_probe.probe_kernel_state": answer(replace(kernel, **changed)),
        "path_probes.probe_paths": answer(files),
    }
    inventory.everywhere(fake_responses=answers)


def test_hardened_hosts_need_no_change(inventory, pyinfra):
    says(inventory)
    result = pyinfra(inventory, PROTECT, "--dry", "--json")
    assert result.returncode == 0, result.stderr
    assert '"hosts_with_change": [' not in result.stdout.replace("[]", "")


def test_dry_run_shows_sysctl_and_swap_changes(inventory, pyinfra):
    line = "UUID=1 none swap sw 0 0"
    says(inventory, swaps=(SwapArea("/dev/sda5", 5),), fstab=(line,),
         sysctl=get_desired_sysctls(SETTINGS) | {"fs.suid_dumpable": "2"})  # fmt: skip
    ended(
        pyinfra(inventory, PROTECT, "--dry", "--diff"), 0,
        "fs.suid_dumpable: 2 -> 0",
        "turn off swap on /dev/sda5",
        "/dev/sda5 keeps what was swapped to it",
        f"-{line}",
        f"+# strongbox, as swap is off: {line}",
    )  # fmt: skip


def test_kdump_or_a_kernel_without_yama_stops_the_run(inventory, pyinfra):
    says(inventory, crash_kernel=True, sysctl=WITHOUT_YAMA)
    why = "this kernel has no kernel.yama.ptrace_scope"
    ended(pyinfra(inventory, PROTECT, "-y"), 1, why, "hardening_kdump_allowed")


def test_hardening_kernel_unprotected_skips_the_kernel_checks(inventory, pyinfra):
    says(inventory, crash_kernel=True, swaps=(SwapArea("/dev/sda5", 5),), sysctl=WITHOUT_YAMA)
    inventory.everywhere(hardening_kernel_unprotected=True)
    result = pyinfra(inventory, PROTECT, "-y")
    assert result.returncode == 0, result.stdout + result.stderr


def test_a_heap_dump_is_refused_without_a_host_and_off_the_encrypted_volume(inventory, pyinfra):
    assert "is not a host of this cluster" in pyinfra(inventory, DUMP, "-y").stderr
    seen = HeapDumpState(7, 2, dump=False, free_kib=9, process_kib=1, exposed="plain folder")
    inventory.everywhere(
        fake_responses={"heap_dump_readiness_probe.probe_heap_dump_state": answer(seen)}
    )
    result = pyinfra(inventory, DUMP, "-y", "--data", "hardening_heap_dump=kafka1.fake.test")
    ended(result, 1, "would not be encrypted: plain folder")


def test_all_problems_of_all_hosts_are_reported_in_one_run(inventory, pyinfra):
    says(inventory, crash_kernel=True)
    right = inventory.data("kafka2")["fake_responses"]
    installs = {"dpkg-query": ["missing curl", END], "--print-uris": [END]}
    inventory.everywhere(fake_responses=right | installs)
    inventory.data("kafka2")["common_packages"] = ["openssl", "python3", "curl", "a|b"]
    inventory.data("kafka2")["fake_responses"] = right | {
        "dpkg-query": ["missing curl", "missing a|b", END],
        "--print-uris": ["unknown a|b", END],
    }
    own = answer(HostRestrictions(closed=(9093,), no_folders=True))
    inventory.data("kafka3")["fake_responses"] = (
        right | installs | {"os_restrictions.probe_host_restrictions": own}
    )
    output = ended(pyinfra(inventory, "deploys/site.py", "--dry"), 1, "Nothing was changed.")
    host_messages = [
        line.partition("@fake/")[2].partition(": ")[::2] for line in output.splitlines()
    ]
    assert [name for name, why in host_messages if why.startswith("a crash kernel is loaded")] == [
        "kafka1", "kafka2", "kafka3", "zk1", "zk2", "zk3",
    ]  # fmt: skip
    (lacks,) = [(name, why) for name, why in host_messages if "repository" in why]
    assert lacks[0] == "kafka2" and "has a|b: see `strongbox help prepare-hosts`" in lacks[1]
    closed, no_folders = [(name, why) for name, why in host_messages if "sudo " in why]
    assert closed[0] == no_folders[0] == "kafka3"
    assert closed[1].startswith("firewalld blocks port 9093: ")
    assert no_folders[1].startswith("SELinux prevents systemd from creating")
