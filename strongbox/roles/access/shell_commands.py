"""Builds the `kafka-cli` commands that messages suggest for changing ACLs. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from strongbox.protocol.kafka_api import Acl

# The `kafka-cli acls` option for each resource type. Brokers issue no delegation tokens.
_OPTIONS = {"TOPIC": "--topic", "GROUP": "--group", "TRANSACTIONAL_ID": "--transactional-id",
            "CLUSTER": "--cluster"}  # fmt: skip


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
