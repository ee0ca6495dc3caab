"""A writer's sessions are renewed in the background, survive outages, and end on refusals."""

from __future__ import annotations

import threading

import pytest
from conftest import HANGS_S, Clock, Properties, Service, in_child

from strongbox_messages import (
    Decryptor,
    Encryptor,
    KeyUnavailableError,
    SettingsError,
    topic_encryptor,
)
from strongbox_messages.custody.protocol import (
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.session_header import parse, split

HOUR = 3600.0


def _salt(writer: Encryptor) -> bytes:
    return parse(split(writer.encrypt(b"", "orders"))).header.salt


def _writes_for(writer: Encryptor, clock: Clock, seconds: float) -> float:
    """Write a message a minute, and return how long that succeeds, up to a limit."""
    start = clock.now
    try:
        while clock.now < start + seconds:
            writer.encrypt(b"", "orders")
            clock.now += 60
    except KeyUnavailableError:
        pass
    return clock.now - start


def test_data_keys_are_renewed_ahead_of_time(
    service: Service, clock: Clock, beside: None, properties: Properties
) -> None:
    writer, salts = Encryptor(properties), []
    for _ in range(30 * 24 * 10):
        salts.append(_salt(writer))
        clock.now += 360
    lengths = [salts.count(salt) / 10 for salt in dict.fromkeys(salts)][:-1]
    assert all(24 <= length <= 30 for length in lengths)
    assert len(set(salts)) <= 30  # so a replay of 30 days of 50 producers opens at most 1,500


def test_writer_keeps_its_data_key_for_48_hours_of_outage(
    service: Service, clock: Clock, beside: None, properties: Properties
) -> None:
    writer = Encryptor(properties)
    writer.encrypt(b"", "orders")
    service.says = lambda: UnavailableError("no answer")
    assert 48 * HOUR <= _writes_for(writer, clock, 100 * HOUR) <= 48 * HOUR + 60
    with pytest.raises(
        KeyUnavailableError, match=r"topic orders: the record was not sent.*: no answer"
    ):
        writer.encrypt(b"", "orders")
    clock.now += 60
    service.says = lambda: None
    writer.encrypt(b"", "orders")


@pytest.mark.parametrize(
    ("answer", "shortest", "longest"), [(DisabledError, 0, 360), (DeniedError, 300, 720)]
)
def test_writer_stops_within_minutes_once_its_key_is_disabled_or_denied(
    answer: type[KeyProviderError],
    shortest: float,
    longest: float,
    service: Service,
    clock: Clock,
    beside: None,
    properties: Properties,
) -> None:
    writer = Encryptor(properties)
    writer.encrypt(b"", "orders")
    service.says = lambda: answer("not yours")
    assert shortest <= _writes_for(writer, clock, HOUR) <= longest


def test_brief_denials_do_not_interrupt_the_writer(
    service: Service, clock: Clock, beside: None, properties: Properties
) -> None:
    writer = Encryptor(properties)
    salt, start = _salt(writer), clock.now
    service.says = lambda: DeniedError("not yours") if (clock.now - start) % 1000 < 240 else None
    assert _writes_for(writer, clock, 10 * HOUR) == 10 * HOUR
    assert _salt(writer) == salt


def test_writer_switches_to_a_rotated_key_within_minutes(
    service: Service, clock: Clock, beside: None, properties: Properties
) -> None:
    writer = Encryptor(properties)
    salt = _salt(writer)
    service.version = "2"
    _writes_for(writer, clock, topic_encryptor.REQUEST_INTERVAL + 60)
    head = parse(split(writer.encrypt(b"", "orders"))).header
    assert head.key_version == "2" and head.salt != salt
    _writes_for(writer, clock, HOUR)
    assert _salt(writer) == head.salt


def test_idle_writer_uses_the_rotated_key_for_its_next_record(
    service: Service, clock: Clock, properties: Properties
) -> None:
    writer = Encryptor(properties)
    writer.encrypt(b"", "orders")
    for version in ("2", "3"):
        service.version = version
        clock.now += HOUR
        assert parse(split(writer.encrypt(b"", "orders"))).header.key_version == version
        writer.reset()


def test_writer_idle_for_over_a_day_starts_a_new_session(
    service: Service, clock: Clock, properties: Properties
) -> None:
    writer = Encryptor(properties)
    salt = _salt(writer)
    clock.now += 31 * HOUR
    assert _salt(writer) != salt


def test_idle_writer_keeps_its_session_if_the_key_service_is_down(
    service: Service, clock: Clock, properties: Properties
) -> None:
    writer = Encryptor(properties)
    salt = _salt(writer)
    clock.now += 31 * HOUR
    service.says = lambda: UnavailableError("no answer")
    assert _salt(writer) == salt


def test_session_never_exceeds_its_record_limit(
    service: Service,
    clock: Clock,
    beside: None,
    properties: Properties,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(topic_encryptor, "MAX_RECORDS", 100)
    writer = Encryptor(properties)
    salts = [_salt(writer) for _ in range(1000)]
    assert max(salts.count(salt) for salt in salts) <= 100
    service.says = lambda: UnavailableError("no answer")
    sent = 0
    with pytest.raises(KeyUnavailableError):
        while sent < 1000:
            writer.encrypt(b"", "orders")
            sent += 1
    assert sent < 100


def test_session_is_renewed_after_half_of_its_record_limit(
    service: Service,
    clock: Clock,
    beside: None,
    properties: Properties,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(topic_encryptor, "MAX_RECORDS", 100)
    writer = Encryptor(properties)
    first = [_salt(writer) for _ in range(60)]
    clock.now += topic_encryptor.REQUEST_INTERVAL
    assert len(set(first)) == 1
    _salt(writer)
    assert _salt(writer) not in first


def test_writer_without_a_key_raises_and_does_not_retry_for_each_message(
    service: Service, clock: Clock, properties: Properties
) -> None:
    writer = Encryptor(properties)
    service.says = lambda: DeniedError("not yours")
    for _ in range(100):
        with pytest.raises(KeyUnavailableError, match="not yours"):
            writer.encrypt(b"", "orders")
    assert service.made == 1


def test_slow_key_service_does_not_block_encryption_with_the_current_data_key(
    service: Service, clock: Clock, properties: Properties
) -> None:
    writer = Encryptor(properties)
    writer.encrypt(b"", "orders")
    answer, asked = threading.Event(), threading.Event()

    def says() -> None:
        asked.set()
        assert answer.wait(HANGS_S)

    service.says, service.version = says, "2"
    clock.now += topic_encryptor.REQUEST_INTERVAL
    salt = _salt(writer)
    assert asked.wait(HANGS_S) and _salt(writer) == salt
    (beside,) = [thread for thread in threading.enumerate() if "_request_data_key" in thread.name]
    answer.set()
    beside.join(HANGS_S)
    assert not beside.is_alive() and _salt(writer) != salt and service.made == 2


def test_writer_does_not_block_again_on_a_key_service_known_to_be_down(
    service: Service, clock: Clock, properties: Properties
) -> None:
    writer = Encryptor(properties)
    salt, answer = _salt(writer), threading.Event()
    service.says = lambda: UnavailableError("no answer")
    clock.now += HOUR
    assert _salt(writer) == salt

    def says() -> None:
        assert answer.wait(HANGS_S)

    service.says, service.version = says, "2"
    clock.now += HOUR
    assert _salt(writer) == salt
    (beside,) = [thread for thread in threading.enumerate() if "_request_data_key" in thread.name]
    answer.set()
    beside.join(HANGS_S)
    assert _salt(writer) != salt


def test_reset_starts_a_new_session_without_the_key_service(
    service: Service, properties: Properties
) -> None:
    writer, reader = Encryptor(properties), Decryptor(properties)
    salt = _salt(writer)
    service.says = lambda: UnavailableError("no answer")
    writer.reset()
    assert _salt(writer) != salt
    service.says = lambda: None
    assert reader.decrypt(writer.encrypt(b"hello", "orders"), "orders") == b"hello"


def test_forked_processes_share_no_session(properties: Properties, reader: Decryptor) -> None:
    writer = Encryptor(properties)
    parent = writer.encrypt(b"parent", "orders")
    orders = writer._topics["orders"]
    with orders._lock:  # as if another thread held it
        values = [in_child(lambda: writer.encrypt(b"child", "orders")) for _ in range(2)]
    heads = {split(value) for value in (parent, *values)}
    assert len(heads) == 3
    assert [reader.decrypt(value, "orders") for value in values] == [b"child"] * 2
    assert split(writer.encrypt(b"", "orders")) == split(parent)


def test_topic_without_a_key_is_never_sent(properties: Properties) -> None:
    writer = Encryptor(properties)
    with pytest.raises(SettingsError, match=r"strongbox.keys.invoices is missing"):
        writer.encrypt(b"hello", "invoices")
    with pytest.raises(SettingsError, match=r"strongbox.keys.invoices is missing"):
        writer.for_topic("invoices")


def test_session_repr_contains_no_data_key(service: Service, properties: Properties) -> None:
    writer = Encryptor(properties)
    writer.encrypt(b"", "orders")
    session = writer._topics["orders"]._session
    (key,) = service.wrapped.values()
    assert session and repr(key) not in repr(session) and key.hex() not in repr(session)


def test_concurrent_threads_never_exceed_a_sessions_record_limit(
    service: Service, properties: Properties, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_encryptor, "MAX_RECORDS", 50)
    writer, salts, together = Encryptor(properties), [], threading.Barrier(8)

    def produce() -> None:
        together.wait(HANGS_S)
        salts.extend(_salt(writer) for _ in range(250))

    threads = [threading.Thread(target=produce) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(HANGS_S)
    assert len(salts) == 2000 and max(map(salts.count, set(salts))) <= 50
