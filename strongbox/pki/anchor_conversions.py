"""Ties a trust anchor that `strongbox ca sign` made from an older CA directory to the hosts.

That command contacts no host, so it cannot tell an older directory from one that somebody has put
back. Only the hosts can: each has a marker file once it has seen a signed directory or an anchor.

So a conversion gets a random ID, in the anchor's ``converted/ca.list``, and deploys add that ID to
the markers. A host that has an anchor's marker without it knows a later state of the directory.
"""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from pathlib import Path

from strongbox.pki import trust_anchor

_LIST = ("converted", "ca")
_ANCHORED = "The CA directory of this cluster has a trust anchor.\n"
_SIGNED, _UNSIGNED = "signed", "unsigned"


@dataclass(frozen=True)
class Conversions:
    """The conversions that an anchor lists: none or one, unless two clones were merged."""

    lines: tuple[str, ...]

    @property
    def markers(self) -> list[str]:
        """The markers of a host that knows this anchor. Deploys write the first."""
        return [f"{_ANCHORED}Conversion: {line}\n" for line in self.lines] or [_ANCHORED]

    def is_older_than(self, marker: str | None) -> bool:
        """Whether a host with this marker has seen a later directory than the converted one."""
        if not self.lines or marker is None or marker in self.markers:
            return False
        was_signed = all(line.startswith(_SIGNED) for line in self.lines)
        return is_marker_of_anchor(marker) or not was_signed


def is_marker_of_anchor(marker: str | None) -> bool:
    return marker is not None and marker.startswith(_ANCHORED)


def read_conversions(anchor: Path) -> Conversions:
    return Conversions(tuple(sorted(trust_anchor.read_list(anchor, *_LIST))))


def record_conversion(anchor: Path, *, was_signed: bool) -> None:
    line = f"{_SIGNED if was_signed else _UNSIGNED} {secrets.token_hex(16)}"
    trust_anchor.write_list(anchor, *_LIST, [line])


def forget_conversions(anchor: Path) -> None:
    """Accept the anchor on every host, whatever its marker."""
    trust_anchor.write_list(anchor, *_LIST, ())
