"""Runs shell commands and untyped programs on a host, and counts changes from their lines.

`engine.host_calls` and `operator_io._change.Change` have replaced this.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any

from paramiko import SSHException
from pyinfra.api.command import StringCommand

from strongbox.engine.host_calls import NoResponseError
from strongbox.engine.operations import count_changes
from strongbox.operator_io._change import DESTRUCTIVE_MARK

# A line with the old or the new value of a topic's, quota's or connector's property.
_PROPERTY = re.compile(r"[-+] (.*?: [^\s=]+)=")


def mark_removals(lines: Iterable[str]) -> list[str]:
    """Return ``+`` and ``-`` lines, of which those that remove more than a property are marked as
    destructive.
    """
    return [
        f"{line}{DESTRUCTIVE_MARK}" if line.startswith("- ") and not _PROPERTY.match(line) else line
        for line in lines
    ]


def count_listed_changes(lines: Sequence[str]) -> None:
    """Count ``+`` and ``-`` lines. The old and the new value of a property are one change."""
    subjects = {found[1] if (found := _PROPERTY.match(line)) else line for line in lines}
    removals = sum(line.endswith(DESTRUCTIVE_MARK) for line in mark_removals(lines))
    count_changes(len(subjects), destructive=removals)


def run_as_root_unlogged(of: Any, command: str, sent: str = "") -> str:
    """Run a command as root on the host *of*, and return its output.

    Neither the output nor the text *sent* to its stdin is shown to the operator.

    :raises NoResponseError: if it fails, or the connection ends.
    """
    try:
        succeeded, output = of.run_shell_command(
            StringCommand(command), print_output=False, print_input=False, _sudo=True,
            _stdin=sent or None,
        )  # fmt: skip
    except (OSError, EOFError, SSHException) as error:
        raise NoResponseError(f"the host is no longer reachable: {error}") from None
    if not succeeded:
        raise NoResponseError(
            output.stderr.strip().rpartition("\n")[2][-300:]
            or "the command failed without an error message"
        )
    return str(output.stdout)


def run_and_parse_json(of: Any, command: str, sent: str = "") -> dict[str, Any]:
    """Run a program on a host like `run_as_root_unlogged`, and return its JSON output.

    :raises NoResponseError: also if the output is empty or has a ``problem``.
    """
    reply = json.loads(run_as_root_unlogged(of, command, sent) or '{"problem": "no answer"}')
    if "problem" in reply:
        raise NoResponseError(reply["problem"])
    return dict(reply)


QUIET = "export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1"


APT = "apt-get -oDPkg::Lock::Timeout=900"


UPDATE = f"{{ {APT} update || {{ sleep 20; {APT} update; }}; }}"
