"""`strongbox audit` reads the exports that SIEMs make, and says what it could not read or prove."""

import csv
import gzip
import hashlib
import io
import json

import pytest
from click.testing import CliRunner
from rich.console import Console

from strongbox.cli.audit import audit
from strongbox.cli.common import build_table
from strongbox.roles.audit import event_format, exported_event_parser
from strongbox.roles.audit.host import search
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.journal_to_events import entry_to_event
from tests.support.roles.audit.events import FILE, LINES, SSH, entry
from tests.support.verification.audit_chains import verify_folder_hash_chains

TEXTS = FILE.read_text().splitlines()
HEADER = "<85>1 2026-12-22T10:15:00Z kafka-1 strongbox - audit - "


@pytest.fixture
def run(tmp_path):
    """Run the command; the last argument is the content of a file that takes its place."""

    def run(*words):
        content = words[-1]
        content = "".join(f"{it}\n" for it in content) if isinstance(content, list) else content
        (tmp_path / "export").write_bytes(content.encode() if isinstance(content, str) else content)
        done = CliRunner().invoke(audit, [*map(str, words[:-1]), str(tmp_path / "export")])
        assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
        return done.exit_code, done.output

    return run


def chained(events, previous=""):
    """Return the lines of a valid chain of these events."""
    lines = []
    for number, event in enumerate(events, 1):
        event = json.loads(event) if isinstance(event, str) else event
        event["metadata"]["sequence"], event["unmapped"]["previous"] = number, previous
        lines.append(json.dumps(event, separators=(",", ":"), sort_keys=True, ensure_ascii=False))
        previous = hashlib.sha256(lines[-1].encode()).hexdigest()
    return lines


def changed(at, **fields):
    return json.loads(TEXTS[at]) | fields


def each(wrap):
    return [json.dumps(wrap(text)) for text in TEXTS]


def as_csv(column, **options):
    out = io.StringIO()
    rows = [("_time", column), *(("2026-12-22", HEADER + text) for text in TEXTS)]
    csv.writer(out, **options).writerows(rows)
    return out.getvalue()


def parsed(text):
    return {"@timestamp": "2026-12-22", **dict(reversed(json.loads(text).items()))}


EXPORTS = {
    "Splunk CSV": as_csv("_raw"),
    "Splunk with fields": each(lambda it: {"result": {"class_uid": "6003", "_raw": it}}),
    "Sentinel": each(lambda it: {"TimeGenerated": "2026", "SyslogMessage": it}),
    "Sentinel CSV from Excel": as_csv("SyslogMessage", delimiter=";").encode("utf-8-sig"),
    "Sentinel from PowerShell": as_csv("SyslogMessage").encode("utf-16"),
    "Azure CLI": json.dumps([{"SyslogMessage": it} for it in TEXTS], indent=2),
    "Logstash": each(lambda it: {"_source": parsed(it) | {"event": {"original": it}}}),
    "Logstash without the text": each(parsed),
    "reordered": [
        json.dumps(dict(reversed(json.loads(it).items())), separators=(",", ":")) for it in TEXTS
    ],
    "Elastic search": json.dumps({"hits": {"hits": [{"_source": {"message": t}} for t in TEXTS]}}),
    "Fluent Bit": each(lambda it: {"date": 1.5, "log": it}),
    "Fluent Bit file": [f"audit: [1.5, {json.dumps({'log': it})}]" for it in TEXTS],
    "rsyslog": [f"2026-12-22T10:15:00+00:00 kafka-1 strongbox: {it}" for it in TEXTS],
    "jq": [json.dumps(json.loads(it), indent=2) for it in TEXTS],
    "gzip": gzip.compress(FILE.read_bytes()),
}


@pytest.mark.parametrize("name", EXPORTS)
def test_each_siem_export_format_can_be_searched_and_verified(run, name):
    code, output = run("--json", "--file", EXPORTS[name])
    assert (code, output.splitlines()[: len(TEXTS)]) == (0, TEXTS)
    code, output = run("check", EXPORTS[name])
    assert (code, "8 events" in output, "hash chain intact" in output) == (0, True, True)


@pytest.mark.parametrize("indent", [None, 2])
def test_array_is_read_item_by_item_and_may_exceed_the_limit_of_one(run, monkeypatch, indent):
    monkeypatch.setattr(exported_event_parser, "MIB", 100)
    monkeypatch.setattr(exported_event_parser, "_LONGEST_ITEM", 4000)
    export = json.dumps([{"_raw": text} for text in TEXTS * 9], indent=indent)
    assert len(export) > 8000
    assert run("check", export) == run("check", TEXTS)
    code, output = run("check", export[:-1])
    assert code == 1 and "its JSON is incomplete" in output
    code, output = run("check", json.dumps([{"_raw": "x" * 4000}], indent=indent))
    assert code == 1 and "one line or JSON object in it is larger" in output


def test_file_search_has_no_default_time_limit(run):
    code, output = run("--refused", "--file", chained([changed(4, time=1_000_000_000_000)]))
    assert code == 0 and "refused: Fetch topic orders" in output


@pytest.mark.parametrize("words", [["--file"], ["check"], ["--file", FILE, "--file"]])
@pytest.mark.parametrize(
    "content",
    [
        "",
        "time,user\n1,shop\n",
        each(lambda _: {"class_uid": "6003"}),
        EXPORTS["gzip"][:-20],
        "[\n",
    ],
    ids=["empty", "CSV without text", "fields as text", "cut gzip", "cut JSON"],
)
def test_unreadable_export_is_named_in_the_error(run, tmp_path, words, content):
    code, output = run(*words, content)
    assert code == 1 and output.startswith(f"strongbox: {tmp_path}/export: ")


@pytest.mark.parametrize("bad", [TEXTS[4][:200], json.dumps(changed(4, actor="shop"))])
def test_lines_that_were_not_searched_are_counted(run, bad):
    code, output = run("--who", "shop", "--file", [*TEXTS[:4], bad])
    assert code == 1 and "1 lines are not audit events, and were not searched" in output


def test_events_reformatted_by_the_siem_are_reported_as_unverifiable_not_as_modified(run):
    code, output = run("check", each(lambda it: parsed(it) | {"message": "added"}))
    assert (
        code == 1 and "CHANGED" not in output and "export: the receiver has reformatted" in output
    )


def test_event_quoted_in_another_events_message_is_not_parsed_as_an_event(run):
    lines = chained([TEXTS[0], changed(0, message=f"logger: {TEXTS[5]}")])
    export = [json.dumps({"_source": parsed(line)}) for line in lines]
    assert run("--json", "--file", export)[1].splitlines() == lines


def test_host_events_of_both_formats_form_one_chain(run, tmp_path):
    old = json.loads(TEXTS[1]) | {"unmapped": {"previous": "", "cursor": "s=1"}}
    old["dst_endpoint"] = {"svc_name": "host", "hostname": "kafka-1.test"}
    folder = tmp_path / "host"
    folder.mkdir()
    (folder / FILE.name).write_text(json.dumps(old, separators=(",", ":")) + "\n")
    HashChainWriter(str(folder), "kafka-1.test", 1).append(
        [entry_to_event(entry(SSH)), entry_to_event(entry("x"))], "s=2"
    )
    lines = [line.decode() for line in search.read_log_lines(search.list_log_files(str(folder)))]
    for export in (lines, [json.dumps({"_source": json.loads(line)}) for line in lines]):
        code, output = run("check", export)
        assert code == 0 and output.startswith("kafka-1.test host: 3 events")


CHECKPOINT = hashlib.sha256(TEXTS[5].encode()).hexdigest()
FORGED = chained([*TEXTS[:4], changed(4, status_id=1)])[-1]
RESTARTED = chained([changed(0, time=1797936000000), changed(1, time=1797936000001)])
SKIPPING = TEXTS[-1].replace('"sequence":8', '"sequence":7')


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ([*TEXTS[:5], *RESTARTED], "a second chain begins"),
        ([*TEXTS[2:5], *RESTARTED], "a second chain begins"),
        ([*TEXTS[:5], FORGED, *TEXTS[5:]], "another event has the same predecessor"),
        ([*TEXTS[:-1], SKIPPING], "before event 7"),
    ],
)
def test_restarted_forked_or_renumbered_hash_chain_fails_the_check(run, tmp_path, lines, message):
    code, output = run("check", lines)
    assert code == 2 and message in output
    (tmp_path / "export").rename(tmp_path / FILE.name)
    (server,) = verify_folder_hash_chains([str(tmp_path)]).servers
    assert message in "".join(event_format.describe_chain_breaks(server))


@pytest.mark.parametrize(
    ("lines", "code", "message"),
    [
        (TEXTS, 0, "proven up to event 6 of 8"),
        (TEXTS[5:], 0, "proven up to event 6 of 8, starting at event 6"),
        # Anyone who can write the log can name the checkpoint's hash as a predecessor.
        (TEXTS[6:], 1, "the events begin after the checkpoint"),
        (chained([changed(0)] * 8, CHECKPOINT), 2, "event 6 differs"),
        (TEXTS[:4], 2, "ends with event 4, before the checkpoint at event 6"),
        ([*TEXTS[:5], TEXTS[5].replace("alice", "bob")], 2, "event 6 differs"),
        (chained([TEXTS[0], *TEXTS[2:]]), 2, "event 6 differs"),
        (TEXTS[7:], 1, "the events begin after the checkpoint"),
        ([TEXTS[0].replace("kafka-1", "kafka-2")], 1, "has a checkpoint, but no events"),
    ],
)
def test_the_end_of_a_chain_is_compared_with_a_checkpoint(run, tmp_path, lines, code, message):
    saved = tmp_path / "checkpoints"
    first, output = run("check", "--save", saved, TEXTS[:6])
    assert first == 0 and "end not proven" in output
    before = saved.read_text()
    second, output = run("check", "--against", saved, "--save", saved, lines)
    assert second == code and message in output
    assert (saved.read_text() != before) == (code == 0)


def test_log_name_with_a_newline_cannot_inject_a_line_into_the_checkpoint_file(run, tmp_path):
    name = f"a\ncheckpoint of b kafka: event 1 at 2026-01-01 00:00:00 UTC, SHA-256 {CHECKPOINT}"
    lines = chained([changed(4, dst_endpoint={"hostname": name, "svc_name": "kafka"})])
    code, output = run("check", "--save", tmp_path / "saved", lines)
    assert code == 1 and "no checkpoint can be saved" in output
    assert not (tmp_path / "saved").exists()


def test_unusable_checkpoint_files_are_refused(run, tmp_path):
    code, output = run("check", "--against", FILE, TEXTS)
    assert code == 1 and "has no checkpoints: create it with --save" in output
    code, output = run("check", "--save", tmp_path / "no/file", TEXTS)
    assert code == 1 and "no/file: No such file" in output


def test_until_before_since_is_refused(run):
    code, output = run("--since", "2026-03-02", "--until", "2026-03-01", "--file", TEXTS)
    assert code == 1 and "--until is before --since" in output


LOST = changed(7, start_time=1797934503000, end_time=1797934504000)
OVER = LOST | {"actor": {"user": {"name": "shop"}}, "unmapped": {"loss": "budget"}}


@pytest.mark.parametrize(
    ("loss", "words", "message"),
    [
        (TEXTS[7], ["--what", "salaries"], "17 events were lost between 2026-12-22 10:15:00 and"),
        (LOST, ["--who", "x", "--until", "2026-12-22T10:16"], "17 events were lost"),
        (LOST, ["--since", "2026-12-22T10:16"], ""),
        (OVER, ["--who", "shop"], "17 events of shop were counted, not listed"),
        (OVER, ["--who", "billing"], ""),
    ],
)
def test_search_warns_of_events_that_were_lost_in_the_searched_period(run, loss, words, message):
    _, output = run(*words, "--file", chained([TEXTS[0], loss]))
    assert message in output and ("may be incomplete" in output) == bool(message)


def test_search_reports_lost_events_that_are_counted_but_not_yet_in_the_log(tmp_path):
    (tmp_path / FILE.name).write_bytes(LINES[0])
    (tmp_path / "lost").write_text('{"count":47,"start_time":5,"end_time":9}'.ljust(128))
    (loss,) = search.search_audit_logs([str(tmp_path)], vars(search.EventFilter(who="x")), 9).losses
    assert (loss.log, loss.count) == ("kafka-1.example.com kafka", 47)
    assert (
        search.search_audit_logs([str(tmp_path)], vars(search.EventFilter(since=10)), 9).losses
        == []
    )
    assert verify_folder_hash_chains([str(tmp_path)]).servers[0].lost == 47


def test_changes_filter_matches_flagged_events_and_known_change_operations(run):
    events = [
        changed(5, api={"operation": "RemoveRaftVoter"}),
        changed(5, api={"operation": "PauseConnector"}, unmapped={"change": True}),
        TEXTS[2],
    ]
    assert len(run("--changes", "--json", "--file", chained(events))[1].splitlines()) == 2


def test_search_shows_the_operator_and_deploy_behind_a_change(run):
    event = changed(5, unmapped={"operator": "anna@corp.example.com", "deploy": "access.py"})
    output = run("--who", "anna*", "--file", chained([event]))[1]
    assert (
        "anna@corp.example.com as broker@cluster  DeleteTopics topic old (by access.py)" in output
    )


def test_control_characters_in_client_names_are_escaped_in_the_output(run):
    name = "a\x1b[2K\nb\u202e\x9b"
    place = {"hostname": name, "svc_name": "kafka"}
    lines = chained([changed(4, src_endpoint={"name": name}, dst_endpoint=place)])
    for words in (["--file"], ["check"]):
        assert r"a\x1b[2K\nb\u202e\x9b" in run(*words, lines)[1]
    out = io.StringIO()
    Console(file=out, markup=False).print(build_table(("one", "two"), [("x", name)]))
    assert out.getvalue().split() == ["one", "two", "x", r"a\x1b[2K", r"b\u202e\x9b"]


def test_check_with_save_fails_if_events_differ_from_the_saved_checkpoint(run, tmp_path):
    saved = tmp_path / "checkpoints"
    saved.touch()
    assert run("check", "--save", saved, TEXTS[:6])[0] == 0
    code, output = run("check", "--save", saved, chained([TEXTS[0], *TEXTS[2:]]))
    assert code == 2 and "event 6 differs" in output


def test_event_quoted_in_a_csv_message_column_is_not_read_as_an_event(run):
    out = io.StringIO()
    csv.writer(out).writerows([("class_uid", "message"), (0, f"logger: {TEXTS[5]}")])
    code, output = run("--file", out.getvalue())
    assert code == 1 and "DeleteTopics" not in output
