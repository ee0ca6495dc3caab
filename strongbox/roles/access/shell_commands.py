"""Builds the shell commands that read or change topics, ACLs and quotas. Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from pathlib import Path

from strongbox.engine import bundler
from strongbox.protocol.kafka_api import Acl

_PROGRAM = Path(__file__).parent / "host/reconcile.py"
_LIMIT_S = 3600  # ten thousand ACLs take minutes
# The `kafka-cli acls` option for each resource type. Brokers issue no delegation tokens.
_OPTIONS = {"TOPIC": "--topic", "GROUP": "--group", "TRANSACTIONAL_ID": "--transactional-id",
            "CLUSTER": "--cluster"}  # fmt: skip


def reconcile_command(question: str, step: str, holder: str = "", lasts_s: float = 0) -> str:
    """Return the shell command that runs one step of the reconcile program on a broker, as root.

    Except for ``look``, the command reads the desired state from stdin.

    :param question: how to connect to the brokers, from
        `roles.kafka.shell_commands.build_broker_connection_json`.
    :param holder: from `engine.operations.lock_holder_pid`; ``change`` stops when that process
        ends.
    :param lasts_s: how long Kafka's throttling is expected to take; extends the timeout.
    """
    return bundler.bundled_program_command(
        _PROGRAM, _LIMIT_S + math.ceil(2 * lasts_s), question, step, holder
    )


def build_acl_copy_arguments(acls: Iterable[Acl], principal: str, to: str) -> list[Sequence[str]]:
    """Return `kafka-cli acls` arguments that give *to* the ALLOW ACLs of *principal*, one list per
    call.
    """
    operations: dict[tuple[str, str, str, str], list[str]] = {}
    for acl in acls:
        if acl.allows and acl.principal == f"User:{principal}" and acl.kind in _OPTIONS:
            resource = (acl.kind, acl.name, acl.pattern, acl.host)
            # The tool prints `DESCRIBE_CONFIGS`, but accepts only `DescribeConfigs`.
            operations.setdefault(resource, []).append(acl.operation.title().replace("_", ""))
    return [
        [
            "--add", "--allow-principal", f"User:{to}",
            *(["--allow-host", host] if host != "*" else []),
            *(word for item in sorted(allowed) for word in ("--operation", item)),
            _OPTIONS[kind], *([name] if kind != "CLUSTER" else []),
            *(["--resource-pattern-type", "prefixed"] if pattern == "PREFIXED" else []),
        ]
        for (kind, name, pattern, host), allowed in sorted(operations.items())
    ]  # fmt: skip
