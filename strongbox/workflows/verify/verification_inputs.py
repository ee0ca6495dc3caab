"""Builds a verification's input from the declared cluster: the expected state of each host."""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from cryptography import x509
from pyinfra import inventory
from pyinfra.api.exceptions import OperationError

from strongbox.compliance.check_types import Check, CheckResult, bind_checks, define_check
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.engine.run_options import get_run_options, is_on_command_line
from strongbox.engine.tls_port_spec import Listener
from strongbox.inventory.cluster import Cluster, DeclaredHost
from strongbox.pki import certificate_profiles, cluster_cas, external_ca
from strongbox.pki.cluster_cas import CaError
from strongbox.pki.keystores import encode_pem_certificates
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.kafka.facts import make_join_date_probe
from strongbox.roles.kafka.layout import CHROOT
from strongbox.roles.kafka.operations import (
    KAFKA,
    Brokers,
    require_safe_to_stop,
)
from strongbox.roles.kafka.restart_safety import NO_REDUNDANCY
from strongbox.roles.kafka.shell_commands import make_in_sync_call
from strongbox.roles.messages.evidence import topics_allowing_plaintext
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.tls.keystore_planning import jitter_renew_fraction
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.volumes import scripts
from strongbox.services.role import ServiceHostRole
from strongbox.wiring.host_context import HostContext, get_host_context
from strongbox.workflows.readiness.known_gaps import find_risks
from strongbox.workflows.verify import canary_crash_proof, checks_lost_to_weak_settings, evaluate
from strongbox.workflows.verify.canary_crash_proof import CrashTestBroker
from strongbox.workflows.verify.library_scan import LibraryScanner
from strongbox.workflows.verify.model import (
    ExpectedBroker,
    ExpectedHost,
    KeyStore,
    parse_setting_name,
)
from strongbox.workflows.verify.role_assets import list_role_assets
from strongbox.workflows.verify.role_checks import ROLE_CHECKS, list_role_checks
from strongbox.workflows.verify.weaker_settings import add_effect_of_racks, find_weaker_settings

_UNIT_PATH = re.compile(r"/etc/systemd/system/([^/]+\.(?:service|socket|timer))")


def list_all_checks() -> list[Check]:
    """Return every check that a verification or crash test can run, sorted by ID."""
    role_checks = (item.check for item in (*ROLE_CHECKS, check_accepted_risks))
    checks = (*evaluate.ALL, *role_checks, *canary_crash_proof.CHECKS)
    return sorted(checks, key=lambda check: check.id)


def build_expected_hosts(
    cluster: Cluster, uninspected: Collection[str] = (), origin: Collection[str] | None = None
) -> dict[str, ExpectedHost]:
    """Return each host's expected state by inventory name, omitting controllers that wait for a
    migration to KRaft.

    :param uninspected: hosts that are down or left out.
    :param origin: see `find_risks`.
    :raises SettingsError: if an archive or its digest cannot be found.
    :raises OperationError: if ``audit_reset`` cannot be carried out.
    """
    issuers = _load_ca_certificates(cluster.any_host)
    idle = {name for name in cluster.nodes if get_host_context(cluster, name).is_idle}
    if problem := _find_audit_reset_problem(cluster, {*uninspected, *idle}):
        raise OperationError(f"{problem}. Nothing was reset or verified")
    inspected = [
        candidate
        for candidate in (*cluster.brokers, *cluster.nodes)
        if candidate not in {*uninspected, *idle}
    ]
    for name in cluster.nodes:
        get_host_context(cluster, name).lists_cluster_assets = name in inspected[:1]
    command = cluster.any_host.evidence.scanner
    scanner = LibraryScanner(command) if command else None
    risks = find_risks(cluster, origin)
    return {
        name: replace(_build_expected_host(cluster, node, issuers), scanner=scanner, risks=risks)
        for name, node in cluster.nodes.items()
        if name not in idle
    }


def _find_audit_reset_problem(cluster: Cluster, uninspected: Collection[str]) -> str:
    """Return why the requested reset of audit checkpoints is refused; empty if it is not."""
    settings = [node.audit for node in cluster.nodes.values()]
    given = {"audit_reset" for role_settings in settings if role_settings.reset}
    given |= {
        "audit_reset_reason" for role_settings in settings if role_settings.reset_reason.strip()
    }
    if not given:
        return ""
    if stored := [setting for setting in given if not is_on_command_line(setting)]:
        return (
            f"{min(stored)} would apply to every verification: remove it from the inventory and "
            "group_data, and give it on the command line of `strongbox run verify`"
        )
    if len(given) == 1:
        return "a reset needs hosts and a reason: give --audit-reset HOST --audit-reset-reason TEXT"
    for name in settings[0].reset:
        if name not in cluster.nodes:
            return f"audit_reset: there is no host {name!r}: choose from {', '.join(cluster.nodes)}"
        if name in uninspected or not is_host_in_limit(name):
            return (
                f"audit_reset: {name} is down, locked, idle or left out: reset it in a run that "
                "can read its audit log"
            )
    return "audit_reset has no dry run: leave out --dry" if get_run_options().dry else ""


def crash_test_problems(cluster: Cluster) -> list[str]:
    """Return the reasons why brokers must not be crashed in this run, one line each."""
    problems = []
    settings = [node.evidence for node in cluster.nodes.values()]
    if not all(item.allow_crashes for item in settings):
        problems.append(
            "crash tests are not allowed on this cluster: in a lab or in staging, never in "
            "production, set evidence_allow_crashes = True for all hosts"
        )
    if {item.prove for item in settings} != {cluster.name}:
        problems.append(
            f"crashing the brokers of {cluster.name} was not confirmed: run strongbox prove -i "
            f"INVENTORY --confirm {cluster.name}"
        )
    return problems


def build_crash_test_brokers(cluster: Cluster) -> dict[str, CrashTestBroker]:
    """Return each broker's health check and readiness command for
    `workflows.verify.canary_crash_proof`, by name.
    """
    brokers = get_host_context(cluster, next(iter(cluster.brokers))).brokers
    forbidden = crash_test_problems(cluster)
    return {
        name: CrashTestBroker(
            gate=partial(require_safe_to_stop, name, brokers),
            ready=make_in_sync_call(node),
            timeout_s=node.settings.start_timeout_s,
            forbidden=forbidden,
            leads=partial(_is_controller_broker, name, brokers),
        )
        for name, node in brokers.items()
    }


def _is_controller_broker(name: str, brokers: Brokers) -> bool:
    return KAFKA.leader(brokers) == name


def _load_ca_certificates(node: DeclaredHost) -> dict[str, Sequence[x509.Certificate]]:
    """Return each CA's trusted certificates; empty if unreadable, which their checks then
    report.
    """
    now = datetime.datetime.now(datetime.UTC)
    try:
        cas = cluster_cas.load_cluster_cas(node.tls.ca_dir, node.common.cluster)
    except CaError:
        return {}
    return {str(name): cas.trusted_certificates(name, now) for name in cas.generations}


def _build_expected_host(
    cluster: Cluster, node: DeclaredHost, issuers: dict[str, Sequence[x509.Certificate]]
) -> ExpectedHost:
    context = get_host_context(cluster, node.name)
    services = context.active_services
    weaker_lines = [
        *(str(add_effect_of_racks(setting, cluster)) for setting in find_weaker_settings(node)),
        *dict.fromkeys(
            line for service in services for line in _describe_takeover_risks(node.name, service)
        ),
    ]
    weaker_lines += [
        f"messages_topics: {topic}: clear_until = {day!r}: readers accept unencrypted records"
        for topic, day in topics_allowing_plaintext(node.messages).items()
    ]
    if node.kafka and len(cluster.brokers) == node.kafka.default_replication_factor == 1:
        weaker_lines.append(f"kafka_default_replication_factor = 1: {NO_REDUNDANCY}")
    metrics = context.get_role(MetricsHostRole).host
    accepted = {name: item.model_dump() for name, item in node.evidence.accepted.items()}
    by_unit = {
        service.node.unit: replace(_build_expected_service(service), accepted=accepted)
        for service in services
    }
    main = by_unit.pop(node.unit)
    return replace(
        main,
        other_services=[*by_unit.values()],
        other_units=_list_other_units(main, [service.node.unit for service in context.services]),
        is_only_host=len(cluster.nodes) == 1,
        issuers=issuers,
        renew_fraction=jitter_renew_fraction(node.tls.renew_fraction, node.common.hostname),
        # SSH, and the DHCP and DHCPv6 clients.
        ports=frozenset(
            {
                "tcp/22",
                "udp/68",
                "udp/546",
                *node.evidence.open_ports,
                *(f"tcp/{port}" for port in _takeover_plaintext_ports(context).values()),
            }
        ),
        role_checks=[
            *list_role_checks(context),
            *bind_checks([check_accepted_risks], (node, weaker_lines)),
        ],
        metrics=metrics.textfile_directory if metrics else "",
        weaker=weaker_lines,
        frameworks=node.evidence.requirements,
        signing=cluster.any_host.evidence.signing,
        installed=context.software_folders,
        switched_off=_find_switched_off_checks(cluster, node, context),
        external_roots=_load_external_root_cas(cluster, node),
        company_roots=_load_company_roots(cluster, node),
        short_of=_find_compliance_shortfalls(node),
        assets=lambda: list_role_assets(context),
        cryptoperiods=context.cryptoperiods,
        ebs_only_volumes=[
            item.ebs_volume for item in node.volumes.layout.values() if item.encryption == "ebs"
        ],
        is_root_on_encrypted_ebs=partial(_is_root_on_encrypted_ebs, cluster, node),
    )


def _list_other_units(main: ExpectedHost, services: Collection[str]) -> dict[str, str]:
    """Return the path of each unit that strongbox writes beside those of the *services*, by name.

    A template is represented by the instances that other units start, or else by an arbitrary one.
    """
    files = {
        match[1]: item
        for item in main.managed
        if isinstance(item, ManagedFile) and (match := _UNIT_PATH.fullmatch(item.path))
    }
    texts = "\n".join(item.content.decode() for item in files.values())
    wanted_units = " ".join(re.findall(r"^Wants=(.*)", texts, re.MULTILINE)).split()
    units: dict[str, str] = {}
    for name, item in files.items():
        prefix, is_template, suffix = name.partition("@")
        if is_template:
            instances = [
                unit for unit in wanted_units if unit.startswith(f"{prefix}@") and "%" not in unit
            ]
            units |= dict.fromkeys(instances or [f"{prefix}@any{suffix}"], item.path)
        elif name.removesuffix(".service") not in services:
            units[name] = item.path
    return units


def _is_root_on_encrypted_ebs(cluster: Cluster, node: DeclaredHost) -> bool | None:
    """Return what AWS reports of a host's root volume; None if it cannot say, False outside AWS."""
    if not node.ebs.instance:
        layout = node.volumes.layout.values()
        is_on_aws = any(
            volume.ebs_volume or "Elastic_Block_Store" in volume.device for volume in layout
        )
        return None if is_on_aws else False
    from strongbox.roles.ebs.evidence import is_root_volume_encrypted  # boto3 is slow to import

    in_region = [
        other.ebs for other in cluster.nodes.values() if other.ebs.region == node.ebs.region
    ]
    return is_root_volume_encrypted(node.ebs, [ebs.instance for ebs in in_region if ebs.instance])


def _build_expected_service(context: HostContext) -> ExpectedHost:
    """Return the expected state of one service, with the files and ports of its whole host."""
    host, node = context.whole_host, context.node
    lifecycle, role_input = context.service.lifecycle, context.service_role_input
    root, certificates = role_input.layout.root, host.certificates
    unit_file = _render_unit_file(context)
    other_roots = [path for path in role_input.writable_folders if not path.startswith(f"{root}/")]
    guard = role_input.guard
    return ExpectedHost(
        name=node.name,
        hostname=node.common.hostname,
        unit=node.unit,
        user=node.unit,
        java=node.common.java,
        software=role_input.software,
        managed=_list_written_files(host),
        roots=[root, *other_roots],
        # The guard's command is the program followed by the folders.
        folders=guard.command.split()[1:] if guard else [root],
        guard=scripts.read_start_guard_script().decode() if guard else "",
        command=parse_unit_java_command(unit_file, node.common.java),
        started_with=lifecycle.expected_start_digests(role_input),
        listeners=_list_open_listeners(host),
        identities=_list_client_keystores(context, certificates),
        stores=role_input.keystore_and_truststore_files if lifecycle.reloads_keystores else (),
        broker=_build_expected_broker(context),
        controller=_build_expected_controller(context),
    )


def _render_unit_file(context: HostContext) -> str:
    ending = f"/{context.node.unit}.service"
    (unit,) = (file for file in context.service_role.files if file.path.endswith(ending))
    assert isinstance(unit, ManagedFile)
    return unit.content.decode()


def _list_idle_roles(context: HostContext) -> list[ServiceHostRole]:
    """An idle controller has its folders and keystores, but no configuration, unit or open port."""
    return [service.service_role for service in context.other_services if service.is_idle]


def _list_written_files(context: HostContext) -> list[ManagedDirectory | ManagedFile]:
    idle_files = (file for role in _list_idle_roles(context) for file in role.files)
    unwritten = {file.path for file in idle_files if isinstance(file, ManagedFile)}
    return [item for item in context.managed_files_and_dirs if item.path not in unwritten]


def _list_open_listeners(context: HostContext) -> list[Listener]:
    idle_stores = (store for role in _list_idle_roles(context) for store in role.stores.values())
    closed = [listener for store in idle_stores for listener in store.listeners]
    return [listener for listener in context.listeners if listener not in closed]


def _list_client_keystores(
    context: HostContext, certificates: HostCertificates
) -> dict[str, KeyStore]:
    """Return the keystores that a verification presents to the ports, by the name of their CA."""
    keystores = {}
    for base, store in context.service_role.stores.items():
        if store.shown_as:
            paths = certificates.get_store_paths(base)
            keystores[store.shown_as] = KeyStore(paths.keystore, paths.password)
    return keystores


def _find_compliance_shortfalls(node: DeclaredHost) -> dict[str, list[str]]:
    """Return the log retention and patch deadline settings that violate PCI DSS, by requirement,
    such as ``PCI 10.5.1``.

    The checks compare hosts only with the declared periods, so they would not notice.
    """
    retention_days = {
        "audit_keep_days": node.audit.keep_days,
        "redaction_log_days": node.redaction.log_days,
    }
    patch_days = node.patch.within_days
    return {
        "PCI 10.5.1": [
            f"{name} = {days} (less than a year)"
            for name, days in retention_days.items()
            if 0 < days < 365
        ],
        "PCI 6.3.3": [f"patch_within_days = {patch_days} (more than a month)"]
        if patch_days > 31
        else [],
    }


def _load_external_root_cas(cluster: Cluster, node: DeclaredHost) -> dict[str, str]:
    """Return the external root certificates in PEM, keyed by the name of each cluster CA for which
    an external CA is used.
    """
    signed = [str(name) for name in certificate_profiles.CaName if node.tls.uses_external_ca(name)]
    roots: external_ca.Chain = ()
    if signed:
        with suppress(external_ca.ExternalCaError):  # `wire.issuer` is then unknown
            roots = external_ca.read_external_roots(
                cluster.ca_folder, datetime.datetime.now(datetime.UTC)
            )
    return dict.fromkeys(signed, encode_pem_certificates(roots).decode())


def _load_company_roots(cluster: Cluster, node: DeclaredHost) -> dict[str, str]:
    """Return the root in PEM of each CA whose servers present a chain to one."""
    try:
        cas = cluster_cas.load_cluster_cas(node.tls.ca_dir, cluster.name)
    except CaError:  # `wire.issuer` is then unknown
        return {}
    stage = cluster_cas.RotationStage.ISSUING
    return {
        str(name): encode_pem_certificates(chain[-1:]).decode()
        for name in filter(node.tls.uses_ca_chain, cas.generations)
        if (chain := cas.get_newest_at_rotation_stage(name, stage).chain)
    }


def _find_switched_off_checks(
    cluster: Cluster, node: DeclaredHost, context: HostContext
) -> dict[Check, list[str]]:
    """Return the checks that are switched off on a host by settings that give up a protection, with
    those settings.
    """
    switched_off = checks_lost_to_weak_settings.SWITCHED_OFF
    ids = {
        choice.partition(": ")[0]: switched_off.get(parse_setting_name(choice), ())
        for choice in list_weaker_settings(node)
    }
    if _takeover_plaintext_ports(context):
        ids["kafka_joins (a port without TLS)"] = checks_lost_to_weak_settings.BY_PLAINTEXT_PORT
    if _has_plaintext_zookeeper(context):
        ids["kafka_joins (ZooKeeper without TLS)"] = (
            checks_lost_to_weak_settings.BY_PLAINTEXT_ZOOKEEPER
        )
    if not ids:
        return {}
    # A role can cite fewer requirements for a check on this host, or on the broker that makes it.
    role_checks = list_role_checks(context)
    if _takeover_plaintext_ports(context) and context.brokers:
        first = get_host_context(cluster, context.choose_available_host(context.brokers))
        role_checks += (
            role_check
            for role_check in list_role_checks(first)
            if role_check.check.id.startswith("access.")
        )
    checks = {
        check.id: check
        for check in (*list_all_checks(), *(role_check.check for role_check in role_checks))
    }
    by_check = {
        check: [setting for setting, off in ids.items() if id in off]
        for id, check in checks.items()
    }
    return {check: settings for check, settings in by_check.items() if settings}


def _has_plaintext_zookeeper(context: HostContext) -> bool:
    """During a migration, controllers still write to ZooKeeper after the brokers have left it."""
    clients = (context.broker, context.controller)
    return any(client and client.ensemble and client.ensemble.store is None for client in clients)


def parse_unit_java_command(unit: str, java: str) -> list[str]:
    """Return the Java command line in a systemd unit's ExecStart, without any wrapper before it."""
    lines = re.sub(r"\\\n", " ", unit).splitlines()
    (start,) = [line for line in lines if line.startswith("ExecStart=")]
    argv = [word.replace("%%", "%") for word in start.removeprefix("ExecStart=").split()]
    return argv[argv.index(java) :]


def _build_expected_broker(context: HostContext) -> ExpectedBroker | None:
    if context.broker is None:
        return None
    config = context.broker.layout.config
    server_properties, log4j_properties = (
        parse_java_properties(item.content.decode())
        for name in ("server.properties", "log4j.properties")
        for item in context.managed_files_and_dirs
        if item.path == f"{config}/{name}" and isinstance(item, ManagedFile)
    )
    server = context.ensemble.get(context.choose_available_host(context.ensemble))
    owner = certificate_profiles.zookeeper_client_cert_spec(context.broker.common.cluster).subject
    return ExpectedBroker(
        id=context.broker.settings.broker_id,
        hostname=context.broker.common.hostname,
        port=context.broker.settings.internal_port,
        # Each session costs ZooKeeper two transactions, so only the first broker reads the znode
        # ACLs.
        zookeeper=(server.common.hostname, server.settings.client_port)
        if server and context.is_first_broker
        else None,
        chroot=CHROOT,
        owner=owner.rfc4514_string(),
        properties=server_properties,
        levels=context.broker.log.parse_logger_levels(log4j_properties),
    )


def _build_expected_controller(context: HostContext) -> ExpectedBroker | None:
    node = context.controller
    if node is None or context.node.unit != node.layout.service:
        return None
    properties, log4j_properties = (
        parse_java_properties(item.content.decode())
        for path in (node.properties, f"{node.layout.config}/log4j.properties")
        for item in context.service_role.files
        if item.path == path and isinstance(item, ManagedFile)
    )
    return ExpectedBroker(
        id=node.settings.id,
        hostname=node.common.hostname,
        port=node.settings.port,
        zookeeper=None,
        chroot="",
        owner="",
        properties=properties,
        levels=node.log.parse_logger_levels(log4j_properties),
    )


@define_check(
    "settings.accepted",
    "No weaker setting is in use after the date until which it was accepted",
    "CM-6",
)
def check_accepted_risks(declared: tuple[DeclaredHost, Sequence[str]]) -> CheckResult:
    """Check a host, given with the lines of its weaker settings.

    Every report has this check, so that the history shows a finding as fixed even when no accepted
    setting is left.
    """
    node, choices = declared
    accepted = node.evidence.accepted
    chosen = set(map(parse_setting_name, choices))
    in_force = sorted(chosen & accepted.keys())
    today = today_utc()
    findings = [
        f"{name} is still in use, but was accepted only until {accepted[name].until}: "
        f"{accepted[name].reason}"
        for name in in_force
        if accepted[name].has_expired(today)
    ]
    return CheckResult(findings, f"accepted and in use: {', '.join(in_force) or 'none'}")


def list_weaker_settings(node: DeclaredHost) -> list[str]:
    """Return a line for each of a host's settings that gives up a protection that its default
    provides.
    """
    return [*map(str, find_weaker_settings(node))]


def _takeover_plaintext_ports(context: HostContext) -> Mapping[str, int]:
    """Return the plaintext ports that a host opens during a takeover, by listener name."""
    ports = {**context.broker.settings.plaintext_listener_ports} if context.broker else {}
    if (quorum := context.controller and context.controller.quorum) and quorum.plain:
        ports[quorum.plain] = quorum.listeners[quorum.plain]
    return ports


def _fetch_takeover_join_date(name: str, folder: str) -> str | None:
    """Return the day on which a host joined the old cluster; None if it cannot be read.

    A host that does not answer must not end the verification.
    """
    target = inventory.get_host(name)
    with suppress(HostCallError):
        return (
            make_join_date_probe(folder).run_on(target, _ignore_errors=True)
            if target.connected
            else None
        )
    return None


def _describe_takeover_risks(name: str, context: HostContext) -> Iterator[str]:
    """Yield a line for each protection that a host gives up during a takeover, such as TLS."""
    if ports := _takeover_plaintext_ports(context):
        folder = (
            context.broker.log_dirs[0] if context.broker else context.service_role_input.layout.data
        )
        yield (
            f"kafka_joins: port {', '.join(map(str, ports.values()))} is open without TLS since "
            f"{_fetch_takeover_join_date(name, folder) or 'an unknown day'}, and anyone who can "
            "reach it has full access"
        )
    broker = context.broker
    if (
        broker
        and (least := broker.settings.effective_min_isr) < broker.settings.min_insync_replicas
    ):
        yield f"kafka_joins: min_insync_replicas = {least}, as on the old brokers"
    if _has_plaintext_zookeeper(context):
        yield (
            "kafka_joins: the old ZooKeeper has no TLS, so anyone who can reach it can change "
            "Kafka's ACLs"
        )
