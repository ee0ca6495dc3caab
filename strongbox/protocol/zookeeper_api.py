"""Builds a few ZooKeeper requests and parses their responses, as zookeeper.jute defines them. Pure.

Frames here have no length prefix, and each request needs an open session. A parser raises
`FrameError` for any error except that the znode does not exist.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Any

from strongbox.protocol.codec import FrameError, Reader, packed, table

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


def node_acl(path: str) -> bytes:
    """Build a request for a znode's ACL."""
    return _of_node(_GET_ACL, path)


def node_children(path: str) -> bytes:
    return _of_node(_GET_CHILDREN, path) + b"\0"


def node_content(path: str) -> bytes:
    return _of_node(_GET_DATA, path) + b"\0"


def delete_node(path: str) -> bytes:
    """Build a request that deletes a znode, whatever its version."""
    return _of_node(_DELETE_NODE, path) + struct.pack(">i", -1)


def _of_node(kind: int, path: str) -> bytes:
    return struct.pack(">ii", 1, kind) + packed("ustring", path)


@dataclass(frozen=True)
class Grant:
    permissions: int
    scheme: str
    id: str


def grants(answer: bytes) -> list[Grant] | None:
    """Parse a response into the znode's ACL entries; None if the znode does not exist."""
    response = _read(answer, f"acl:[permissions:int32 scheme:ustring id:ustring] {_STAT}")
    if response is None:
        return None
    return [Grant(item["permissions"], item["scheme"], item["id"]) for item in response["acl"]]


def children(answer: bytes) -> list[str]:
    """Parse a response into the names of the znode's children; empty if the znode does
    not exist.
    """
    found = _read(answer, "names:[ustring]")
    return found["names"] if found else []


def content(answer: bytes) -> bytes | None:
    """Parse a response into the znode's data; None if it has none, or does not exist."""
    found = _read(answer, f"data:bytes? {_STAT}")
    return found["data"] if found else None


def deleted(answer: bytes) -> None:
    _read(answer, "")


def _read(answer: bytes, fields: str) -> Any:
    reader = Reader(answer)
    error = reader.value(table("request:int32 transaction:int64 error:int32"))["error"]
    response = None if error else reader.value(table(fields))
    reader.end()
    if error not in (0, _NO_NODE):
        raise FrameError(
            f"ZooKeeper answers with error {error} (a KeeperException code): see the ZooKeeper "
            "server's log"
        )
    return response
