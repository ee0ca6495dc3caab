"""The formatting of a run's output lines."""

import pytest

from strongbox.runtime import run_output_lines

ALL = ("zk1", "kafka1", "kafka2", "kafka10")


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        (("Host: software", ALL, {}), "Host: software [all 4 hosts]"),
        (("Kafka: files", ["kafka10", "kafka2"], {}), "Kafka: files [kafka2 kafka10]"),
        (("Kafka: restart kafka1", ["kafka1"], {"kafka1": ["its files changed"]}),
         "Kafka: restart kafka1\n  its files changed"),
        (("Host: folders", ["kafka1", "kafka2"],
              {"kafka1": ["/b: create", "/z: create"], "kafka2": ["/c: mode", "/z: create"]}),
         "Host: folders [kafka1 kafka2]\n  [kafka1] /b: create\n  [kafka2] /c: mode\n  /z: create"),
        # A step that changes no host, but has a message.
        (("Volumes: open", [], {"zk1": ["left alone"]}), "Volumes: open [zk1]\n  left alone"),
    ],
)  # fmt: skip
def test_step_has_its_hosts_and_a_line_for_each_change(step, expected):
    assert run_output_lines.format_step(*step, ALL) == expected


@pytest.mark.parametrize(
    ("count", "last"), [(51, "  /50: create"), (52, "  and 2 more lines, which --diff prints")]
)
def test_step_is_cut_only_if_that_makes_it_shorter(count, last):
    reasons = {"zk1": [f"/{number}: create" for number in range(count)]}
    lines = run_output_lines.format_step("Host: folders", ["zk1"], reasons).splitlines()
    assert (len(lines), lines[-1]) == (52, last)


def test_identical_output_of_several_hosts_is_shown_once():
    same, other = ["-a", "+b", " ", " "], ["-a"]
    assert [*run_output_lines.format_grouped_output({"kafka1": same, "kafka2": same}, ALL)] == same
    assert [
        *run_output_lines.format_grouped_output({"kafka2": same, "kafka1": same, "zk1": other}, ALL)
    ] == [
        "[kafka1 kafka2]",
        *same,
        "[zk1]",
        *other,
    ]


def test_step_failure_shows_the_commands_output_shortened():
    many = [f"line {number}" for number in range(99)]
    full = ["E: no space left"]
    found = [
        *run_output_lines.format_step_failures(
            "Kafka: start", {"kafka2": full, "kafka1": full, "kafka3": many}
        )
    ]
    assert found[:2] == ["kafka1 kafka2 failed: Kafka: start", "    E: no space left"]
    assert found[2:5] == [
        "kafka3 failed: Kafka: start", "    line 0", "    (58 more lines: -v shows them)",
    ]  # fmt: skip
    assert found[5:] == [f"    {line}" for line in many[-40:]]
    barrier = "wait for all hosts: x"
    assert [*run_output_lines.format_step_failures(barrier, {"kafka1": ["lost"]})] == [
        "kafka1 did not continue:", "    lost",
    ]  # fmt: skip


def test_abort_message_names_failed_hosts_causes_and_fixes():
    full = ["tar: x: Cannot write: No space left on device", "tar: Exiting with failure status"]
    lines_by_host = {"kafka10": full, "kafka2": full, "zk1": ["zk1: zookeeper did not come back"]}
    found = run_output_lines.format_abort_message(lines_by_host, "failed", True)
    assert found == (
        f"kafka2, kafka10 failed ({full[0]}), zk1 failed (zookeeper did not come back), so the "
        "run ended there. Once disk space is freed (df -h and df -i show the full file system), "
        "run the same command again"
    )
    lines_by_host = {f"kafka{number}": [str(number)] for number in range(9)}
    assert run_output_lines.format_abort_message(lines_by_host, "failed", False).startswith(
        "kafka0 failed (0), kafka1 failed (1), kafka2 failed (2), "
        "kafka3..8 failed, so nothing was changed"
    )
    assert run_output_lines.format_abort_message({"zk1": []}, "failed", True).startswith(
        "zk1 failed, so the run ended"
    )
    key = ["SSH error (StrictPolicy: No host key for 192.0.2.1 found in known_hosts)"]
    assert "Once its key is in known_hosts (" in run_output_lines.format_abort_message(
        {"zk1": key}, "failed", False
    )
    upload = ["Command socket/SSH error: OSError('size mismatch in put!  65536 != 200000',)"]
    assert "Once disk space is freed" in run_output_lines.format_abort_message(
        {"zk1": upload}, "failed", True
    )


def test_failed_systemd_job_is_reported_as_the_cause():
    why = "Job for kafka.service failed because the control process exited with error code."
    see = 'See "systemctl status kafka.service" and "journalctl -xeu kafka.service" for details.'
    assert f"kafka1 failed ({why})" in run_output_lines.format_abort_message(
        {"kafka1": [why, see]}, "failed", True
    )


def test_upload_errors_that_differ_only_in_temporary_names_are_shortened_alike():
    message = "File upload error: cp: error writing '/tmp/strongbox-{}': No space left on device"
    found = {run_output_lines.shorten_error(message.format(name * 8)) for name in ("0a", "1b")}
    assert found == {message.format("…")}


def test_fact_error_is_shortened_to_the_facts_name():
    message = "Error: could not load fact: roles.common.facts.Probe asked=$(rm\nx), program=y"
    assert (
        run_output_lines.shorten_error(message)
        == "Error: could not load fact: roles.common.facts.Probe"
    )
    assert run_output_lines.shorten_error("E: no space left") == "E: no space left"


@pytest.mark.parametrize(
    ("changed", "seconds", "expected"),
    [
        (0, None, "nothing would change: 9 steps on 1 host"),
        (2, None, "2 of 9 steps on 1 host would change something"),
        (2, 72.4, "2 of 9 steps on 1 host would change something, 1 min 12 s"),
    ],
)
def test_run_summary_counts_changed_steps_and_hosts(changed, seconds, expected):
    assert run_output_lines.format_run_summary(changed, 9, 1, "would change", seconds) == expected


def test_long_lines_are_folded_between_words():
    assert run_output_lines.wrap_line("Kafka: files [kafka1]: /etc/a, /etc/b", 24) == (
        "Kafka: files [kafka1]:\n    /etc/a, /etc/b"
    )
    # A long path is never split, so that it can be copied.
    assert (
        run_output_lines.wrap_line("a /a/path/that/is-longer", 9) == "a\n    /a/path/that/is-longer"
    )
