"""Which clones lack the commit that a host has recorded, in real Git repositories."""

import itertools
import os
import subprocess

import pytest

from strongbox.engine.deploy_needs import DeployNeeds
from strongbox.engine.run_state import RunOptions
from strongbox.wiring.prechecks import deployed_commit, stale_folder

_CLOCK = itertools.count(1_800_000_000, 60)
MISSING = "which this branch does not have"


def git(folder, *words):
    date = f"{next(_CLOCK)} +0000"
    subprocess.run(
        ["git", "-C", folder, "-c", "user.name=a", "-c", "user.email=a@test", *words],
        env=os.environ | {"GIT_AUTHOR_DATE": date, "GIT_COMMITTER_DATE": date},
        check=True, capture_output=True,
    )  # fmt: skip


def commit(folder, name, text="1"):
    (folder / name).write_text(text)
    git(folder, "add", "-A")
    git(folder, "commit", "-m", "Change")


def deploy(folder):
    record = deployed_commit._inspect_folder(folder).format_record()
    return dict(line.split("=") for line in record.splitlines())


def lacks(folder, record):
    return deployed_commit._inspect_folder(folder).describe_missing(record)


def pull(folder, source):
    git(folder, "pull", "--rebase", source, "main")


@pytest.fixture
def ann(tmp_path):
    git(tmp_path, "init", "-b", "main", "ann")
    commit(tmp_path / "ann", "all.py")
    return tmp_path / "ann"


@pytest.fixture
def bob(ann, tmp_path):
    git(tmp_path, "clone", ann, "bob")
    return tmp_path / "bob"


def test_clone_is_outdated_until_it_pulls_even_with_a_newer_commit_of_its_own(ann, bob):
    commit(ann, "all.py", "2")
    record = deploy(ann)
    assert MISSING in lacks(bob, record)
    commit(bob, "other.py")
    git(bob, "fetch")
    assert MISSING in lacks(bob, record)
    pull(bob, ann)
    assert not lacks(bob, record)


def test_rollback_by_revert_passes_and_outdates_other_clones(ann, bob):
    commit(ann, "all.py", "2")
    pull(bob, ann)
    record = deploy(ann)
    git(ann, "revert", "--no-edit", "HEAD")
    assert not lacks(ann, record)
    assert MISSING in lacks(bob, deploy(ann))


def test_rebased_commit_counts(ann, bob):
    commit(bob, "other.py")
    record = deploy(bob)
    commit(ann, "all.py", "2")
    pull(bob, ann)
    assert not lacks(bob, record)


def test_squashed_commits_count(ann, bob):
    commit(bob, "a.py")
    commit(bob, "b.py")
    record = deploy(bob)
    git(ann, "pull", "--squash", bob, "main")
    git(ann, "commit", "-m", "Squashed")
    commit(ann, "later.py")
    assert not lacks(ann, record)


def test_commit_does_not_count_for_its_amended_form(ann, bob):
    (ann / "all.py").write_text("2")
    git(ann, "commit", "-a", "--amend", "--no-edit")
    assert MISSING in lacks(bob, deploy(ann))


def test_shallow_clone_is_outdated_only_if_its_commit_is_older(ann, tmp_path):
    before = deploy(ann)
    commit(ann, "all.py", "2")
    git(tmp_path, "clone", "--depth=1", ann.as_uri(), "job")
    assert not lacks(tmp_path / "job", before)
    commit(ann, "all.py", "3")
    assert MISSING in lacks(tmp_path / "job", deploy(ann))


def test_uncommitted_settings_outdate_only_other_clones_until_they_are_committed(ann, bob):
    (ann / "all.py").write_text("2")
    record = deploy(ann)
    assert not lacks(ann, record) and "had not committed" in lacks(bob, record)
    commit(ann, "all.py", "2")
    pull(bob, ann)
    assert not lacks(bob, record)


@pytest.mark.parametrize("damage", [{"commit": "--all"}, {"committed": "soon"}, {"tree": ""}])
def test_damaged_record_stops_nothing(ann, bob, damage):
    commit(ann, "all.py", "2")
    assert not lacks(bob, deploy(ann) | damage)


def test_folder_without_a_commit_is_not_compared(ann, tmp_path):
    git(tmp_path, "init", "new")
    (ann / "untracked").mkdir()
    for folder in (tmp_path, tmp_path / "new", ann / "untracked", deployed_commit._SOURCE):
        assert deployed_commit._inspect_folder(folder) is None


def test_failure_of_git_is_a_warning(ann, monkeypatch, caplog):
    monkeypatch.setattr(deployed_commit, "once_per_run", lambda _, warn: warn())
    monkeypatch.setenv("PATH", "")
    assert deployed_commit._inspect_folder(ann) is None
    assert "could not check that this clone has the last deployed commit" in caplog.text


@pytest.fixture
def written(monkeypatch):
    """Return a function that gives the records which a run from a folder writes, by host."""

    def run(folder, is_renewal=False, **records):
        results = [stale_folder._Comparison(name=name, record=it) for name, it in records.items()]
        new = {}

        def record(clone, names, is_forced=False):
            lines = clone.format_record().splitlines()
            new.update({name: dict(line.split("=") for line in lines) for name in names})

        for name, stand_in in {
            "find_clone": lambda: deployed_commit._inspect_folder(folder),
            "get_run_options": RunOptions,
            "once_per_run": lambda _, compute: compute(),
            "_compare_all_hosts": lambda *_: results,
            "record_commit": record,
        }.items():
            monkeypatch.setattr(stale_folder, name, stand_in)
        if is_renewal:
            stale_folder.record_commit_of_renewal(None)
        else:
            stale_folder._record_commit(results)
        return new

    return run


@pytest.mark.parametrize("is_renewal", [False, True])
def test_newer_or_unread_record_is_not_replaced(ann, bob, written, is_renewal):
    commit(ann, "all.py", "2")
    git(ann, "revert", "--no-edit", "HEAD")
    assert not lacks(bob, deploy(ann))
    assert [*written(bob, is_renewal, newer=deploy(ann), unread=None, new={})] == ["new"]


def test_edits_that_a_renewal_applies_stop_nobody_but_are_noticed(ann, bob, written):
    (ann / "all.py").write_text("2")
    record = written(ann, True, host=deploy(bob))["host"]
    assert not lacks(bob, record)
    assert not deployed_commit._inspect_folder(bob).has_settings_of(record)
    assert not written(ann, True, host=deploy(ann))


@pytest.mark.parametrize(
    ("names", "harmless"),
    [("unlock", "CAS COMMIT"), ("rotate_certs", "COMMIT KEYS"), ("unlock site", "")],
)
def test_run_may_lack_only_what_it_does_not_use(monkeypatch, names, harmless):
    deploys = tuple(DeployNeeds(name=it) for it in names.split())
    options = RunOptions(deploys=deploys, is_essential=True)
    monkeypatch.setattr(stale_folder, "get_run_options", lambda: options)
    assert sorted(it.name for it in stale_folder._select_harmless()) == harmless.split()
