"""Builds a few ZooKeeper requests and parses their responses, as zookeeper.jute defines them. Pure.

Frames here have no length prefix, and each request needs an open session. A parser raises
`ProtocolError` for any error except that the znode does not exist.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Any

from strongbox.protocol.codec import ProtocolError, ResponseReader, encode_value, parse_schema

# the request that opens a session
ZOOKEEPER_SESSION = struct.pack(">iqiqi16sB", 0, 0, 10_000, 0, 16, b"", 0)
END_OF_SESSION = struct.pack(">ii", 0, -11)
READ = 1  # a permission bit
_DELETE_NODE, _GET_DATA, _GET_ACL, _GET_CHILDREN, _NO_NODE = 2, 4, 6, 8, -101
_STAT = (
    "created:int64 modified:int64 created_ms:int64 modified_ms:int64 version:int32 "
    "children_version:int32 acl_version:int32 owner:int64 size:int32 children:int32 "
    "children_modified:int64"
)


def znode_acl_request(path: str) -> bytes:
    """Build a request for a znode's ACL."""
    return _encode_znode_request(_GET_ACL, path)


def znode_children_request(path: str) -> bytes:
    return _encode_znode_request(_GET_CHILDREN, path) + b"\0"


def znode_data_request(path: str) -> bytes:
    return _encode_znode_request(_GET_DATA, path) + b"\0"


def znode_delete_request(path: str) -> bytes:
    """Build a request that deletes a znode, whatever its version."""
    return _encode_znode_request(_DELETE_NODE, path) + struct.pack(">i", -1)


def _encode_znode_request(kind: int, path: str) -> bytes:
    return struct.pack(">ii", 1, kind) + encode_value("ustring", path)


@dataclass(frozen=True)
class ZnodeAclEntry:
    permissions: int
    scheme: str
    id: str


def parse_znode_acl(answer: bytes) -> list[ZnodeAclEntry] | None:
    """Parse a response into the znode's ACL entries; None if the znode does not exist."""
    response = _parse_znode_response(
        answer, f"acl:[permissions:int32 scheme:ustring id:ustring] {_STAT}"
    )
    if response is None:
        return None
    return [
        ZnodeAclEntry(item["permissions"], item["scheme"], item["id"]) for item in response["acl"]
    ]


def parse_znode_children(answer: bytes) -> list[str]:
    """Parse a response into the names of the znode's children; empty if the znode does
    not exist.
    """
    found = _parse_znode_response(answer, "names:[ustring]")
    return found["names"] if found else []


def parse_znode_data(answer: bytes) -> bytes | None:
    """Parse a response into the znode's data; None if it has none, or does not exist."""
    found = _parse_znode_response(answer, f"data:bytes? {_STAT}")
    return found["data"] if found else None


def check_znode_deleted(answer: bytes) -> None:
    _parse_znode_response(answer, "")


def _parse_znode_response(answer: bytes, fields: str) -> Any:
    reader = ResponseReader(answer)
    error = reader.read_value(parse_schema("request:int32 transaction:int64 error:int32"))["error"]
    response = None if error else reader.read_value(parse_schema(fields))
    reader.expect_end()
    if error not in (0, _NO_NODE):
        raise ProtocolError(
            f"ZooKeeper answers with error {error} (a KeeperException code): see the ZooKeeper "
            "server's log"
        )
    return response
