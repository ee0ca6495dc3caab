"""Tests the result of a call to a host in a shell command, for former readiness checks."""

from __future__ import annotations

import json
import shlex
from typing import Any

from strongbox.compat.retired.inline_calls import inline_call_command
from strongbox.engine.host_calls import HostCall


def inline_test_command(call: HostCall[Any], expected: object) -> str:
    """Return a shell command that succeeds if the call returns *expected*."""
    line = shlex.quote(json.dumps({"answer": expected}))
    return f"{{ {inline_call_command(call)}\n}} 2>/dev/null | grep -qxF {line}"
