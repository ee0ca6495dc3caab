"""Planning of kernel, swap and core dump hardening, and what is refused."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.roles.hardening.files import render_hardening_files
from strongbox.roles.hardening.plan import (
    PTRACE_SCOPE,
    SLEEP_TARGETS,
    SWAP_TARGET,
    UNITS,
    KernelHardeningSteps,
    KernelState,
    SwapArea,
    find_unfixable_kernel_problems,
    get_desired_sysctls,
    list_sysctls_lowered_at_boot,
    plan_kernel_hardening,
)
from strongbox.roles.hardening.settings import HardeningSettings
from tests.support.roles.hardening.plan import DEFAULTS, RIGHT

ENCRYPTED = HardeningSettings(swap="encrypted")
MAPPING = "CRYPT-PLAIN-swap"


def test_hardened_host_needs_no_steps():
    assert find_unfixable_kernel_problems(DEFAULTS, RIGHT) == []
    assert not plan_kernel_hardening(DEFAULTS, RIGHT)


def test_default_debian_host_gets_sysctls_swapoff_and_masked_targets():
    seen = KernelState(
        {
            "kernel.core_pattern": "core",
            "fs.suid_dumpable": "2",
            PTRACE_SCOPE: "0",
            "vm.max_map_count": "65530",
        },
        available_kib=4096,
        swaps=(SwapArea("/dev/sda5", 100),),
        fstab=("UUID=1 none swap sw 0 0",),
    )
    assert find_unfixable_kernel_problems(DEFAULTS, seen) == []
    found = plan_kernel_hardening(DEFAULTS, seen)
    assert found.sysctl == {
        "kernel.core_pattern": "|/bin/false",
        "fs.suid_dumpable": "0",
        PTRACE_SCOPE: "2",
        "vm.max_map_count": "1048576",
    }
    assert (list(found.swap_off), found.fstab) == (["/dev/sda5"], seen.fstab)
    # systemd starts a swap partition that it finds on the disk once fstab names none.
    assert SWAP_TARGET in found.mask and set(SLEEP_TARGETS) < set(found.mask)


@pytest.mark.parametrize("key", list(get_desired_sysctls(DEFAULTS)))
def test_sysctl_missing_from_the_kernel_is_an_unfixable_problem(key):
    there = {name: value for name, value in RIGHT.sysctl.items() if name != key}
    (problem,) = find_unfixable_kernel_problems(DEFAULTS, replace(RIGHT, sysctl=there))
    assert f"this kernel has no {key}" in problem


def test_stricter_ptrace_scope_and_higher_max_map_count_are_kept():
    seen = replace(RIGHT, sysctl={**RIGHT.sysctl, PTRACE_SCOPE: "3"})
    assert not plan_kernel_hardening(DEFAULTS, seen)
    more = replace(RIGHT, sysctl={**RIGHT.sysctl, "vm.max_map_count": "2147483642"})
    assert not plan_kernel_hardening(DEFAULTS, more)
    assert plan_kernel_hardening(HardeningSettings(ptrace_scope=3), RIGHT).sysctl == {
        PTRACE_SCOPE: "3"
    }


def test_swap_that_does_not_fit_into_memory_is_reported():
    seen = replace(RIGHT, swaps=(SwapArea("/dev/sda5", 3 << 20), SwapArea("/swapfile", 1 << 20)))
    (problem,) = find_unfixable_kernel_problems(DEFAULTS, seen)
    assert "4096 MiB of swap are in use and only 4 MiB of memory are free" in problem
    assert find_unfixable_kernel_problems(DEFAULTS, replace(seen, available_kib=4 << 20)) == []


def test_crash_kernel_is_refused_unless_kdump_is_allowed():
    seen = replace(RIGHT, crash_kernel=True)
    (problem,) = find_unfixable_kernel_problems(DEFAULTS, seen)
    assert "disable --now kdump-tools, or set hardening_kdump_allowed" in problem
    assert "disable --now kdump, or" in find_unfixable_kernel_problems(DEFAULTS, seen, "kdump")[0]
    assert find_unfixable_kernel_problems(HardeningSettings(kdump_allowed=True), seen) == []


@pytest.mark.parametrize(
    ("swap", "random", "refused"),
    [
        (SwapArea("/dev/dm-0", 0, "swap", MAPPING), {"swap"}, False),
        (SwapArea("/dev/dm-0", 0, "swap", MAPPING), set(), True),  # a persistent key
        (SwapArea("/dev/dm-0", 0, "swap", "CRYPT-LUKS2-1-swap"), {"swap"}, True),
        (SwapArea("/dev/dm-0", 0, "swap", "LVM-1"), {"swap"}, True),
        (SwapArea("/dev/sda5", 0), {"swap"}, True),
        (SwapArea("/swapfile", 0), {"swap"}, True),
    ],
)
def test_only_swap_with_a_random_key_counts_as_encrypted(swap, random, refused):
    seen = replace(RIGHT, swaps=(swap,), random=frozenset(random), masked=frozenset(SLEEP_TARGETS))
    assert [
        swap.path in problem for problem in find_unfixable_kernel_problems(ENCRYPTED, seen)
    ] == [True] * refused
    if not refused:
        assert not plan_kernel_hardening(ENCRYPTED, seen)


def test_unencrypted_swap_in_fstab_is_refused():
    lines = ("/dev/mapper/swap none swap sw 0 0", "/dev/sdb1 none swap sw 0 0")
    seen = replace(RIGHT, fstab=lines, random=frozenset({"swap"}))
    (problem,) = find_unfixable_kernel_problems(ENCRYPTED, seen)
    assert "/dev/sdb1" in problem


def test_switching_to_encrypted_swap_unmasks_the_swap_target():
    assert plan_kernel_hardening(ENCRYPTED, RIGHT) == KernelHardeningSteps(
        mask=[], unmask=[SWAP_TARGET]
    )


@given(
    st.dictionaries(
        st.sampled_from(sorted(get_desired_sysctls(DEFAULTS))), st.sampled_from("0123"), min_size=4
    ),
    st.lists(st.integers(0, 100), max_size=2),
    st.sets(st.sampled_from(UNITS)),
)
def test_applying_the_plan_leaves_no_further_steps(values, used, masked):
    swaps = tuple(SwapArea(f"/dev/sd{n}", kib) for n, kib in enumerate(used))
    before = KernelState(values, 1000, swaps, masked=frozenset(masked))
    assert find_unfixable_kernel_problems(DEFAULTS, before) == []
    found = plan_kernel_hardening(DEFAULTS, before)
    after = replace(
        before,
        sysctl={**before.sysctl, **found.sysctl},
        swaps=tuple(swap for swap in swaps if swap.path not in found.swap_off),
        masked=before.masked | set(found.mask),
    )
    assert not plan_kernel_hardening(DEFAULTS, after)


def test_sysctl_file_matches_the_values_set_at_run_time():
    by_path = {item.path: item for item in render_hardening_files(DEFAULTS)}
    text = by_path["/etc/sysctl.d/zz-strongbox.conf"].content.decode()
    lines = [line for line in text.splitlines() if not line.startswith("#")]
    assert dict(line.split(" = ") for line in lines) == get_desired_sysctls(DEFAULTS)
    assert render_hardening_files(HardeningSettings(kernel_unprotected=True)) == []


def test_raised_sysctl_that_the_next_boot_would_lower_is_reported_with_the_setting_to_keep_it():
    declared = get_desired_sysctls(DEFAULTS)
    assert list_sysctls_lowered_at_boot(DEFAULTS, KernelState(declared)) == []
    raised = KernelState(declared | {"vm.max_map_count": "2097152", PTRACE_SCOPE: "3"})
    ptrace, mappings = list_sysctls_lowered_at_boot(DEFAULTS, raised)
    assert ptrace.endswith("set hardening_ptrace_scope = 3")
    assert mappings.endswith("to 1048576: to keep it, set hardening_max_map_count = 2097152")
