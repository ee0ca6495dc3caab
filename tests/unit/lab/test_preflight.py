"""`make lab` and `make test` say at once where they cannot work, and what to run instead."""

import os

import pytest

from lab import cgroups, preflight
from lab.state import Lab, LabError, Plan, plan_hosts


@pytest.fixture
def machine(monkeypatch, tmp_path):
    """A machine with root, namespaces and 8 GiB, made of the files in the returned folder."""
    (tmp_path / "meminfo").write_text(f"MemAvailable: {8 << 20} kB\n")
    (tmp_path / "memory.max").write_text("max\n")
    (tmp_path / "unshare").write_text("#!/bin/sh\n")
    (tmp_path / "unshare").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("STRONGBOX_LAB_DRIVER", raising=False)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(cgroups, "hierarchies", lambda: [tmp_path])
    monkeypatch.setattr(preflight, "current", lambda: Lab("lab", tmp_path))
    monkeypatch.setattr(preflight, "_MEMINFO", tmp_path / "meminfo")
    monkeypatch.setattr(preflight, "_CGROUP_LIMIT", tmp_path / "memory.max")
    preflight.check("lab")
    preflight.check("test")
    return tmp_path


@pytest.mark.parametrize(("target", "instead"), [("lab", "make tools"), ("test", "make check")])
def test_non_root_user_is_refused_with_a_make_target_that_needs_no_root(
    machine, monkeypatch, target, instead
):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(LabError, match=f"needs root.*\nInstead, `{instead}`"):
        preflight.check(target)


def test_failure_to_create_namespaces_is_reported_with_the_unshare_error(machine):
    (machine / "unshare").write_text("#!/bin/sh\necho Operation not permitted >&2; exit 1\n")
    with pytest.raises(LabError, match=r"namespaces here \(Operation not permitted\)"):
        preflight.check("test")


def test_lab_is_refused_if_cgroups_cannot_be_created(machine, monkeypatch):
    monkeypatch.setattr(cgroups, "hierarchies", lambda: [machine / "missing"])
    with pytest.raises(LabError, match="cannot create control groups"):
        preflight.check("lab")


def test_cgroup_memory_limit_of_3_gib_allows_only_a_one_host_lab(machine):
    (machine / "memory.max").write_text(f"{3 << 30}\n")
    preflight.check("lab", "1")
    with pytest.raises(LabError, match=r"6720 MiB of memory, and 3072.*\nInstead, .*HOSTS=1"):
        preflight.check("lab")
    with pytest.raises(LabError, match="make check"):
        preflight.check("test")


def test_5_gib_suffice_for_the_main_suite_but_not_for_all_scenarios(machine):
    (machine / "memory.max").write_text(f"{5 << 30}\n")
    preflight.check("test")
    with pytest.raises(LabError, match="`make test-scenarios` needs 7168 MiB"):
        preflight.check("test-scenarios")


def test_memory_check_is_skipped_for_an_existing_lab(machine):
    (machine / "meminfo").write_text("MemAvailable: 1024 kB\n")
    Lab("lab", machine).write_plan(Plan("uml", 0, plan_hosts(3, 3)))
    preflight.check("lab")


def test_an_unknown_number_of_hosts_is_refused(machine):
    with pytest.raises(LabError, match="HOSTS=2: use 1, 3 or 6"):
        preflight.check("lab", "2")
