"""Lists of host names are shortened without losing or inventing a name."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.runtime import run_output_lines
from strongbox.runtime.host_list_abbreviation import collapse_host_ranges
from tests.support.execution.thorough import examples

MANY = [f"kafka{number}" for number in range(27, 0, -1)]


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        (MANY, "kafka1..27"),
        (["kafka1", "kafka2", "kafka3", "zk1"], "kafka1 kafka2 kafka3 zk1"),
        ([name for name in MANY if name != "kafka3"], "kafka1 kafka2 kafka4..27"),
        ([f"k{number:02}.dc2.test" for number in range(8, 12)], "k08..11.dc2.test"),
        ([f"10.0.1.{number}" for number in range(5, 9)], "10.0.1.5..8"),
        (["k1", "k4", "k7", "k10"], "k1 k4 k7 k10"),
        (["alpha", "beta"], "alpha beta"),
        ([], ""),
    ],
)
def test_consecutive_names_become_a_range(names, expected):
    assert " ".join(collapse_host_ranges(names)) == expected


def unfolded(text):
    if not (found := re.fullmatch(r"(.*?)(\d+)\.\.(\d+)(.*)", text)):
        return [text]
    before, first, last, after = found.groups()
    return [f"{before}{at:0{len(first)}}{after}" for at in range(int(first), int(last) + 1)]


@given(st.lists(st.tuples(st.sampled_from(["k{}", "k{:02}", "k{}.dc1", "r1-k{}"]),
                          st.integers(0, 12), st.integers(1, 8)), max_size=4))  # fmt: skip
@examples(40)
def test_collapsed_ranges_expand_to_the_same_names(series):
    names = {form.format(first + at) for form, first, count in series for at in range(count)}
    assert sorted(
        name for text in collapse_host_ranges(names) for name in unfolded(text)
    ) == sorted(names)


def test_step_wait_and_failure_lines_collapse_host_ranges():
    assert run_output_lines.format_step("Start", MANY, {}, [*MANY, "zk1"]) == "Start [kafka1..27]"
    assert (
        run_output_lines.format_waiting_message(MANY, "Kafka", 7)
        == "kafka1..27: waiting for Kafka (7 s)"
    )
    assert (
        next(run_output_lines.format_step_failures("Start", dict.fromkeys(MANY, ())))
        == "kafka1..27 failed: Start"
    )
