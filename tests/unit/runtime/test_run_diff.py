"""A condensed diff has the same changes as the diffs of the individual hosts."""

import difflib
import re

from hypothesis import given
from hypothesis import strategies as st

from strongbox.runtime.run_diff import condense_step_output

TEXT = st.lists(st.sampled_from(["a", "b", "# c", "", "-- /x (now)", "++ /x (wanted)", "[h1] a"]))


def diff(path, old, new):
    return [*difflib.unified_diff(old, new, f"{path} (now)", f"{path} (wanted)", lineterm="")]


def condense(**lines_by_host):
    return condense_step_output(lines_by_host, [*lines_by_host, "other"])[0]


@given(st.lists(st.tuples(TEXT, TEXT), min_size=1, max_size=3))
def test_condensed_diff_preserves_each_hosts_changes(changes):
    lines_by_host = {
        f"h{number}": diff("/a.yml", ["first", *old], ["changed", *new])
        for number, (old, new) in enumerate(changes)
    }
    for host, own in lines_by_host.items():
        tagged = (re.fullmatch(r"(?:\[(.*?)\] )?(.*)", line) for line in condense(**lines_by_host))
        assert [it[2] for it in tagged if host in (it[1] or host).split()] == own


def test_diff_of_a_new_properties_file_omits_only_comments_and_blank_lines():
    lines = ["# why", "", "a=1\\", "# value", "b=#"]
    assert condense(h=["/a.properties: create", *diff("/a.properties", [], lines)]) == [
        "+++ /a.properties (new)", "+a=1\\", "+# value", "+b=#",
    ]  # fmt: skip
    assert "+# why" in condense(h=diff("/a.yml", [], lines))


def test_diff_of_a_bundled_program_is_one_line_but_other_scripts_are_shown():
    path = "/usr/local/lib/strongbox-audit.py"
    assert condense(a=diff(path, ["x"], ["y"]), b=diff(path, ["x", "z"], ["y"]), c=["note"]) == [
        "[c] note",
        f"+++ {path} (strongbox's program, +1 -1 lines) [a]",
        f"+++ {path} (strongbox's program, +1 -2 lines) [b]",
    ]
    assert "+y" in condense(a=diff("/usr/local/lib/theirs.py", ["x"], ["y"]))


def test_changed_comments_are_one_line_below_the_changed_settings():
    same = [f"key{number}=1" for number in range(9)]
    unit = diff("/a.service", ["Description=Old", "User=a"], ["Description=New", "", "User=a"])
    settings = diff("/b.properties", ["# old", *same, "# a", "x=1"], ["# new", *same, "# b", "x=2"])
    assert condense_step_output({"h": [*unit, *settings]}, ["h"]) == ([
        "--- /b.properties (now)", "+++ /b.properties (wanted)", "@@ -8,5 +8,5 @@",
        " key6=1", " key7=1", " key8=1", "-x=1", "+x=2",
        "+++ /a.service (changed comments are left out)",
        "+++ /b.properties (changed comments are left out)",
    ], True)  # fmt: skip


def _list_logical_lines(lines):
    joined = "\n".join(lines).replace("\\\n", "").splitlines()
    return [line for line in joined if line and not line.startswith("#")]


LINES = st.lists(st.sampled_from(["a=1", "b=2\\", "# c", "# d", "# e\\", ""]), max_size=12)


@given(LINES, LINES)
def test_no_change_of_a_setting_is_folded(old, new):
    old, new = [*old, "end"], [*new, "end"]
    if _list_logical_lines(old) != _list_logical_lines(new):
        assert "--- /a.conf (now)" in condense(h=diff("/a.conf", old, new))


def test_digests_are_shortened():
    lines = condense(h=diff("/a.service", [f"Echo {'a1' * 32}"], [f"Echo {'b2' * 64} x"]))
    assert lines[-2:] == [f"-Echo {'a1' * 8}…", f"+Echo {'b2' * 8}… x"]
