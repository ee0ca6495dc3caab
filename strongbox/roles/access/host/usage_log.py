"""Reads the file in which a broker or controller records its clients. Runs on the host.

`UsageTracker.java` writes the file.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote_plus

from strongbox.engine.host.probe_helpers import CallError, read_file_lines

ANONYMOUS = "ANONYMOUS"
UUID_PATTERN = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"
# Default client IDs of common client libraries.
_UNNAMED = re.compile(
    r"|null|producer|consumer|adminclient|rdkafka|sarama|console-.*|.*-python(-.*)?"
)


class UsageRecord(NamedTuple):
    """One operation that a client performed on a resource.

    ``last`` is the time of the latest use, in seconds since 1970. The other fields are as Kafka
    names them.
    """

    last: int
    who: str
    listener: str
    address: str
    client: str
    library: str
    operation: str
    kind: str
    name: str

    @property
    def principal_address_client_id(self) -> tuple[str, str, str]:
        """The principal, address and client ID, which together identify one client."""
        return self.who, self.address, self.client

    @property
    def application_name(self) -> str:
        """The principal, or for an anonymous client a name derived from its client ID or
        address.
        """
        if self.who != ANONYMOUS:
            return self.who
        # Java clients put the group or transactional ID into the client ID that they generate.
        generated = re.fullmatch(r"(?:consumer|producer)-(.+?)-\d+", self.client)
        name = re.sub(
            rf"-{UUID_PATTERN}.*|([-_]\d+)+$", "", generated[1] if generated else self.client
        )
        if _UNNAMED.fullmatch(name):
            name = f"{name or 'client'}-{self.address}"
        return re.sub(r"[^A-Za-z0-9._-]", "-", name).lstrip(".-")[:64]


class UsageLog(NamedTuple):
    """The client operations that one or more servers have recorded.

    :param since: when recording began, in seconds since 1970.
    """

    since: int
    uses: Sequence[UsageRecord]


def parse_usage_log(lines: Sequence[str]) -> UsageLog:
    """Parse the lines of a server's usage file.

    :raises ValueError: if they are malformed.
    """
    since, *rest = lines
    split = (line.split(" ") for line in rest)
    return UsageLog(
        int(since), [UsageRecord(int(at), *map(unquote_plus, more)) for at, *more in split]
    )


def read_usage_log(file: str) -> UsageLog | None:
    """Return a server's recorded usage; None if it has no such file."""
    if not Path(file).exists():
        return None
    try:
        return parse_usage_log(read_file_lines(file))
    except (ValueError, TypeError):
        raise CallError(f"{file} is damaged") from None
