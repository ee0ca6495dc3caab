"""Which keys a topic needs, and the commands."""

from __future__ import annotations

from pathlib import Path

import pytest
from conftest import Properties, Service

from strongbox_messages import Encryptor, __main__
from strongbox_messages.scan import Needed, Records, Scan


def test_scan_counts_records_per_key_without_decrypting(
    service: Service, properties: Properties
) -> None:
    writer, scan = Encryptor(properties), Scan()
    value = writer.encrypt(b"hello", "orders")
    for timestamp, partition in ((20, 0), (10, 2), (30, 0)):
        scan.add(value, timestamp, partition)
    scan.add(None, 40, 1)
    scan.add(b"{}", 50, 1)
    scan.add(b"\xf8SB\x01", 60, 1)
    service.version = "2"
    other = Encryptor(properties).encrypt(b"", "orders")
    assert value and other
    scan.add(b"\0\xf8SB\x01" + value + other + value, 70, 3)  # after other bytes
    assert scan.needed == {
        Needed("age", "orders-2026", "1"): Records(4, 10, 70, {0, 2, 3}),
        Needed("age", "orders-2026", "2"): Records(1, 70, 70, {3}),
        Needed("", "null", ""): Records(1, 40, 40, {1}),
        Needed("", "clear", ""): Records(2, 50, 70, {1, 3}),
        Needed("", "malformed", ""): Records(1, 60, 60, {1}),
    }


def test_wrapped_value_is_plaintext_only_if_one_of_its_messages_is(writer: Encryptor) -> None:
    value = writer.encrypt(b"hello", "orders")

    def kinds(*messages: bytes) -> set[str]:
        scan = Scan(lambda _: messages)
        scan.add(b"\0" + b"".join(messages), 0, 0)
        return {key.key_id for key in scan.needed}

    assert kinds(value, value) == {"orders-2026"}
    assert kinds(value, b"hello") == {"orders-2026", "clear"}
    assert kinds() == {"null"}


def test_reader_and_writer_commands_generate_working_keys(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert __main__.main(["reader", str(tmp_path / "a.age")]) == 0
    assert __main__.main(["writer", "payments", str(tmp_path / "p.pem")]) == 0
    recipient, public = capsys.readouterr().out.split()
    assert recipient.startswith("age1") and public.startswith("payments:MFkw")
    assert {(tmp_path / name).stat().st_mode & 0o777 for name in ("a.age", "p.pem")} == {0o600}
    before = (tmp_path / "p.pem").read_text()
    assert __main__.main(["writer", "payments", str(tmp_path / "p.pem")]) == 1
    assert "File exists" in capsys.readouterr().err
    assert (tmp_path / "p.pem").read_text() == before
    assert __main__.main(["writer", "a b", str(tmp_path / "q.pem")]) == 1
