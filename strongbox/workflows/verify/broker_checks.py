"""Checks of a running broker's or controller's loggers and dynamic settings, and of ACLs. Pure."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence

from strongbox.compliance.check_types import (
    CheckResult,
    InspectionError,
    PassEvidence,
    define_check,
)
from strongbox.operator_io.text import count_with_noun
from strongbox.protocol import kafka_api
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.zookeeper_api import READ
from strongbox.services import record_size_limit
from strongbox.services.dynamic_settings import (
    describe_controller_setting,
    describe_override,
    describe_undeclared,
)
from strongbox.workflows.verify.check_definition import require_readable
from strongbox.workflows.verify.host.host_state import (
    BrokerQuery,
    HostState,
    Unreadable,
    ZnodeQuery,
)
from strongbox.workflows.verify.model import ExpectedBroker, ExpectedHost

# The znodes that Kafka creates and protects. Left out are /consumers, which Kafka leaves open for
# old clients, and ephemeral znodes.
_NODES = ("", "/admin", "/brokers", "/brokers/ids", "/brokers/topics", "/cluster", "/config",
          "/controller_epoch", "/kafka-acl-changes")  # fmt: skip
# Read recursively, up to `_MAX_ZNODES` znodes. The trees that control access come first.
_TREES = ("/kafka-acl", "/kafka-acl-extended", "/config/users", "/config/brokers", "/config/topics")
_MAX_ZNODES = 1000
_AUTHORIZER_LOGGER = "kafka.authorizer.logger"  # logs denied requests at INFO
_LEVELS = ("OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE", "ALL")


def _find_kafka_node(declared: ExpectedHost) -> ExpectedBroker | None:
    return declared.broker or declared.controller


def _name_kafka_node(declared: ExpectedHost) -> str:
    return "broker" if declared.broker else "controller"


def make_broker_query(declared: ExpectedHost) -> BrokerQuery | None:
    """Return the requests that `host/collect_state.py` sends to a broker or controller; None for
    another service.
    """
    broker = _find_kafka_node(declared)
    if broker is None:
        return None
    requests = (
        kafka_api.describe_configs_request(kafka_api.BROKER, str(broker.id)),
        kafka_api.describe_configs_request(kafka_api.BROKER_LOGGER, str(broker.id)),
        kafka_api.describe_acls_request(),
    )
    is_kafka_3 = any(item.startswith(record_size_limit.KAFKA_3_OPTION) for item in declared.command)
    store = declared.identities["cluster"]
    if not declared.broker:  # the brokers report the ACLs and the topics
        return BrokerQuery(
            broker.hostname, broker.port, store.keystore, store.password, [*requests[:2]]
        )
    return BrokerQuery(
        broker.hostname,
        broker.port,
        store.keystore,
        store.password,
        frames=[*requests],
        topic_property="" if is_kafka_3 else record_size_limit.PROPERTY,
    )


def make_znode_query(declared: ExpectedHost) -> ZnodeQuery | None:
    """Return the query with which `host/collect_state.py` reads znode ACLs; None on all but one
    broker.
    """
    broker = declared.broker
    if broker is None or broker.zookeeper is None:
        return None
    store = declared.identities["zookeeper"]
    nodes, trees = ([f"{broker.chroot}{node}" for node in it] for it in (_NODES, _TREES))
    return ZnodeQuery(*broker.zookeeper, store.keystore, store.password, nodes, trees, _MAX_ZNODES)


def _get_service_response_or_raise[T](
    reply: T | Unreadable | None, service: str, server: tuple[str, int]
) -> T:
    """Return the response that Kafka or ZooKeeper (*service*) gave to the host's probe; raise
    `InspectionError` if there was none.
    """
    if isinstance(reply, Unreadable):
        raise InspectionError(
            f"{service} at {server[0]}:{server[1]} did not answer: {reply.error}; check that it is "
            "running and reachable from the broker's host"
        )
    return require_readable(reply)


def _parse_broker_response[T](
    declared: ExpectedHost, state: HostState, index: int, read: Callable[[bytes], T]
) -> T:
    """Decode one of the broker's responses to the verification's config and ACL requests.

    :param index: the request's index in `make_broker_query`.
    :param read: parses the response's bytes.
    """
    broker = _get_expected_broker(declared)
    answers = _get_service_response_or_raise(state.kafka, "kafka", (broker.hostname, broker.port))
    try:
        return read(answers[index])
    except ProtocolError as error:
        raise InspectionError(str(error)) from None


def parse_live_broker_config(declared: ExpectedHost, seen: HostState) -> dict[str, str]:
    """Return the running broker's properties, without those whose value it withholds."""
    entries = _parse_broker_response(declared, seen, 0, kafka_api.parse_config_entries)
    return {item.name: item.value for item in entries if item.value is not None}


def _get_expected_broker(declared: ExpectedHost) -> ExpectedBroker:
    node = _find_kafka_node(declared)
    assert node is not None
    return node


def _format_logger_command(declared: ExpectedHost, logger: str, level: str) -> str:
    """Return the instruction that sets the level of a controller's logger."""
    node = _get_expected_broker(declared)
    return (
        "on a broker, run sudo kafka-cli configs --alter --entity-type broker-loggers "
        f"--entity-name {node.id} --bootstrap-controller {node.hostname}:{node.port} "
        f"--add-config {shlex.quote(f'{logger}={level}')}"
    )


def effective_log_level(logger: str, levels: Mapping[str, str]) -> str:
    """Return a logger's own level, or else that of its nearest configured ancestor."""
    name = logger
    while name and name not in levels:
        name = name.rpartition(".")[0]
    return levels.get(name, levels.get("root", "INFO"))


@define_check(
    "kafka.loggers", "No logger of a running broker or controller is more verbose than declared",
    "PCI 8.3.2", "SI-11", where=_find_kafka_node,
)  # fmt: skip
def check_logger_levels(declared: ExpectedHost, seen: HostState) -> CheckResult:
    levels = _get_expected_broker(declared).levels
    findings, broker_loggers = (
        [],
        _parse_broker_response(declared, seen, 1, kafka_api.parse_config_entries),
    )
    for item in broker_loggers:
        limit = effective_log_level(item.name, levels)
        if _LEVELS.index(item.value or "OFF") > _LEVELS.index(limit):
            fix = "reset it with kafka-configs --entity-type broker-loggers"
            if not declared.broker:
                fix = _format_logger_command(declared, item.name, limit)
            findings.append(
                f"logger {item.name} is at level {item.value}, more verbose than {limit}: {fix}"
            )
    evidence = f"{len(broker_loggers)} loggers of the {_name_kafka_node(declared)}"
    return CheckResult(sorted(findings), PassEvidence(len(broker_loggers), evidence))


@define_check(
    "kafka.audit", "The authorizer's logger is at a level that includes denied requests",
    "PCI 10.2.1.4", "164.312(b)", "AU-12", where=_find_kafka_node,
)  # fmt: skip
def check_authorizer_logging(declared: ExpectedHost, seen: HostState) -> CheckResult:
    levels = {
        item.name: item.value
        for item in _parse_broker_response(declared, seen, 1, kafka_api.parse_config_entries)
    }
    audit_level = levels.get(_AUTHORIZER_LOGGER)
    if audit_level is None:
        raise InspectionError(
            f"the {_name_kafka_node(declared)} reports no level for {_AUTHORIZER_LOGGER}: check "
            "that its authorizer is enabled and its logging configuration is as declared "
            "(`strongbox run site` restores both)"
        )
    omits_denials = _LEVELS.index(audit_level) < _LEVELS.index("INFO")
    fix = "set it to INFO with kafka-configs --entity-type broker-loggers"
    if not declared.broker:
        fix = _format_logger_command(declared, _AUTHORIZER_LOGGER, "INFO")
    state = f"{_AUTHORIZER_LOGGER} is at level {audit_level}"
    findings = [f"{state}, which omits denied requests: {fix}"] if omits_denials else []
    return CheckResult(findings, state)


@define_check(
    "kafka.settings",
    "No declared, TLS, SASL, listener or authorizer setting of a broker or controller was changed "
    "at run time",
    "PCI 2.2.6", "CM-6", where=_find_kafka_node,
)  # fmt: skip
def check_no_security_overrides(declared: ExpectedHost, seen: HostState) -> CheckResult:
    broker = _get_expected_broker(declared)
    configs = _parse_broker_response(declared, seen, 0, kafka_api.parse_config_entries)
    if not declared.broker:
        return _check_controller_settings(broker, configs)
    dynamic = [
        (it.name, it.value, broker.id if it.source == kafka_api.OF_BROKER else None)
        for it in configs
        if it.source in kafka_api.DYNAMIC
    ]
    defaults = {name: value for name, value, owner in dynamic if owner is None}
    lines = [describe_override(*it, broker.properties, defaults) for it in dynamic]
    lines += [describe_undeclared(*it, broker.properties, defaults) for it in dynamic]
    findings = [*filter(None, lines)]
    return CheckResult(
        sorted(findings), PassEvidence(len(configs), f"{len(configs)} settings of the broker")
    )


def _check_controller_settings(
    node: ExpectedBroker, configs: Sequence[kafka_api.ConfigEntry]
) -> CheckResult:
    """Check the properties that were set for a controller's ID. The brokers report the defaults."""
    server, findings = f"{node.hostname}:{node.port}", []
    for item in configs:
        if item.source != kafka_api.OF_BROKER:
            continue
        setting = (item.name, item.value, node.id)
        findings.append(describe_controller_setting(*setting, server, node.properties))
    evidence = PassEvidence(len(configs), f"{len(configs)} settings of the controller")
    return CheckResult(sorted(filter(None, findings)), evidence)


@define_check(
    "kafka.acls", "No ACL allows access to all principals (User:*)",
    "PCI 7.3.3", "164.312(a)(1)", "AC-3", "AC-6", where=lambda declared: declared.broker,
)  # fmt: skip
def check_wildcard_acls(declared: ExpectedHost, seen: HostState) -> CheckResult:
    broker_acls = _parse_broker_response(declared, seen, 2, kafka_api.parse_acls_response)
    findings = {
        f"an ACL on {acl.name} allows all principals (User:*)"
        for acl in broker_acls
        if acl.principal == "User:*" and acl.allows
    }
    # The broker's list is the observation, even when it is empty.
    return CheckResult(
        sorted(findings),
        PassEvidence(1, f"the broker lists {count_with_noun(len(broker_acls), 'ACL')}"),
    )


@define_check(
    "zookeeper.acls",
    "Only brokers can modify Kafka's main, ACL and configuration znodes, of which 1,000 are read "
    "at most",
    "PCI 7.3.3", "164.312(a)(1)", "AC-3",
    where=lambda declared: declared.broker and declared.broker.zookeeper,
)  # fmt: skip
def check_znode_acls(declared: ExpectedHost, seen: HostState) -> CheckResult:
    broker = _get_expected_broker(declared)
    assert broker.zookeeper is not None
    response = _get_service_response_or_raise(seen.zookeeper, "zookeeper", broker.zookeeper)
    if not response.acls:
        raise InspectionError(
            f"ZooKeeper has no Kafka znodes under {broker.chroot}: check the chroot in the "
            "broker's zookeeper.connect, and that a broker has started"
        )
    findings = []
    for path, granted in response.acls.items():
        for permissions, scheme, identity in granted:
            is_read = (scheme, identity, permissions) == ("world", "anyone", READ)
            if not is_read and (scheme, identity) != ("x509", broker.owner):
                findings.append(f"{path} can be changed by {scheme}:{identity}")
    count = f"{len(response.acls)} znodes owned by {broker.owner}"
    return CheckResult(findings, f"{count}{'; more were not checked' if response.more else ''}")
