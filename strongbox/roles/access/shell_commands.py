"""Builds the `kafka-cli` commands that messages suggest for changing ACLs. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from strongbox.protocol.kafka_api import Acl

# The `kafka-cli acls` option for each resource type. Brokers issue no delegation tokens.
_OPTIONS = {
    "TOPIC": "--topic",
    "GROUP": "--group",
    "TRANSACTIONAL_ID": "--transactional-id",
    "CLUSTER": "--cluster",
}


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
    calls: list[Sequence[str]] = []
    for (kind, name, pattern, host), allowed in sorted(operations.items()):
        arguments = ["--add", "--allow-principal", f"User:{to}"]
        if host != "*":
            arguments += ["--allow-host", host]
        for operation in sorted(allowed):
            arguments += ["--operation", operation]
        arguments.append(_OPTIONS[kind])
        if kind != "CLUSTER":
            arguments.append(name)
        if pattern == "PREFIXED":
            arguments += ["--resource-pattern-type", "prefixed"]
        calls.append(arguments)
    return calls
