"""A host's record of a request for a new EBS volume: the proof that the volume has held no data.

A new encrypted volume may read as random bytes, so its content cannot show that it is empty, and
anyone who may set tags could claim it. The record is on the host's root disk from before the
request is sent until the volume has been prepared for formatting.
"""

from __future__ import annotations

import datetime
import secrets
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # hosts get this module's imports too
    from strongbox.roles.ebs.aws_resource_types import EbsDisk

#: For this long a repeated request has the same ClientToken, so AWS returns the same volume.
_REPEATED_S = 600
#: How far a volume's creation time may be from its request's: that, and the clocks' difference.
_CREATED_WITHIN_S = _REPEATED_S + 900


@dataclass(frozen=True)
class VolumeRequest:
    """A request for an empty volume.

    :param token: random; the volume is created with it as its ``strongbox:request`` tag.
    :param time: when it was first sent, in seconds since the epoch.
    :param volume: the ID in AWS's response; empty until that is recorded.
    """

    token: str
    time: int
    volume: str = ""

    def has_created(self, disk: EbsDisk) -> bool:
        """Return whether this request created the volume, without any content.

        If a run was killed before it recorded the response, the tag identifies the volume, but only
        together with what no tag can change: it dates from the request, and is not attached.
        """
        if disk.source:
            return False
        if self.volume:
            return disk.id == self.volume
        return (
            disk.request == self.token
            and abs(disk.created - self.time) <= _CREATED_WITHIN_S
            and not disk.attached_to
        )


def repeat_or_begin_request(earlier: VolumeRequest | None) -> VolumeRequest:
    """Return a killed run's request if it is recent, as its volume may not be listed yet, or else a
    new one.
    """
    now = int(datetime.datetime.now(datetime.UTC).timestamp())
    if earlier and 0 <= now - earlier.time < _REPEATED_S:
        return earlier
    return VolumeRequest(secrets.token_hex(16), now)
