"""Tests the result of a call to a host in a shell command, where an exit status is needed."""

from __future__ import annotations

import json
import shlex
from typing import Any

from strongbox.compat.retired.inline_calls import inline_call_command
from strongbox.engine.host_calls import HostCall


def inline_test_command(call: HostCall[Any], expected: object) -> str:
    """Return a shell command that succeeds if the call returns *expected*, and else prints its
    reply as an error.
    """
    line = shlex.quote(json.dumps({"answer": expected}))
    test = f'read -r reply; [ "$reply" = {line} ] || {{ echo "$reply" >&2; false; }}'
    return f"{{ {inline_call_command(call)}\n}} | {{ {test}; }}"
