"""Parses a LUKS2 header without cryptsetup, which would repair a damaged one on reading it. Pure.

Format: "LUKS2 On-Disk Format Specification" 1.1, sections 2 and 3. There are two copies of a binary
header (4096 bytes, big endian), each followed by a JSON area. The second copy starts where the
first ends: at 16 KiB with cryptsetup's defaults, and so on all strongbox volumes.
"""

from __future__ import annotations

import hashlib
import json
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from strongbox.roles.volumes.token import ObservedVolumeKeys, seen

HEADER = 4096
#: The size of one header copy: cryptsetup's default, and all sizes that LUKS2 allows.
AREA = 16384
AREAS = [AREA << doubled for doubled in range(9)]
_MAGIC = (b"LUKS\xba\xbe", b"SKUL\xba\xbe")
# magic, version, hdr_size, seqid, label, csum_alg, salt, uuid, subsystem, hdr_offset, padding, csum
_BINARY = struct.Struct(">6sHQQ48s32s64s40s48sQ184s64s")
_CSUM_AT = _BINARY.size - 64
_UUID1_AT = 168  # in a LUKS1 header, 40 bytes


@dataclass(frozen=True)
class LuksSummary:
    """The UUID, label, keys and damage of a device's LUKS header.

    :param torn: which copy is damaged, ``first`` or ``second``; cryptsetup uses the other.
    :param damaged: why the whole header is unreliable; empty if it is usable.
    """

    uuid: str
    label: str = ""
    keys: ObservedVolumeKeys = field(default_factory=ObservedVolumeKeys)
    torn: str = ""
    damaged: str = ""


def parse_luks_summary(head: bytes) -> LuksSummary:
    """Parse the first bytes of a device on which blkid found LUKS.

    :param head: twice `AREA` bytes, or twice the largest of `AREAS` to try every header size.
    """
    if head[:6] == _MAGIC[0] and head[6:8] == b"\x00\x01":
        return LuksSummary(_decode_c_string(head[_UUID1_AT : _UUID1_AT + 40]))
    sizes = AREAS if len(head) > 2 * AREA else [AREA]
    candidates = (parse_header_copies(head, size) for size in sizes)
    copies = next((copies for copies in candidates if copies.newest_intact_copy), LuksHeader())
    first, second, newest = copies.first, copies.second, copies.newest_intact_copy
    if newest is None:
        return LuksSummary("", damaged="both copies of the LUKS2 header are damaged")
    torn = "" if first and second else "second" if first else "first"
    differ = first and second and first.uuid != second.uuid
    damaged = "the two copies of the LUKS2 header belong to different volumes" if differ else ""
    return LuksSummary(newest.uuid, newest.label, copies.keyslots_and_tokens, torn, damaged)


@dataclass(frozen=True, init=False)
class HeaderCopy:
    """One intact copy of a LUKS2 header.

    It holds its metadata as JSON text, because other programs' tokens may have any structure, and a
    host's reply may not.
    """

    sequence: int
    uuid: str
    label: str
    metadata_json: bytes

    def __init__(
        self,
        sequence: int,
        uuid: str,
        label: str,
        metadata: Mapping[str, Any] | None = None,
        metadata_json: bytes = b"{}",
    ) -> None:
        text = metadata_json if metadata is None else json.dumps(metadata, sort_keys=True).encode()
        vars(self).update(sequence=sequence, uuid=uuid, label=label, metadata_json=text)

    @cached_property
    def metadata(self) -> Mapping[str, Any]:
        """The metadata. If a host has sent it malformed, it is empty, and so matches no pin."""
        try:
            metadata: Mapping[str, Any] = json.loads(self.metadata_json)
            seen(metadata)
            get_mandatory_requirements(metadata)
        except (AttributeError, TypeError, ValueError, OverflowError, RecursionError):
            return {}
        return metadata


@dataclass(frozen=True)
class LuksHeader:
    """Both copies of a device's LUKS2 header, with the host state that is needed to authenticate
    them.

    :param there: whether the device exists.
    :param first: None if that copy is damaged; likewise ``second``.
    :param claimed: the UUIDs in the copies, including damaged ones.
    :param digest: SHA-256 of both copies.
    :param image: SHA-256 of the header as a backup would have it, with its key material.
    :param pins: the trusted header digests stored on the host, by LUKS UUID; see
        `roles.volumes.header_digest_check`.
    :param declared: the lines of the host's list of volumes.
    :param rotation_requests: the host's records of requested key rotations, by file name; see
        `roles.volumes.keys.rotation_requests`.
    :param has_remnants: the device has no signature, but its header area is not all zeros, as after
        ``wipefs``.
    """

    there: bool = False
    first: HeaderCopy | None = None
    second: HeaderCopy | None = None
    claimed: frozenset[str] = frozenset()
    digest: str = ""
    image: str = ""
    signature: str = ""
    holders: tuple[str, ...] = ()
    serial: str = ""
    pins: Mapping[str, str] = field(default_factory=dict)
    declared: tuple[str, ...] = ()
    rotation_requests: Mapping[str, int] = field(default_factory=dict)
    has_remnants: bool = False

    @property
    def newest_intact_copy(self) -> HeaderCopy | None:
        """The intact header copy with the highest sequence number, which cryptsetup uses."""
        whole = [copy for copy in (self.first, self.second) if copy is not None]
        return max(whole, key=lambda copy: copy.sequence, default=None)

    @property
    def is_intact(self) -> bool:
        """Whether both header copies are intact and identical."""
        return self.first is not None and self.first == self.second

    @property
    def repaired_header(self) -> LuksHeader:
        """The header as it will be once cryptsetup has rewritten the damaged copy from the intact
        one.

        Its digest is a placeholder, because the new copy gets a random salt.
        """
        if self.newest_intact_copy is None:
            return self
        claimed = frozenset({self.newest_intact_copy.uuid})
        return replace(
            self,
            first=self.newest_intact_copy,
            second=self.newest_intact_copy,
            claimed=claimed,
            image="repaired",
        )

    @property
    def metadata(self) -> Mapping[str, Any]:
        """The JSON metadata of the newest header copy; empty if both are damaged."""
        return self.newest_intact_copy.metadata if self.newest_intact_copy else {}

    @property
    def keyslots_and_tokens(self) -> ObservedVolumeKeys:
        """The keyslots and tokens in the header, without the state of the key backups."""
        return seen(self.metadata, self.image)

    @property
    def mandatory_requirements(self) -> tuple[str, ...]:
        """The header's mandatory LUKS2 requirements, such as ``online-reencrypt-v2`` during a
        re-encryption.
        """
        return get_mandatory_requirements(self.metadata)


def get_mandatory_requirements(metadata: Mapping[str, Any]) -> tuple[str, ...]:
    return tuple(metadata.get("config", {}).get("requirements", {}).get("mandatory", ()))


def parse_header_copies(head: bytes, size: int = AREA) -> LuksHeader:
    """Return a `LuksHeader` with only its two copies filled in. A damaged copy is None."""
    return LuksHeader(
        first=parse_header_copy(head[:size], 0), second=parse_header_copy(head[size : 2 * size], 1)
    )


def parse_header_copy(area: bytes, number: int) -> HeaderCopy | None:
    """Parse the first (0) or second (1) header copy. Return None if its format or checksum is
    wrong.
    """
    if len(area) < AREA or area[:6] != _MAGIC[number]:
        return None
    values = _BINARY.unpack_from(area)
    _, version, size, sequence, label, algorithm, _, uuid, _, offset, _, digest = values
    if (version, size, offset) != (2, len(area), number * len(area)):
        return None
    blank = area[:_CSUM_AT] + bytes(64) + area[_CSUM_AT + 64 :]
    try:
        expected = hashlib.new(_decode_c_string(algorithm), blank, usedforsecurity=False).digest()
        metadata = _parse_json_strictly(_decode_c_string(area[HEADER:]))
        seen(metadata)
    except (AttributeError, TypeError, ValueError, RecursionError):
        return None
    if digest[: len(expected)] != expected or not isinstance(metadata, dict):
        return None
    return HeaderCopy(sequence, _decode_c_string(uuid), _decode_c_string(label), metadata)


def _parse_json_strictly(text: str) -> Any:
    """Parse JSON, rejecting what cryptsetup would read differently: duplicate keys, and a NUL in a
    string.
    """

    def reject_duplicate_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(dict(pairs)) < len(pairs):
            raise ValueError("a key occurs twice")
        return dict(pairs)

    if "\\u0000" in text.replace("\\\\", ""):
        raise ValueError("a string has a NUL")
    return json.loads(text, object_pairs_hook=reject_duplicate_keys)


def list_header_backup_byte_ranges(metadata: Mapping[str, Any]) -> list[tuple[int, int]]:
    """Return the offset and size of each region that a header backup contains, in order.

    The last region is empty and marks the end. Malformed metadata is treated as having no keyslots.
    """
    try:
        areas = [item["area"] for item in metadata["keyslots"].values()]
        keyslot_areas = [
            (int(area["offset"]), int(area["size"])) for area in areas if area["type"] == "raw"
        ]
        keyslots_size = int(metadata["config"]["keyslots_size"])
    except (AttributeError, KeyError, TypeError, ValueError):
        keyslot_areas, keyslots_size = [], 0
    return [(0, 2 * AREA), *sorted(keyslot_areas), (2 * AREA + keyslots_size, 0)]


def parse_header_backup(image: bytes) -> HeaderCopy | None:
    """Parse a header backup. Return None unless it is intact and has key material for
    each keyslot.
    """
    copies = parse_header_copies(image)
    if not copies.is_intact:
        return None
    for at, size in list_header_backup_byte_ranges(copies.metadata)[1:]:
        # Key material looks random, so many zero bytes mean that it is missing.
        if image[at : at + size].count(0) * 16 > size or len(image) < at + size:
            return None
    return copies.first


def _decode_c_string(raw: bytes) -> str:
    return raw.split(b"\0", 1)[0].decode(errors="replace")
