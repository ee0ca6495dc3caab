"""A host sends its audit log in pages, and the operator's machine verifies the chain."""

import gzip
import hashlib
import os
import zlib

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.roles.audit import remote_chain
from strongbox.roles.audit.host import log_pages
from strongbox.roles.audit.host.event_fields import parse_event
from strongbox.roles.audit.host.hash_chain import DIFFERS, MATCHES, verify_log_chain
from strongbox.roles.audit.host.hash_chain_writer import HashChainWriter
from strongbox.roles.audit.host.log_pages import PAGE_BYTES, LogPage, read_log_page
from strongbox.roles.audit.remote_chain import verify_remote_chain
from tests.support.hosts.call_replies import call_locally
from tests.support.hosts.simulated_calls import local_host
from tests.support.roles.audit.events import LINES

EVENT = {"class_uid": 0, "activity_id": 99, "status_id": 1, "time": 1}
LOG = "kafka-1.example.com kafka"


def digest(line):
    return hashlib.sha256(line.strip()).hexdigest()


@pytest.fixture
def small_pages(monkeypatch):
    for module in (log_pages, remote_chain):
        monkeypatch.setattr(module, "PAGE_BYTES", 1)


def test_log_larger_than_one_reply_is_verified_in_pages(tmp_path):
    writer, calls = HashChainWriter(str(tmp_path), "kafka1", 1), []
    writer.append([EVENT | {"message": "x" * 7000}] * 5000, "")
    assert writer.file.stat().st_size > 32 << 20
    host = local_host(lambda call: calls.append(call) or call_locally(call))
    checkpoints = {"kafka1 host": (5000, writer.previous)}
    (chain,) = verify_remote_chain(host, str(tmp_path), checkpoints).servers
    assert (chain.count, chain.is_intact, chain.compared, len(calls)) == (5000, True, MATCHES, 3)


@pytest.mark.usefixtures("small_pages")
def test_chain_verifies_if_a_log_file_is_compressed_between_two_page_requests(tmp_path):
    first = tmp_path / "audit-20261222T091500Z.jsonl"
    first.write_bytes(b"".join(LINES[:4]) + LINES[4][:50])  # as a crash leaves it
    (tmp_path / "audit-20261222T101500Z.jsonl").write_bytes(b"".join(LINES[4:]))

    def reply(call):
        page = read_log_page(*call.arguments)
        if first.exists():
            first.with_suffix(".jsonl.gz").write_bytes(gzip.compress(first.read_bytes()))
            first.unlink()
        return page

    report = verify_remote_chain(local_host(reply), str(tmp_path), {LOG: (8, digest(LINES[7]))})
    (chain,) = report.servers
    assert (report.strange, chain.count, chain.is_intact, chain.compared) == (0, 8, True, MATCHES)


def test_file_deleted_between_pages_asks_for_a_rerun(tmp_path):
    call = host_call(read_log_page, str(tmp_path), 0, ("audit-20261222T091500Z.jsonl", 7))
    with pytest.raises(HostCallError, match="was deleted while it was being read: run again"):
        call_locally(call)


def test_every_event_that_is_sent_was_synced_after_it_was_written(tmp_path, monkeypatch):
    writer, synced = HashChainWriter(str(tmp_path), "kafka1", 1), {}
    writer.append([EVENT], "")

    def fsync(descriptor):
        synced[os.path.realpath(f"/proc/self/fd/{descriptor}")] = os.fstat(descriptor).st_size
        writer.append([EVENT], "")  # the service goes on logging

    monkeypatch.setattr(os, "fsync", fsync)
    sent = zlib.decompress(read_log_page(str(tmp_path), 0, None).packed)
    assert 0 < len(sent) <= synced[str(writer.file)] and str(tmp_path) in synced


def test_oversized_log_line_is_counted_as_unreadable_instead_of_being_sent(tmp_path):
    (tmp_path / "audit-20261222T091500Z.jsonl").write_bytes(b"x" * (2 * PAGE_BYTES) + b"\n")
    assert verify_remote_chain(local_host(), str(tmp_path), {}).strange == 1


@pytest.mark.parametrize(
    "page",
    [
        lambda: LogPage(zlib.compress(bytes(2 * PAGE_BYTES), 1), None, 0),
        lambda: LogPage(zlib.compress(b"".join(LINES))[:-9], None, 0),
        lambda: LogPage(b"text", None, 0),
        lambda: LogPage(zlib.compress(b""), ("audit", 0), 0),
    ],
    ids=["oversized", "truncated", "not compressed", "empty, with more to come"],
)
def test_a_malformed_page_is_an_error(page):
    with pytest.raises(HostCallError, match="a page of /log is damaged or has the wrong size"):
        verify_remote_chain(local_host(lambda _: page()), "/log", {})


@pytest.mark.usefixtures("small_pages")
def test_endless_pages_from_a_host_end_at_the_time_limit():
    host = local_host(lambda _: LogPage(zlib.compress(LINES[0]), ("audit", 0), 0))
    with pytest.raises(HostCallError, match="a: /log could not be read within"):
        verify_remote_chain(host, "/log", {}, limit_s=0)


@pytest.mark.parametrize("forged", [None, "old host", "new host"])
def test_log_of_a_renamed_host_must_match_the_checkpoints_of_both_names(tmp_path, forged):
    checkpoints = {}
    for name in ("old", "new"):
        writer = HashChainWriter(str(tmp_path), name, 1)
        writer.append([EVENT], "")
        checkpoints[f"{name} host"] = (writer.sequence, writer.previous)
    if forged:
        checkpoints[forged] = (checkpoints[forged][0], "ab" * 32)
    events = [parse_event(path.read_bytes()) for path in sorted(tmp_path.iterdir())]
    (chain,) = verify_log_chain(events, checkpoints).servers
    assert chain.compared == (DIFFERS if forged else MATCHES)
