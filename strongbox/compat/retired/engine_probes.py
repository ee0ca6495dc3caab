"""The released builder of the command that runs probes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from strongbox.engine.host_calls import CallCommand, HostCall


def build_probe_command(asked: Sequence[HostCall[Any]]) -> CallCommand:
    return CallCommand(*asked)
