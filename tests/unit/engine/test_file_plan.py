import hashlib
import os
import subprocess
from grp import getgrgid
from pwd import getpwuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.engine.facts import lines_before_sentinel
from strongbox.engine.file_commands import create_directory_command, write_file_command
from strongbox.engine.file_plan import (
    ManagedDirectory,
    ManagedFile,
    PathKind,
    PathState,
    PlanError,
    plan_path_changes,
)
from strongbox.engine.host.path_probes import probe_paths
from strongbox.engine.host.probe_dispatcher import END

FILE = ManagedFile("/etc/x/a", b"content", "root", "kafka", "640")
FOLDER = ManagedDirectory("/etc/x", "root", "root", "755")


def as_wanted(item):
    kind = PathKind.FILE if isinstance(item, ManagedFile) else PathKind.DIRECTORY
    digest = item.sha256 if isinstance(item, ManagedFile) else ""
    return PathState(kind, item.owner, item.group, item.mode, digest)


observations = st.builds(
    PathState,
    st.sampled_from(PathKind),
    st.sampled_from(["root", "kafka"]),
    st.sampled_from(["root", "kafka"]),
    st.sampled_from(["640", "644", "755"]),
    st.sampled_from(["", FILE.sha256, hashlib.sha256(b"other").hexdigest()]),
)


@given(file=observations, folder=observations)
def test_applying_a_plan_reaches_the_desired_state_unless_it_is_refused(file, folder):
    observed = {FILE.path: file, FOLDER.path: folder}
    try:
        steps = plan_path_changes([FOLDER, FILE], observed)
    except PlanError:
        assert file.kind not in (PathKind.FILE, PathKind.ABSENT) or folder.kind not in (
            PathKind.DIRECTORY,
            PathKind.ABSENT,
        )
        return
    for step in steps:
        item = step.item
        assert step.reason
        if not step.write and isinstance(item, ManagedFile):
            assert observed[item.path].sha256 == item.sha256
        observed[item.path] = as_wanted(item)
    assert plan_path_changes([FOLDER, FILE], observed) == []


def test_planning_fails_for_a_path_whose_state_was_not_read():
    with pytest.raises(PlanError, match="could not be read"):
        plan_path_changes([FILE], {})


@pytest.mark.parametrize("kind", [PathKind.LINK, PathKind.DIRECTORY, PathKind.OTHER])
def test_symlink_directory_or_device_in_place_of_a_file_is_refused(kind):
    named = "device, socket or pipe" if kind is PathKind.OTHER else kind.value
    with pytest.raises(PlanError, match=f"/etc/x/a is a {named}"):
        plan_path_changes([FILE], {FILE.path: PathState(kind)})


def test_step_reason_names_the_owner_and_mode_that_differ():
    seen = PathState(PathKind.FILE, "kafka", "kafka", "666", FILE.sha256)
    (step,) = plan_path_changes([FILE], {FILE.path: seen})
    assert step.reason == "owner kafka:kafka -> root:kafka, mode 666 -> 640"
    assert not step.write


def test_repr_of_a_file_never_shows_its_content():
    canary = "CANARY-file-content"
    assert canary not in repr(ManagedFile("/x", canary.encode(), "a", "b", secret=True))


def test_output_without_the_end_marker_is_unknown():
    assert lines_before_sentinel(["/etc/x\t-"]) is None
    assert lines_before_sentinel([]) is None
    assert lines_before_sentinel(["/etc/x\t-", END]) == ["/etc/x\t-"]


def test_path_probe_handles_special_characters_in_names(tmp_path):
    folder = str(tmp_path)
    names = ["plain", "two  spaces", "a\ttab", "back\\slash", "it's", "-n", "$HOME", "star*", "é"]
    # After its newline, this name looks like the full path of another file.
    names.append(f"x\n{folder}/plain")
    for number, name in enumerate(names):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(str(number))
        (tmp_path / name).chmod(0o600 + number)
    (tmp_path / "link").symlink_to("plain")
    (tmp_path / "dangling").symlink_to("nowhere")
    (tmp_path / "new\nline").mkdir()
    asked = [f"{folder}/{name}" for name in [*names, "link", "dangling", "new\nline", "no\nne"]]
    seen = probe_paths(asked)
    assert seen.keys() == set(asked)
    for number, name in enumerate(names):
        digest = hashlib.sha256(str(number).encode()).hexdigest()
        item = seen[f"{folder}/{name}"]
        assert (item.kind, item.mode, item.sha256) == (PathKind.FILE, f"{0o600 + number:o}", digest)
    kinds = [seen[path].kind for path in asked[len(names) :]]
    assert kinds == [PathKind.LINK, PathKind.LINK, PathKind.DIRECTORY, PathKind.ABSENT]


def test_failed_keystore_write_leaves_no_file(tmp_path):
    file = ManagedFile(f"{tmp_path}/store", b"key", "root", "root")
    command = write_file_command(file, lambda _, made: ["sh", "-c", f"echo half >{made}; false"])
    sent = command.connector_arguments["_stdin"].encode()
    assert subprocess.run(["sh", "-c", command.get_raw_value()], input=sent).returncode == 1
    assert list(tmp_path.iterdir()) == []


def test_created_parent_folders_are_traversable_by_services(tmp_path):
    owner, group = getpwuid(os.getuid()).pw_name, getgrgid(os.getgid()).gr_name
    folder = ManagedDirectory(f"{tmp_path}/data/of/kafka", owner, group, "750")
    command = create_directory_command(folder).get_raw_value()
    subprocess.run(["sh", "-c", f"umask 077; {command}"], check=True)
    assert {path.name: path.stat().st_mode & 0o777 for path in tmp_path.rglob("*")} == {
        "data": 0o755, "of": 0o755, "kafka": 0o750,
    }  # fmt: skip
