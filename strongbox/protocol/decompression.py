"""Decompresses the records of a Kafka batch. Runs on hosts.

LZ4 and Zstandard use the system's libraries, which systemd and the package managers need too.
"""

from __future__ import annotations

import ctypes
import struct
import zlib
from functools import cache

from strongbox.protocol.codec import ProtocolError

MAX_BYTES = 128 << 20
_CHUNK_BYTES = 1 << 17
_XERIAL_MAGIC, _XERIAL_HEADER_BYTES = b"\x82SNAPPY\0", 16
_LZ4_API_VERSION = 100


def decompress(codec: int, data: bytes) -> bytes:
    """Return the data of a batch, given the codec in its attributes.

    :raises ProtocolError: if the data is damaged, or has more than `MAX_BYTES`.
    :raises OSError: if the host lacks the codec's library.
    """
    decoders = (bytes, _decode_gzip, _decode_snappy, _decode_lz4, _decode_zstd)
    try:
        return decoders[codec](data)
    except (IndexError, struct.error, zlib.error):
        raise _make_error() from None


def _make_error() -> ProtocolError:
    return ProtocolError(f"a batch is damaged, has an unknown codec, or exceeds {MAX_BYTES} bytes")


def _decode_gzip(data: bytes) -> bytes:
    output = bytearray()
    while data:
        stream = zlib.decompressobj(31)
        output += stream.decompress(data, MAX_BYTES + 1 - len(output))
        if not stream.eof or len(output) > MAX_BYTES:
            raise _make_error()
        data = stream.unused_data
    return bytes(output)


def _decode_snappy(data: bytes) -> bytes:
    """Decode librdkafka's single block, or the series of blocks that Java writes."""
    output = bytearray()
    if not data.startswith(_XERIAL_MAGIC):
        _append_snappy_block(output, data)
        return bytes(output)
    at = _XERIAL_HEADER_BYTES
    while at < len(data):
        (size,) = struct.unpack_from(">I", data, at)
        _append_snappy_block(output, data[at + 4 : at + 4 + size])
        at += 4 + size
    return bytes(output)


def _append_snappy_block(output: bytearray, block: bytes) -> None:
    at = 1
    while block[at - 1] & 0x80:  # the decompressed length
        at += 1
    while at < len(block):
        kind, size = block[at] & 3, (block[at] >> 2) + 1
        at += 1
        if kind == 0:  # a literal
            if size > 60:
                width = size - 60
                size = int.from_bytes(block[at : at + width], "little") + 1
                at += width
            output += block[at : at + size]
            at += size
            continue
        width = 1 << (kind - 1)
        distance = int.from_bytes(block[at : at + width], "little")
        at += width
        if kind == 1:
            distance, size = distance | (size - 1) >> 3 << 8, (size - 1 & 7) + 4
        if not 0 < distance <= len(output) <= MAX_BYTES:
            raise _make_error()
        start = len(output) - distance
        output += (output[start : start + size] * (size // distance + 1))[:size]


@cache
def _load_library(name: str, *functions: str) -> ctypes.CDLL:
    """Load a library in which these functions return a size or a pointer."""
    library = ctypes.CDLL(name)
    for function in functions:
        getattr(library, function).restype = ctypes.c_size_t
    return library


def _decode_lz4(data: bytes) -> bytes:
    lz4 = _load_library("liblz4.so.1", "LZ4F_decompress")
    context, output = ctypes.c_void_p(), bytearray()
    lz4.LZ4F_createDecompressionContext(ctypes.byref(context), _LZ4_API_VERSION)
    if not context:
        raise MemoryError
    source, at = ctypes.create_string_buffer(data, len(data)), 0
    chunk = ctypes.create_string_buffer(_CHUNK_BYTES)
    try:
        while True:
            written, read = ctypes.c_size_t(_CHUNK_BYTES), ctypes.c_size_t(len(data) - at)
            buffers = (chunk, ctypes.byref(written), ctypes.byref(source, at), ctypes.byref(read))
            wanted = lz4.LZ4F_decompress(context, *buffers, None)
            is_stuck = not (written.value or read.value)
            if lz4.LZ4F_isError(ctypes.c_size_t(wanted)) or is_stuck or len(output) > MAX_BYTES:
                raise _make_error()
            output += ctypes.string_at(chunk, written.value)
            at += read.value
            if not wanted and at == len(data):
                return bytes(output)
    finally:
        lz4.LZ4F_freeDecompressionContext(context)


def _decode_zstd(data: bytes) -> bytes:
    zstd = _load_library("libzstd.so.1", "ZSTD_createDStream", "ZSTD_decompressStream")
    stream, output = ctypes.c_void_p(zstd.ZSTD_createDStream()), bytearray()
    if not stream:
        raise MemoryError
    source, at = ctypes.create_string_buffer(data, len(data)), 0
    chunk = ctypes.create_string_buffer(_CHUNK_BYTES)
    cursor = ctypes.c_size_t * 3  # as ZSTD_inBuffer and ZSTD_outBuffer: address, size, position
    try:
        while True:
            read = cursor(ctypes.addressof(source), len(data), at)
            written = cursor(ctypes.addressof(chunk), _CHUNK_BYTES, 0)
            wanted = zstd.ZSTD_decompressStream(stream, written, read)
            is_stuck = not written[2] and read[2] == at
            if zstd.ZSTD_isError(ctypes.c_size_t(wanted)) or is_stuck or len(output) > MAX_BYTES:
                raise _make_error()
            output += ctypes.string_at(chunk, written[2])
            at = read[2]
            if not wanted and at == len(data):
                return bytes(output)
    finally:
        zstd.ZSTD_freeDStream(stream)
