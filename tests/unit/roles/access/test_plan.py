"""Planning and applying changes to topics, ACLs and quotas."""

from __future__ import annotations

import re
import struct
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from strongbox.engine import run_session
from strongbox.engine.host.probe_helpers import CallError
from strongbox.protocol.any_server_query import ServerConnection
from strongbox.protocol.codec import ResponseReader, parse_schema
from strongbox.protocol.kafka_api import Acl
from strongbox.roles.access import acl_format, admin_requests
from strongbox.roles.access.host import reconcile
from strongbox.roles.access.plan import (
    PARTS,
    REASSIGNMENT_PROPERTIES,
    AccessChanges,
    DesiredAccess,
    Entity,
    ExistingTopic,
    ObservedAccess,
    Topic,
    find_partition_decreases,
    find_replication_factor_mismatches,
    find_revocation_acls,
    find_undeclared_topic_settings,
    plan_access_changes,
    revocation_acls,
)
from tests.support.execution.thorough import examples
from tests.support.protocol.kafka_api import answered

SUPER = "admin@operators"
NAMES = st.sampled_from(["orders", "bills", "old"])
PRINCIPALS = [f"User:{name}" for name in ("billing", "shop", SUPER)]
ACLS = st.frozensets(st.builds(
    Acl, st.sampled_from(["TOPIC", "GROUP", "TRANSACTIONAL_ID", "CLUSTER"]),
    st.sampled_from(["*", "a"]),
    st.sampled_from(["LITERAL", "PREFIXED"]), st.sampled_from(PRINCIPALS),
    st.sampled_from(["*", "10.0.0.1"]), st.sampled_from(["ALL", "READ"]), st.booleans(),
), max_size=8)  # fmt: skip
OTHERS = ACLS.map(lambda acls: frozenset(item for item in acls if item.principal != PRINCIPALS[2]))
SETTINGS = st.dictionaries(
    st.sampled_from(["retention.ms", "cleanup.policy", REASSIGNMENT_PROPERTIES[0]]),
    st.sampled_from(["1", "2"]),
)
DECLARED = SETTINGS.map(
    lambda settings: {k: v for k, v in settings.items() if k != REASSIGNMENT_PROPERTIES[0]}
)
ENTITIES: list[Entity] = [
    (("user", "billing"),), (("user", None),), (("client-id", "etl"), ("user", "billing")),
]  # fmt: skip
KEYS = ["producer_byte_rate", "consumer_byte_rate"]
VALUES = st.dictionaries(st.sampled_from(KEYS), st.sampled_from([1.0, 2.0]), min_size=1)
QUOTAS = st.dictionaries(st.sampled_from([*ENTITIES, (("user", SUPER),)]), VALUES)
IN_FORCE = st.builds(
    ObservedAccess,
    st.dictionaries(
        NAMES, st.builds(ExistingTopic, st.lists(st.just([1, 2]), min_size=1, max_size=3), SETTINGS)
    ),
    ACLS,
    QUOTAS,
)
WANTED = st.builds(
    DesiredAccess,
    st.dictionaries(NAMES, st.builds(Topic, st.integers(0, 3), st.sampled_from([0, 2]), DECLARED)),
    OTHERS, st.dictionaries(st.sampled_from(ENTITIES), VALUES),
    st.frozensets(st.sampled_from(PARTS)), st.frozensets(NAMES), st.just(frozenset({SUPER})),
).map(lambda item: replace(item, delete=item.delete - item.topics.keys()))  # fmt: skip


def applied(found: ObservedAccess, changes: AccessChanges) -> ObservedAccess:
    """Return the cluster's state after the changes were applied."""
    topics = {name: item for name, item in found.topics.items() if name not in changes.old_topics}
    for name, new in changes.topics.items():
        assert name not in found.topics
        topics[name] = ExistingTopic([[1, 2]] * max(1, new.partitions), new.settings)
    for name, count in changes.partitions.items():
        assert count > len(topics[name].replicas), "Kafka would refuse"
        topics[name] = topics[name]._replace(replicas=[[1, 2]] * count)
    for name, settings in changes.settings.items():
        topics[name] = topics[name]._replace(settings=merged(topics[name].settings, settings))
    quotas = dict(found.quotas)
    for entity, values in changes.quotas.items():
        quotas[entity] = merged(quotas.get(entity, {}), values)
    assert {*changes.old_acls} <= found.acls
    return replace(
        found,
        topics=topics,
        acls=(found.acls | {*changes.acls}) - {*changes.old_acls},
        quotas={entity: values for entity, values in quotas.items() if values},
    )


def merged(old, changes):  # type: ignore[no-untyped-def]
    return {key: value for key, value in {**old, **changes}.items() if value is not None}


@given(IN_FORCE, WANTED)
@examples(100)
def test_applying_the_plan_reaches_the_declared_state_and_is_idempotent(
    found: ObservedAccess, wanted: DesiredAccess
) -> None:
    assume(not find_partition_decreases(found, wanted))
    after = applied(found, plan_access_changes(found, wanted))
    assert not plan_access_changes(after, wanted), "a second run changes something"

    # Everything that is declared exists.
    assert wanted.topics.keys() <= after.topics.keys()
    for name, topic in wanted.topics.items():
        assert topic.settings.items() <= after.topics[name].settings.items()
        assert topic.partitions in (0, len(after.topics[name].replicas))
    assert wanted.acls <= after.acls
    assert all(values.items() <= after.quotas[of].items() for of, values in wanted.quotas.items())

    # And nothing else does, for the kinds that are declared complete.
    rest = {item for item in after.acls - wanted.acls if not item.principal.endswith(SUPER)}
    quotas = {of: values for of, values in after.quotas.items() if of != (("user", SUPER),)}
    if "acls" in wanted.complete:
        assert rest <= find_revocation_acls(after.acls)
    if "quotas" in wanted.complete:
        assert quotas == wanted.quotas
    if "topics" in wanted.complete:
        for name, topic in wanted.topics.items():
            assert after.topics[name].settings.keys() <= {*topic.settings, *REASSIGNMENT_PROPERTIES}


@given(IN_FORCE, WANTED)
@examples(100)
def test_plan_deletes_only_topics_marked_for_deletion_and_keeps_super_user_and_revocation_acls(
    found: ObservedAccess, wanted: DesiredAccess
) -> None:
    after = applied(found, plan_access_changes(found, wanted))
    assert found.topics.keys() - after.topics.keys() == found.topics.keys() & wanted.delete
    lost = found.acls - after.acls
    assert not [item for item in lost if item.principal.endswith(SUPER)]
    assert not lost & find_revocation_acls(found.acls)
    assert not lost or "acls" in wanted.complete
    of_super = (("user", SUPER),)
    assert after.quotas.get(of_super) == found.quotas.get(of_super)
    if "quotas" not in wanted.complete:
        assert found.quotas.keys() <= after.quotas.keys()


def test_complete_acl_mode_keeps_only_whole_sets_of_revocation_deny_acls() -> None:
    """Other deny ACLs of the same principal are removed."""
    denied = revocation_acls("User:billing")
    other = Acl("TOPIC", "orders", "LITERAL", "User:billing", "*", "ALL", False)
    found = ObservedAccess(acls=frozenset({*denied, other}))
    complete = DesiredAccess(complete=frozenset({"acls"}))
    assert plan_access_changes(found, complete).old_acls == [other]
    # A subset is an ordinary deny ACL, which can be removed.
    for item in denied:
        part = denied - {item}
        assert plan_access_changes(
            ObservedAccess(acls=frozenset(part)), complete
        ).old_acls == sorted(part)


def test_decreasing_the_partition_count_is_refused() -> None:
    found = ObservedAccess({"orders": ExistingTopic([[1]] * 6)})
    (line,) = find_partition_decreases(found, DesiredAccess({"orders": Topic(4)}))
    assert "orders has 6 partitions, and Kafka cannot remove partitions: declare 6" in line
    assert find_partition_decreases(found, DesiredAccess({"orders": Topic(6)})) == []


@pytest.mark.parametrize("count", [1, 2, 3])
def test_replication_factor_mismatch_is_reported_without_blocking_other_changes(count: int) -> None:
    replicas = [[1, 2], [2, 3], [3, 1], [1, 2]]
    found = ObservedAccess({"orders": ExistingTopic(replicas)})
    wanted = DesiredAccess({"orders": Topic(0, count)})
    assert find_partition_decreases(found, wanted) == [], "all else can be done"
    lines = find_replication_factor_mismatches(found, wanted)
    assert ["strongbox run move-partitions" in line for line in lines] == [True] * (count != 2)


def test_equal_numbers_in_different_notation_are_not_a_topic_config_change() -> None:
    found = ObservedAccess(
        {"a": ExistingTopic([[1]], {"min.cleanable.dirty.ratio": "1.0E-4", "x": "NaN"})}
    )
    same = DesiredAccess({"a": Topic(0, 0, {"min.cleanable.dirty.ratio": "0.00010"})})
    assert not plan_access_changes(found, same)
    assert plan_access_changes(
        found, DesiredAccess({"a": Topic(0, 0, {"min.cleanable.dirty.ratio": "0.0002"})})
    )


def test_acl_text_survives_a_parse_and_format_round_trip() -> None:
    things = [f"{kind} {name}" for kind, name in product(
        ("topic", "group", "transactional-id"), ("*", "a-*", "a")
    )]  # fmt: skip
    for text in [*things, "cluster"]:
        for place in ("", " from 10.0.0.1"):
            acls = acl_format.parse_acls(f"describe,  all {text}{place}", "User:a", True)
            assert acl_format.format_acls(acls) == {"a": [f"All, Describe {text}{place}"]}
            assert {*acl_format.parse_acls(f"All, Describe {text}{place}", "User:a", True)} == {
                *acls
            }


@pytest.mark.parametrize("name", ["a", "*", "a/b", "a/*", "*/*", "/b", "/*", "ip:10.0.0.1", "ip:*"])
def test_quota_entity_survives_a_parse_and_format_round_trip(name: str) -> None:
    assert acl_format.format_quota_entity(acl_format.parse_quota_entity(name)) == name


def test_query_is_retried_while_the_broker_has_no_cluster_metadata(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A broker may answer so just after its last topic was deleted."""
    answers = iter([OSError("does not know the cluster yet"), ObservedAccess()])

    def answer(*_: object) -> ObservedAccess:
        if isinstance(reply := next(answers), OSError):
            raise reply
        return reply

    monkeypatch.setattr(reconcile, "query_any_server", answer)
    reconcile.reconcile_access(BROKERS, DesiredAccess())
    assert next(answers, None) is None


class Kafka:
    """A simulated cluster that applies requests, with a clock that only it advances."""

    def __init__(self, found: ObservedAccess, monkeypatch: pytest.MonkeyPatch) -> None:
        self.found, self.now = found, 0.0
        self.asked: list[int] = []
        self.answers: dict[int, Callable[[], bytes]] = {}
        monkeypatch.setattr(reconcile, "query_any_server", lambda *_: self.found)
        monkeypatch.setattr(reconcile, "make_server_connect_function", lambda _: self.conversation)
        monkeypatch.setattr(reconcile, "time", self)

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    @contextmanager
    def conversation(self, _: str) -> Iterator[Callable[[bytes], bytes]]:
        yield self.ask

    def ask(self, frame: bytes) -> bytes:
        (key,) = struct.unpack_from(">h", frame)
        self.asked.append(key)
        return self.answers[key]()


CREATE_ACLS = 30
BROKERS = ServerConnection(())


def of_acls(*codes: int) -> bytes:
    """Return a CreateAcls response."""
    errors = b"".join(struct.pack(">hh", code, -1) for code in codes)
    return struct.pack(">iii", 1, 0, len(codes)) + errors


def right(name: str, allows: bool = True) -> Acl:
    return Acl("TOPIC", name, "LITERAL", "User:billing", "*", "READ", allows)


def test_acl_creation_is_retried_until_kafka_lists_the_acls(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    wanted = DesiredAccess(acls=frozenset({right("a"), right("b")}))
    kafka = Kafka(ObservedAccess(controller="c"), monkeypatch)

    def closed() -> bytes:
        """Close the connection after applying part of the request."""
        kafka.now += 300
        kafka.found = replace(kafka.found, acls=frozenset({right("a")}))
        kafka.answers[CREATE_ACLS] = done
        raise OSError("closed in the middle of an answer")

    def done() -> bytes:
        """Succeed; the ACLs are listed on the second query after this."""
        kafka.now += 300
        kafka.answers[CREATE_ACLS] = listed
        return of_acls(0)

    def listed() -> bytes:
        kafka.found = replace(kafka.found, acls=wanted.acls)
        return of_acls(0)

    kafka.answers[CREATE_ACLS] = closed
    reconcile.reconcile_access(BROKERS, wanted)
    assert kafka.asked == [CREATE_ACLS] * 3


@pytest.mark.parametrize(("code", "why"), [(0, ""), (7, " (ACL of User:billing: Kafka answers")])
def test_acl_that_is_not_listed_within_a_minute_fails_the_run(
    monkeypatch: pytest.MonkeyPatch, code: int, why: str
) -> None:
    kafka = Kafka(ObservedAccess(controller="c"), monkeypatch)
    kafka.answers[CREATE_ACLS] = lambda: of_acls(code)
    with pytest.raises(ValueError, match=re.escape(f"a minute: + billing: Read topic a{why}")):
        reconcile.reconcile_access(BROKERS, DesiredAccess(acls=frozenset({right("a")})))


CREATE_TOPICS = 19


def of_topics(delay_s: float, **codes: int) -> bytes:
    """Return a CreateTopics response."""
    results = [(name, code, None, 1, 1, None) for name, code in codes.items()]
    return answered(admin_requests.CREATE_TOPICS, results, delay_ms=int(1000 * delay_s))


def test_brokers_get_time_to_create_thousands_of_partitions(monkeypatch):
    """Until then, they list the topic but not the ACLs that followed it."""
    wanted = DesiredAccess({"a": Topic(3600, 1, {})}, acls=frozenset({right("a")}))
    kafka = Kafka(ObservedAccess(controller="c"), monkeypatch)
    kafka.answers = {CREATE_TOPICS: lambda: of_topics(0, a=0), CREATE_ACLS: lambda: of_acls(0)}
    ready_s = {"own:1": 200, "slow:1": 300}

    def observe(connection, _query):
        if connection.servers[0] not in ready_s:
            raise OSError("connection refused")
        topics = {"a": ExistingTopic([[1]] * 3600)} if kafka.asked else {}
        acls = wanted.acls if kafka.now >= ready_s[connection.servers[0]] else frozenset()
        return replace(kafka.found, topics=topics, acls=acls)

    monkeypatch.setattr(reconcile, "query_any_server", observe)
    reconcile.reconcile_access(ServerConnection(servers=("own:1", "down:1", "slow:1")), wanted)
    assert 300 <= kafka.now < 310
    assert kafka.asked.count(CREATE_ACLS) < 60


def test_topic_creation_waits_for_the_controller_mutation_quota(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A real run waits as long as it takes; a dry run does not wait."""
    kafka = Kafka(ObservedAccess(controller="c"), monkeypatch)
    wanted = DesiredAccess({"a": Topic(900), "b": Topic(300)})

    def some() -> bytes:
        kafka.found = replace(kafka.found, topics={"a": ExistingTopic([[1]] * 900)})
        kafka.answers[CREATE_TOPICS] = refused
        return of_topics(80, a=0, b=89)

    def refused() -> bytes:
        """Refuse the request, and leave the state unchanged."""
        kafka.answers[CREATE_TOPICS] = rest
        return of_topics(70, b=89)

    def rest() -> bytes:
        assert kafka.now > 150
        kafka.found = replace(
            kafka.found, topics={"a": ExistingTopic([[1]] * 900), "b": ExistingTopic([[1]] * 300)}
        )
        return of_topics(0, b=0)

    kafka.answers[CREATE_TOPICS] = some
    assert reconcile.diff_access(BROKERS, wanted).refused == []
    assert (kafka.asked, kafka.now) == ([CREATE_TOPICS], 0)
    kafka.found = ObservedAccess(controller="c")
    kafka.answers[CREATE_TOPICS] = some
    reconcile.reconcile_access(BROKERS, wanted)
    assert kafka.asked == [CREATE_TOPICS] * 4


@pytest.mark.parametrize(
    ("of", "rate"),
    [
        ({}, 0),
        ({"*": 10}, 10),
        ({"*": 10, "broker@cluster": 100}, 100),
        ({"broker@cluster": 100, "broker@cluster/strongbox": 5}, 5),
        ({"/*": 10, "*/*": 20}, 20),
        ({"shop": 10}, 0),
    ],
)
def test_throttling_time_is_estimated_from_the_applicable_mutation_quota(
    of: dict[str, float], rate: float
) -> None:
    quotas = {
        acl_format.parse_quota_entity(name): {"controller_mutation_rate": at}
        for name, at in of.items()
    }
    found = ObservedAccess(
        {"old": ExistingTopic([[1]] * 100), "more": ExistingTopic([[1]] * 50)}, quotas=quotas
    )
    wanted = DesiredAccess({"new": Topic(800), "more": Topic(350)}, delete=frozenset({"old"}))
    lasts_s = reconcile.estimate_throttling_s(found, wanted, plan_access_changes(found, wanted))
    assert lasts_s == (1200 / rate if rate else 0)


def test_topic_requests_are_batched_below_the_controller_record_limit() -> None:
    """The limit is 10,000 records; a topic's remaining partitions are added in the next round."""
    new = {f"t{number}": Topic(30, 0, {"retention.ms": "1"}) for number in range(1000)}
    found = ObservedAccess({"old": ExistingTopic([[1]]), "other": ExistingTopic([[1]])})
    wanted = DesiredAccess(
        new | {"large": Topic(50_000), "old": Topic(40_000), "other": Topic(8000)}
    )
    sizes: dict[int, list[int]] = {}
    for step in reconcile.build_change_requests(
        found, plan_access_changes(found, wanted), dry=False
    ):
        reader = ResponseReader(step.frame[8 + 2 + len("strongbox") + 1 :], flexible=True)
        topics = reader.read_value(parse_schema(step.api.request_schema))["topics"]
        sizes.setdefault(step.api.key, []).append(
            sum(1 + len(item["settings"]) + item["partitions"] for item in topics)
            if step.api.key == CREATE_TOPICS
            else sum(item["count"] - 1 for item in topics)
        )
    assert all(most <= 10_000 for some in sizes.values() for most in some)
    assert sum(sizes[CREATE_TOPICS]) == 32 * 1000 + 9000
    assert sizes[37] == [9000, 7999]


@pytest.mark.parametrize("code", [7, 44])
def test_nothing_is_deleted_after_acl_creation_fails(
    monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    """This holds for both retriable and permanent errors."""
    found = ObservedAccess({"old": ExistingTopic([[1]])}, frozenset({right("old")}), controller="c")
    wanted = DesiredAccess(
        acls=frozenset({right("new")}), complete=frozenset({"acls"}), delete=frozenset({"old"})
    )
    kafka = Kafka(found, monkeypatch)
    kafka.answers[CREATE_ACLS] = lambda: of_acls(code)
    reconcile.send_changes(BROKERS, found, plan_access_changes(found, wanted), dry=False)
    assert kafka.asked == [CREATE_ACLS]


def test_deny_acls_are_created_before_and_deleted_after_allow_acls() -> None:
    acls = [right("*"), right("secret", allows=False)]
    declared = plan_access_changes(ObservedAccess(), DesiredAccess(acls=frozenset(acls)))
    gone = plan_access_changes(
        ObservedAccess(acls=frozenset(acls)), DesiredAccess(complete=frozenset({"acls"}))
    )

    def sent(changes: AccessChanges) -> list[Sequence[Acl]]:
        return [
            step.acls
            for step in reconcile.build_change_requests(ObservedAccess(), changes, dry=False)
        ]

    assert sent(declared) == [[acls[1]], [acls[0]]]
    assert sent(gone) == [[acls[0]], [acls[1]]]


def test_reconciliation_stops_when_the_run_lock_is_released(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The lock is held by a real process, as on a host."""
    words_ = run_session._HOLD_LOCK.replace(run_session.LOCK, str(tmp_path / "lock"))
    kafka = Kafka(ObservedAccess(controller="c"), monkeypatch)
    with subprocess.Popen(
        ["sh", "-c", words_], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as run:
        assert run.stdin and run.stdout
        run.stdin.write("somebody\n")
        run.stdin.flush()
        held, holder, *_ = run.stdout.readline().split()
        assert held == "held"

        def ended() -> bytes:
            run.communicate()
            return of_acls(0)

        kafka.answers[CREATE_ACLS] = ended
        with pytest.raises(CallError, match="the run that started this change has ended"):
            reconcile.reconcile_access(BROKERS, DesiredAccess(acls=frozenset({right("a")})), holder)
    assert kafka.asked == [CREATE_ACLS]


def test_undeclared_properties_of_declared_topics_are_found_unless_a_run_removes_them():
    kept = {"retention.ms": "1", "segment.ms": "2", REASSIGNMENT_PROPERTIES[0]: "*"}
    found = ObservedAccess({name: ExistingTopic([[1]], kept) for name in ("orders", "other")})
    wanted = DesiredAccess({"orders": Topic(settings={"segment.ms": "3"}), "new": Topic()})
    assert find_undeclared_topic_settings(found, wanted) == {"orders": {"retention.ms": "1"}}
    assert find_undeclared_topic_settings(found, replace(wanted, complete={"topics"})) == {}


def test_undeclared_quota_of_a_declared_user_is_listed_as_kept(monkeypatch):
    billing = (("user", "billing"),)
    found = ObservedAccess(quotas={billing: {"consumer_byte_rate": 1, "producer_byte_rate": 2}})
    monkeypatch.setattr(reconcile, "query_any_server", lambda *_: found)
    diff = reconcile.diff_access(None, DesiredAccess(quotas={billing: {"consumer_byte_rate": 1}}))
    assert (diff.changes, diff.others["quotas"]) == ([], ["producer_byte_rate of billing"])


def test_deleted_topic_is_not_counted_among_those_with_a_shorter_retention(monkeypatch):
    found = ObservedAccess({name: ExistingTopic([[1]], {}) for name in ("orders", "old")})
    replies = iter([found, {"orders": []}])
    monkeypatch.setattr(reconcile, "query_any_server", lambda *_: next(replies))
    monkeypatch.setattr(reconcile, "send_changes", lambda *_, dry: ([], None))
    topics = {"orders": Topic(settings={"retention.ms": "1000"})}
    diff = reconcile.diff_access(None, DesiredAccess(topics, delete=frozenset({"old"})))
    assert (len(diff.losses), diff.shortened_topics) == (2, 1)
