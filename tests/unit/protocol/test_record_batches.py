"""Record batches that the tests on real brokers do not get: markers, and damaged ones."""

import gzip
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol import decompression
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.record_batches import Batch, decode_batches

RECORD = bytes([14, 0, 0, 2, 1, 2]) + b"x\0"  # offset delta 1, no key, the value x
TRANSACTIONAL, CONTROL = 0x10, 0x20


def batch(first, attributes=0, records=RECORD, count=1, magic=2):
    body = struct.pack(">ibIhiqqqhii", 0, magic, 0, attributes, 3, 0, 0, 0, 0, 0, count) + records
    return struct.pack(">qi", first, len(body)) + body


def test_markers_emptied_batches_and_a_cut_off_batch_have_no_values():
    data = batch(0, TRANSACTIONAL) + batch(4, TRANSACTIONAL | CONTROL) + batch(8, 0, b"", 0)
    assert [*decode_batches(data + batch(12)[:-1])] == [
        Batch(4, [(1, b"x")]), Batch(8, []), Batch(12, []),
    ]  # fmt: skip


@pytest.mark.parametrize("data", [batch(0, magic=1), batch(0, 5), batch(0, 0, RECORD * 2)])
def test_batch_that_cannot_be_read_whole_is_an_error(data):
    with pytest.raises(ProtocolError):
        [*decode_batches(data)]


def test_decompression_is_limited(monkeypatch):
    monkeypatch.setattr(decompression, "MAX_BYTES", 1000)
    assert decompression.decompress(1, gzip.compress(bytes(1000))) == bytes(1000)
    with pytest.raises(ProtocolError):
        decompression.decompress(1, gzip.compress(bytes(1001)))


@given(st.sampled_from([(1, b"\x1f\x8b"), (2, b""), (3, b"\x04\x22\x4d\x18"), (4, b"(\xb5/\xfd")]),
       st.binary())  # fmt: skip
def test_damaged_data_ends_with_a_result_or_a_protocol_error(start, rest):
    try:
        decompression.decompress(start[0], start[1] + rest)
    except ProtocolError as error:
        assert "damaged" in str(error)
