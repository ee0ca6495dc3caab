"""Records that are written for former recipients, over several verifications."""

from itertools import count

import pytest
from strongbox_messages.session_header import SessionHeader

from strongbox.engine.call_format import HostCallError
from strongbox.protocol.record_batches import Batch
from strongbox.roles.messages import checks
from strongbox.roles.messages.host.key_survey import KeySpan, PartitionKeys, read_keys
from strongbox.roles.messages.host.plaintext_search import OffsetRange
from strongbox.roles.messages.outdated_writers import find_outdated_writers
from strongbox.roles.messages.stored_keys import StoredKeys
from tests.support.roles.messages.readers import Readers

BOTH, ONE = {"billing": "b", "audit": "a"}, {"billing": "b"}
MORE = {"writers": ["shop", "till"], "mirrors": ["orders.dlq"]}


class Cluster:
    """Has one partition in each topic. `old` is the key with the reader audit."""

    def __init__(self, folder):
        self.folder, self.baseline = Readers(folder), []
        self.values = {"orders": [], "orders.dlq": []}
        self.start, self.fetches, self.is_down = 0, 10_000, False
        self.old = self.add_reader()
        self.write(self.old, self.old)

    def add_reader(self):
        return self.folder.issue("billing audit", BOTH, **MORE)

    def remove_reader(self):
        return self.folder.issue("billing", ONE, **MORE)

    def write(self, *keys, writer="shop", to="orders", origin="orders", frame=b""):
        for key in keys:
            header = SessionHeader(
                bytes(16), "lab", origin, writer, "age", "orders", key[-16:], b"k"
            )
            self.values[to].append(frame + header.pack() + bytes(32 + 64 + 12 + 16))

    def survey(self, before, _host):
        if self.is_down:
            raise HostCallError("it is down")

        def fetch(wanted):
            return [
                Batch(wanted.start + 1, [(wanted.start, self.values[wanted.topic][wanted.start])])
            ]

        ranges = [
            OffsetRange(name, "id", 0, min(self.start, len(values)), len(values))
            for name, values in self.values.items()
        ]
        taken = count()
        return read_keys(ranges, before, fetch, lambda: next(taken) < self.fetches)

    def verify(self):
        known = self.folder.known
        result = checks.check_recipients.judge(
            checks.CheckInput(
                "kafka1", known.settings, "", (), None, lambda _: self.baseline, lambda: known
            )
        )
        self.baseline, self.result = result.baseline, result
        return result.findings


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    made = Cluster(tmp_path)
    monkeypatch.setattr(checks, "make_key_probe", lambda _connection, _pattern, before, _s: before)
    monkeypatch.setattr(checks, "get_cached_or_query", made.survey)
    return made


@pytest.fixture
def new(cluster):
    """The key after an offboarding, which a verification has seen."""
    key = cluster.remove_reader()
    cluster.write(key)
    assert cluster.verify() == []
    return key


@pytest.mark.parametrize("writer", ["shop", "till"], ids=["one instance", "whole writer"])
def test_writer_that_was_not_restarted_is_named_until_it_is(cluster, new, writer):
    for after in (12, 0, 1):
        cluster.write(cluster.old, writer=writer)
        cluster.write(*[new] * after)
        (line,) = cluster.verify()
        assert f"{writer} has written a record to orders that audit can decrypt" in line
        assert f"`strongbox messages settings -i INVENTORY {writer} >" in line
    assert cluster.verify() == []


def test_name_of_an_undeclared_writer_is_not_repeated(cluster, new):
    cluster.write(cluster.old, writer="made-up")
    (line,) = cluster.verify()
    assert "an undeclared writer has" in line and "made-up" not in line


def test_record_is_found_after_retention_and_a_failed_survey(cluster, new):
    cluster.start = 2
    assert cluster.verify() == []
    cluster.write(cluster.old, new)
    cluster.is_down = True
    assert cluster.verify() == []
    assert "could not be read: it is down" in cluster.result.unknown[0]
    cluster.is_down = False
    assert len(cluster.verify()) == 1


def test_records_that_a_restore_brings_back_are_read_again(cluster, new):
    cluster.start = 2
    cluster.verify()
    assert cluster.old not in " ".join(cluster.baseline)
    cluster.start = 0
    cluster.verify()
    assert cluster.old in " ".join(cluster.baseline)


def test_old_instance_with_a_partition_of_its_own_is_named(cluster, new):
    def survey(end):
        shared = [KeySpan(cluster.old, 0, end - 2, True, "shop"), KeySpan(new, 3, 4, True, "till")]
        spans = [shared, [KeySpan(new, 3, end - 1, True, "shop")]]
        return [
            PartitionKeys(OffsetRange("orders", "id", number, end, end), items)
            for number, items in enumerate(spans)
        ]

    stored = StoredKeys(survey(20), previous=StoredKeys(survey(10)))
    (line,) = find_outdated_writers(cluster.folder.known, stored)
    assert "shop has written" in line


def test_rolling_restarts_of_one_writer_after_another_pass(cluster):
    assert cluster.verify() == []
    new = cluster.remove_reader()
    cluster.write(cluster.old)
    assert cluster.verify() == []
    for writer in ("shop", "till"):
        cluster.write(cluster.old, new, cluster.old, new, writer=writer)
        assert cluster.verify() == []


def test_copies_of_old_records_pass(cluster, new):
    cluster.write(new, to="orders.dlq", origin="orders.dlq")
    assert cluster.verify() == []
    cluster.write(cluster.old, to="orders.dlq")
    cluster.write(cluster.old, origin="cards")
    cluster.write(cluster.old, frame=b"\0\1")
    assert cluster.verify() == []


def test_records_that_are_only_read_late_pass(cluster):
    new = cluster.remove_reader()
    cluster.write(new, *[cluster.old] * 9, new)
    cluster.fetches = 6
    assert cluster.verify() == []
    assert "records have not been read yet" in cluster.result.evidence
    cluster.fetches = 100
    assert cluster.verify() == []


@pytest.mark.parametrize("verifies_before_restart", [False, True])
def test_return_to_earlier_recipients_passes(cluster, new, verifies_before_restart):
    other = cluster.folder.issue("billing risk", ONE | {"risk": "r"}, **MORE)
    cluster.write(other)
    assert cluster.remove_reader() == new
    if verifies_before_restart:
        assert cluster.verify() == []
    cluster.write(other, new)
    assert cluster.verify() == []


def test_writer_that_only_lacks_a_new_reader_passes(cluster, new):
    cluster.write(cluster.add_reader())
    assert cluster.verify() == []
    cluster.write(new)
    assert cluster.verify() == []
