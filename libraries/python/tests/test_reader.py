"""Tests of a reader's caches, key service failures and plaintext records."""

from __future__ import annotations

import threading
from datetime import UTC, datetime, timedelta

import pytest
from conftest import HANGS_S, Clock, Properties, Service, in_child, waiting_on

from strongbox_messages import (
    DecryptionError,
    Decryptor,
    Encryptor,
    SettingsError,
    StoppedError,
    topic_decryptor,
)
from strongbox_messages.custody.protocol import (
    DamagedError,
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)


def _records(properties: Properties, sessions: int) -> list[bytes]:
    writer = Encryptor(properties)
    values = []
    for _ in range(sessions):
        writer.reset()
        values.append(writer.encrypt(b"hello", "orders"))
    return values


@pytest.mark.parametrize("answer", [UnavailableError, DeniedError])
def test_reader_waits_out_a_key_service_outage_of_hours(
    answer: type[KeyProviderError], service: Service, clock: Clock, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    back = clock.now + 10 * 3600
    service.says = lambda: answer("away") if clock.now < back else None
    assert waiting_on(Decryptor(properties), clock).decrypt(value, "orders") == b"hello"
    assert back <= clock.now < back + 30
    assert service.opened < 10 * 3600 / 15 + 10  # retries are rate-limited


def test_denied_reader_waits_and_logs_how_to_skip_the_records(
    service: Service, clock: Clock, properties: Properties, caplog: pytest.LogCaptureFixture
) -> None:
    (value,) = _records(properties, 1)
    back = clock.now + 10
    service.says = lambda: DeniedError("no such key") if clock.now < back else None
    waiting_on(Decryptor(properties), clock).decrypt(value, "orders")
    assert caplog.messages[0] == (
        "topic orders: decryption is waiting for the key service: no such key. If that cannot be "
        "fixed, skip records and restart: for all records of this key, remove it from "
        f"strongbox.keys.orders; for this writer session only, add {value[7:23].hex()} to "
        "strongbox.skip.sessions"
    )


def test_session_in_skip_sessions_is_refused_while_other_sessions_of_its_key_are_decrypted(
    service: Service, properties: Properties
) -> None:
    skipped, other = _records(properties, 2)
    reader = Decryptor(
        {**properties, "strongbox.skip.sessions": f"{'0' * 32}, {skipped[7:23].hex()}"}
    )
    with pytest.raises(DecryptionError, match=r"refused \(skipped\): session [0-9a-f]{32} is in"):
        reader.decrypt(skipped, "orders")
    assert service.opened == 0
    assert reader.decrypt(other, "orders") == b"hello"


def test_record_is_read_if_its_key_is_re_enabled_within_the_grace_period(
    service: Service, clock: Clock, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    seen = clock.now + 140
    service.says = lambda: DisabledError("not now") if clock.now < seen else None
    assert waiting_on(Decryptor(properties), clock).decrypt(value, "orders") == b"hello"


def test_record_with_a_disabled_key_is_refused_after_three_minutes_and_later_ones_without_delay(
    service: Service, clock: Clock, properties: Properties
) -> None:
    values = _records(properties, 2)
    service.says = lambda: DisabledError("disabled")
    reader, start = waiting_on(Decryptor(properties), clock), clock.now
    for value in values:
        with pytest.raises(DecryptionError, match=r"refused \(unwrap\): disabled"):
            reader.decrypt(value, "orders")
        assert 180 <= clock.now - start < 220  # before its consumer has to leave the group


def test_outage_does_not_count_towards_the_grace_period_of_a_disabled_key(
    service: Service, clock: Clock, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    back, seen = clock.now + 1000, clock.now + 1200

    def says() -> KeyProviderError | None:
        if clock.now < back:
            return UnavailableError("away")
        return DisabledError("disabled") if clock.now < seen else None

    service.says = says
    assert waiting_on(Decryptor(properties), clock).decrypt(value, "orders") == b"hello"


def test_data_key_that_cannot_be_unwrapped_is_refused_and_the_refusal_is_cached(
    service: Service, clock: Clock, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    reader = waiting_on(Decryptor(properties), clock)
    service.says = lambda: DamagedError("not made by it")
    for _ in range(1000):
        with pytest.raises(DecryptionError, match="not made by it"):
            reader.decrypt(value, "orders")
    assert service.opened == 1
    service.says = lambda: None
    clock.now += topic_decryptor.REFUSAL_TTL
    assert reader.decrypt(value, "orders") == b"hello"


def test_replay_of_30_days_of_50_producers_needs_at_most_1500_unwraps(
    service: Service, clock: Clock, beside: None, properties: Properties
) -> None:
    """Each writer sends one message an hour."""
    writers, values = [Encryptor(properties) for _ in range(50)], []
    for _ in range(30 * 24):
        values += [writer.encrypt(b"hello", "orders") for writer in writers]
        clock.now += 3600
    reader = Decryptor(properties)
    assert all(reader.decrypt(value, "orders") == b"hello" for value in values)
    assert 1000 < service.opened <= 1500


def test_key_caches_are_bounded_in_size_and_time(
    service: Service, clock: Clock, properties: Properties, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_decryptor, "MAX_SESSIONS", 3)
    monkeypatch.setattr(topic_decryptor, "MAX_REFUSALS", 3)
    values = _records(properties, 10)
    reader = Decryptor(properties)
    for value in values:
        reader.decrypt(value, "orders")
        with pytest.raises(DecryptionError):
            reader.decrypt(value[:7] + b"\x00" * 16 + value[23:], "orders")
    orders = reader._topics["orders"]
    assert (len(orders._sessions), len(orders._refusals)) == (3, 3)
    service.says = lambda: DamagedError("not made by it")
    assert reader.decrypt(values[-1], "orders") == b"hello"
    clock.now += topic_decryptor.SESSION_TTL
    with pytest.raises(DecryptionError):
        reader.decrypt(values[-1], "orders")


def test_close_interrupts_a_waiting_reader_with_stopped(
    service: Service, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    reader = Decryptor(properties)
    asked = threading.Event()

    def says() -> KeyProviderError:
        asked.set()
        return UnavailableError("away")

    service.says = says
    caught: list[BaseException] = []

    def consume() -> None:
        try:
            reader.decrypt(value, "orders")
        except Exception as error:
            caught.append(error)
        except StoppedError as error:
            caught.append(error)

    thread = threading.Thread(target=consume)
    thread.start()
    assert asked.wait(HANGS_S)
    reader.close()
    thread.join(HANGS_S)
    assert [type(error) for error in caught] == [StoppedError]


def test_concurrent_threads_share_one_unwrap_request(
    service: Service, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    reader, together, read = Decryptor(properties), threading.Barrier(8), []

    def consume() -> None:
        together.wait(HANGS_S)
        read.append(reader.decrypt(value, "orders"))

    threads = [threading.Thread(target=consume) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(HANGS_S)
    assert read == [b"hello"] * 8 and service.opened == 1


def test_plaintext_is_accepted_only_until_the_configured_date(properties: Properties) -> None:
    today = datetime.now(UTC).date()
    with pytest.raises(DecryptionError, match="not encrypted"):
        Decryptor(properties).decrypt(b'{"a": 1}', "orders")
    reader = Decryptor({**properties, "strongbox.clear.until.orders": str(today + timedelta(1))})
    assert reader.decrypt(b'{"a": 1}', "orders") == b'{"a": 1}'
    assert reader.plaintext_counts == {"orders": 1}
    over = Decryptor({**properties, "strongbox.clear.until.orders": str(today - timedelta(1))})
    with pytest.raises(DecryptionError, match="not encrypted"):
        over.decrypt(b'{"a": 1}', "orders")


def test_damaged_record_is_refused_even_while_plaintext_is_accepted(properties: Properties) -> None:
    (value,) = _records(properties, 1)
    reader = Decryptor({**properties, "strongbox.clear.until.orders": "9999-12-31"})
    with pytest.raises(DecryptionError, match="malformed"):
        reader.decrypt(value[:100], "orders")


def test_mirrored_topic_is_decrypted_only_if_its_renaming_is_declared(
    service: Service, properties: Properties
) -> None:
    (value,) = _records(properties, 1)
    reader = Decryptor({**properties, "strongbox.renamed.source.orders": "orders"})
    assert reader.decrypt(value, "source.orders") == b"hello"
    with pytest.raises(SettingsError, match=r"strongbox.writers.other.orders is missing"):
        reader.decrypt(value, "other.orders")


def test_reader_keeps_working_after_fork(service: Service, properties: Properties) -> None:
    known, new = _records(properties, 2)
    reader = Decryptor(properties)
    reader.decrypt(known, "orders")
    with reader._topics["orders"]._lock:  # as if another thread held it
        assert in_child(lambda: reader.decrypt(known, "orders")) == b"hello"
        assert in_child(lambda: reader.decrypt(new, "orders")) == b"hello"


def test_undeclared_topic_raises_a_settings_error(properties: Properties) -> None:
    with pytest.raises(SettingsError, match=r"strongbox.writers.invoices is missing"):
        Decryptor(properties).decrypt(b"", "invoices")
    properties["strongbox.keys.invoices"] = "age:orders-2026"
    properties["strongbox.renamed.source.invoices"] = "invoices"
    with pytest.raises(SettingsError, match=r"strongbox.writers.invoices is missing"):
        Decryptor(properties)
