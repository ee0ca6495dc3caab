"""A SIEM's export has both the events that a restore dropped and those written in their place."""

import json
import shutil

import pytest
from click.testing import CliRunner

from strongbox.cli.audit import audit
from strongbox.roles.audit.event_format import describe_event_loss
from strongbox.roles.audit.host.event_fields import parse_reported_event_loss
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.journal_recorder import entries_after_cursor
from strongbox.roles.audit.host.journal_to_events import entry_to_event
from tests.support.roles.audit.events import entry

_DAY, _START_MS = "2027-01-01", 1_798_761_600_000


def _start_writer(folder):
    folder.mkdir(exist_ok=True)
    return HashChainWriter(str(folder), "kafka1", 1)


def _write(writer, *minutes):
    event = entry_to_event(entry("Accepted publickey for ann from 192.0.2.1 port 1"))
    writer.append([event | {"time": _START_MS + it * 60_000} for it in minutes], "cursor")


def _restore(tmp_path, *periods, name="host"):
    """Return the export of a log whose snapshot has 2 events, and is restored for each period."""
    writer = _start_writer(tmp_path / "0")
    with_metadata = HashChainWriter._with_metadata

    def rename(self, made, sequence):
        event = with_metadata(self, made, sequence)
        event["metadata"]["log_name"] = name
        return event

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(HashChainWriter, "_with_metadata", rename)
        _write(writer, 1, 2)
        shutil.copytree(tmp_path / "0", tmp_path / "snapshot")
        _write(writer, 3, 4, 5)
        for number, minutes in enumerate(periods, 1):
            shutil.copytree(tmp_path / "snapshot", tmp_path / str(number))
            _write(_start_writer(tmp_path / str(number)), *minutes)
    files = sorted(tmp_path.glob("[0-9]/audit-*"))
    return [*dict.fromkeys(line for file in files for line in file.read_text().splitlines())]


def _check(tmp_path, lines, *options):
    (tmp_path / "export").write_text("\n".join(lines))
    done = CliRunner().invoke(audit, ["check", str(tmp_path / "export"), *options])
    return done.exit_code, done.output


@pytest.mark.parametrize(
    ("name", "periods"),
    [("kafka", [(9, 10)]), ("kafka", [(9,), (20, 21)]), ("host", [(3, 4, 5, 9)])],
)
def test_rollback_is_counted_and_passes_once_its_day_is_confirmed(tmp_path, name, periods):
    lines = _restore(tmp_path, *periods, name=name)[::-1]
    code, output = _check(tmp_path, lines)
    assert code == 2 and "CHANGED" not in output
    assert "rolled back to event 2" in output and "no longer has the 3 events" in output
    assert f"--restored {_DAY};" in output
    assert _check(tmp_path, lines, "--restored", "2027-01-02")[0] == 2
    assert _check(tmp_path, lines, "--restored", _DAY)[0] == 0


def test_changes_to_either_branch_fail_despite_the_confirmation(tmp_path):
    lines = _restore(tmp_path, (9, 10, 11), name="kafka")
    for index in (1, 2, 3, 5, 6):  # the others begin or end the export
        forged = lines[index].replace("ann", "bob")
        for replacement in ([], [forged], [lines[index], forged]):
            changed = [*lines[:index], *replacement, *lines[index + 1 :]]
            assert _check(tmp_path, changed, "--restored", _DAY)[0] == 2, (index, replacement)


def test_two_branches_that_grow_at_the_same_time_fail(tmp_path):
    lines = _restore(tmp_path, (4, 9), name="kafka")
    assert _check(tmp_path, lines, "--restored", _DAY)[0] == 2


def test_inserted_event_of_an_invented_process_fails(tmp_path):
    lines = _restore(tmp_path)
    forged = json.loads(lines[2])
    forged["metadata"]["uid"] = "invented-3"
    text = json.dumps(forged, separators=(",", ":"), sort_keys=True)
    assert _check(tmp_path, [*lines, text], "--restored", _DAY)[0] == 2


@pytest.mark.parametrize("is_from_other_host", [False, True])
def test_gap_in_the_journal_claims_no_count(tmp_path, is_from_other_host):
    first = entry("a line") | {"__CURSOR": "new"}
    notice = next(entries_after_cursor("old", iter([first]), is_from_other_host))
    _start_writer(tmp_path).append([entry_to_event(notice)], "new")
    (file,) = tmp_path.glob("audit-*")
    line = describe_event_loss(parse_reported_event_loss(json.loads(file.read_text()), 1))
    assert "an unknown number of events were lost" in line
    assert ("restored" in line) != is_from_other_host
    assert "an unknown number lost" in _check(tmp_path, [file.read_text()])[1]
