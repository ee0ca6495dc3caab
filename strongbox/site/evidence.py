"""The declared cluster in the words of a verification: what each host is meant to be."""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

from cryptography import x509
from pyinfra import inventory

from strongbox.declared.cluster import FORMER_KEYS, Cluster, Node
from strongbox.roles.common.asking import Untold
from strongbox.roles.common.plan import ManagedFile
from strongbox.roles.common.settings import RoleSettings, Settings
from strongbox.roles.evidence import judge, proof, switches
from strongbox.roles.evidence.model import (
    Check,
    Expected,
    ExpectedBroker,
    KeyStore,
    RoleClaim,
    setting_of,
)
from strongbox.roles.evidence.proof import Crashing
from strongbox.roles.kafka.facts import joined_question
from strongbox.roles.kafka.layout import CHROOT
from strongbox.roles.kafka.operations import KAFKA, Brokers, gate, in_sync_command
from strongbox.roles.messages.evidence import plaintext_allowed
from strongbox.roles.metrics.part import Metrics
from strongbox.roles.tls import authority, external, leaf
from strongbox.roles.tls.authority import AuthorityError
from strongbox.roles.tls.reading import spread
from strongbox.roles.tls.stores import pem_truststore
from strongbox.roles.volumes import scripts
from strongbox.site.hosts import PARTS, HostSite, site

ACCEPTED = Check(
    "settings.accepted",
    "No weaker setting is in use after the date until which it was accepted",
    ("CM-6",),
)


def claims() -> list[Check]:
    """Every claim that a verification checks, by id."""
    of_roles = (check for part in PARTS for check in part.checks)
    found = (*judge.ALL, *of_roles, ACCEPTED, *proof.CHECKS)
    return sorted(found, key=lambda check: check.id)


def evidence(cluster: Cluster, uninspected: Collection[str] = ()) -> dict[str, Expected]:
    """By the inventory's names, without controllers that are not needed yet.

    :param uninspected: hosts that are down or left out.
    :raises SettingsError: when an archive or its digest cannot be found.
    """
    issuers = _issuers(cluster.shared)
    idle = site(cluster, next(iter(cluster.nodes))).idle
    inspected = [it for it in (*cluster.brokers, *cluster.nodes) if it not in {*uninspected, *idle}]
    for name in cluster.nodes:
        site(cluster, name).lists_cluster_assets = name in inspected[:1]
    return {
        name: _declared(cluster, node, issuers)
        for name, node in cluster.nodes.items()
        if name not in idle
    }


def crash_problems(cluster: Cluster) -> list[str]:
    """Why brokers may not crash in this run, one line each."""
    found = []
    settings = [node.evidence for node in cluster.nodes.values()]
    if not all(item.allow_crashes for item in settings):
        found.append(
            "crash tests are not allowed on this cluster: in a lab or in staging, never in "
            "production, set evidence_allow_crashes = True for all hosts"
        )
    if {item.prove for item in settings} != {cluster.name}:
        found.append(
            f"crashing the brokers of {cluster.name} was not confirmed: run strongbox prove "
            f"INVENTORY --confirm {cluster.name}"
        )
    return found


def crashing(cluster: Cluster) -> dict[str, Crashing]:
    """The brokers as `roles.evidence.proof` needs them."""
    brokers = site(cluster, next(iter(cluster.brokers))).brokers
    forbidden = crash_problems(cluster)
    return {
        name: Crashing(
            gate=partial(gate, name, brokers),
            ready=in_sync_command(node),
            timeout_s=node.settings.start_timeout_s,
            forbidden=forbidden,
            leads=partial(_leads, name, brokers),
        )
        for name, node in brokers.items()
    }


def _leads(name: str, brokers: Brokers) -> bool:
    return KAFKA.leader(brokers) == name


def _issuers(node: Node) -> dict[str, Sequence[x509.Certificate]]:
    """Those that cannot be read are missing, and the checks that need them say so."""
    now = datetime.datetime.now(datetime.UTC)
    try:
        found = authority.load(node.tls.authority_dir, node.common.cluster)
    except AuthorityError:
        return {}
    return {str(name): found.trusted(name, now) for name in found.generations}


def _declared(
    cluster: Cluster, node: Node, issuers: dict[str, Sequence[x509.Certificate]]
) -> Expected:
    here = site(cluster, node.name)
    service, running = here.service, here.running
    root = running.layout.root
    unit = next(item for item in here.managed if item.path.endswith(f"/{service.unit}.service"))
    assert isinstance(unit, ManagedFile)
    # Its words are the program and the folders.
    folders = running.guard.command.split()[1:] if running.guard else [root]
    # Reports name a setting as the folder does, so those of a released folder keep their keys.
    choices = [*map(cluster.as_written, weaker(node)), *_without_tls(node.name, here)]
    choices += [
        f"messages_topics: {topic}: clear_until = {day!r}: readers accept unencrypted records"
        for topic, day in plaintext_allowed(node.messages).items()
    ]
    metrics = here.part(Metrics).host
    return Expected(
        name=node.name,
        hostname=node.common.hostname,
        unit=service.unit,
        user=service.unit,
        java=node.common.java,
        software=running.software,
        managed=here.managed,
        roots=[root, *(path for path in running.written if not path.startswith(f"{root}/"))],
        folders=folders,
        command=command(unit.content.decode(), node.common.java),
        started_with=service.life.started_with(running),
        listeners=here.listeners,
        identities={
            store.shown_as: KeyStore(paths.keystore, paths.password)
            for base, store in here.certificates.stores.items()
            if store.shown_as and (paths := here.certificates.paths(base))
        },
        stores=running.store_files if service.life.renews else (),
        issuers=issuers,
        renew_fraction=spread(node.tls.renew_fraction, node.common.hostname),
        guard=scripts.guard().decode() if running.guard else "",
        # A host may ask for its address, and is reached by SSH.
        ports=frozenset(
            {
                "tcp/22",
                "udp/68",
                "udp/546",
                *node.evidence.open_ports,
                *(f"tcp/{port}" for port in _joined(here).values()),
            }
        ),
        questions=[*here.claims, _accepted(node, choices)],
        metrics=metrics.told if metrics else "",
        broker=_broker(here),
        weaker=choices,
        accepted={
            cluster.as_written(FORMER_KEYS.get(name, name)): item.model_dump()
            for name, item in node.evidence.accepted.items()
        },
        texts=node.evidence.requirements,
        installed=here.software,
        switched_off=_switched_off(cluster, node, here),
        external_roots=_external_roots(cluster, node),
        short_of=_short_of(node),
        assets=lambda: here.assets,
        cryptoperiods=here.cryptoperiods,
    )


def _short_of(node: Node) -> dict[str, list[str]]:
    """Checks compare with the declared periods, but these requirements name their own."""
    kept = {"audit_keep_days": node.audit.keep_days, "redaction_log_days": node.redaction.log_days}
    patched = node.patch.within_days
    return {
        "PCI 10.5.1": [
            f"{name} = {days} (less than a year)" for name, days in kept.items() if 0 < days < 365
        ],
        "PCI 6.3.3": [f"patch_within_days = {patched} (more than a month)"] if patched > 31 else [],
    }


def _external_roots(cluster: Cluster, node: Node) -> dict[str, str]:
    signed = [str(name) for name in leaf.AuthorityName if node.tls.signed_outside(name)]
    roots: external.Chain = ()
    if signed:
        with suppress(external.ExternalError):  # `wire.issuer` is then unknown
            roots = external.roots(cluster.authority_folder, datetime.datetime.now(datetime.UTC))
    return dict.fromkeys(signed, pem_truststore(roots).decode())


def _switched_off(cluster: Cluster, node: Node, here: HostSite) -> dict[Check, list[str]]:
    """Return the checks that weaker settings switch off on a host, with those settings."""
    ids = {
        cluster.as_written(choice).partition(": ")[0]: switches.SWITCHED_OFF.get(
            setting_of(choice), ()
        )
        for choice in weaker(node)
    }
    if _joined(here):
        ids["kafka_joins (a port without TLS)"] = switches.BY_PLAINTEXT_PORT
    if _has_plaintext_zookeeper(here):
        ids["kafka_joins (ZooKeeper without TLS)"] = switches.BY_PLAINTEXT_ZOOKEEPER
    # A role can cite fewer requirements for a check on this host.
    checks = {check.id: check for check in (*claims(), *(item.check for item in here.claims))}
    by_check = {
        check: [setting for setting, off in ids.items() if id in off]
        for id, check in checks.items()
    }
    return {check: settings for check, settings in by_check.items() if settings}


def _has_plaintext_zookeeper(here: HostSite) -> bool:
    return bool(here.broker and here.broker.ensemble and here.broker.ensemble.store is None)


def command(unit: str, java: str) -> list[str]:
    """The arguments that a process of this systemd unit has, whatever starts Java there."""
    lines = re.sub(r"\\\n", " ", unit).splitlines()
    (start,) = [line for line in lines if line.startswith("ExecStart=")]
    words = [word.replace("%%", "%") for word in start.removeprefix("ExecStart=").split()]
    return words[words.index(java) :]


def _broker(here: HostSite) -> ExpectedBroker | None:
    if here.broker is None:
        return None
    config = here.broker.layout.config
    server_properties, log4j_properties = (
        properties(item.content.decode())
        for name in ("server.properties", "log4j.properties")
        for item in here.managed
        if item.path == f"{config}/{name}" and isinstance(item, ManagedFile)
    )
    server = next(iter(here.ensemble.values()), None)
    is_first = here.broker == next(iter(here.brokers.values()))
    owner = leaf.broker_zookeeper_client(here.broker.common.cluster).subject
    return ExpectedBroker(
        id=here.broker.settings.broker_id,
        hostname=here.broker.common.hostname,
        port=here.broker.settings.internal_port,
        # Each session leaves two transactions in ZooKeeper, so one broker asks for all.
        zookeeper=(server.common.hostname, server.settings.client_port)
        if server and is_first
        else None,
        chroot=CHROOT,
        owner=owner.rfc4514_string(),
        properties=server_properties,
        levels=here.broker.log.levels(log4j_properties),
    )


def properties(text: str) -> dict[str, str]:
    """Of a file that a template of ours wrote: no line is continued or escaped."""
    lines = [line for line in text.splitlines() if line and not line.startswith("#")]
    return {key.strip(): value.strip() for key, _, value in (line.partition("=") for line in lines)}


def _accepted(node: Node, choices: Sequence[str]) -> RoleClaim:
    """Whether weaker choices that were to end still are in force. Every report has it, so that a
    finding is seen to be mended when nothing is accepted any more."""
    accepted = node.evidence.accepted
    chosen = {FORMER_KEYS.get(name, name) for name in map(setting_of, choices)}
    in_force = sorted(name for name in accepted if FORMER_KEYS.get(name, name) in chosen)
    today = datetime.datetime.now(datetime.UTC).date()
    wrong = [
        f"{name} is still in use, but was accepted only until {accepted[name].until}: "
        f"{accepted[name].reason}"
        for name in in_force
        if accepted[name].has_ended(today)
    ]
    return RoleClaim(
        ACCEPTED, lambda: wrong, f"accepted and in use: {', '.join(in_force) or 'none'}"
    )


def weaker(node: Node) -> list[str]:
    """Settings that are weaker than their default."""
    return [
        line
        for settings in vars(node).values()
        if isinstance(settings, RoleSettings)
        for line in _weaker(settings, f"{settings.prefix}_")
    ]


def _joined(here: HostSite) -> Mapping[str, int]:
    """Ports without TLS, which are those of a cluster that the brokers join."""
    if here.broker:
        return here.broker.settings.plain
    quorum = here.controller and here.controller.quorum
    return {quorum.plain: quorum.listeners[quorum.plain]} if quorum and quorum.plain else {}


def _joined_since(name: str, folder: str) -> str | None:
    """A host that cannot tell is a line in the report, not the end of the run."""
    of = inventory.get_host(name)
    with suppress(Untold):
        return joined_question(folder).of(of, _ignore_errors=True) if of.connected else None
    return None


def _without_tls(name: str, here: HostSite) -> Iterator[str]:
    if ports := _joined(here):
        folder = here.broker.log_dirs[0] if here.broker else here.running.layout.data
        yield (
            f"kafka_joins: port {', '.join(map(str, ports.values()))} is open without TLS since "
            f"{_joined_since(name, folder) or 'an unknown day'}, and anyone who can reach it has "
            "full access"
        )
    if here.broker is None:
        return
    if (least := here.broker.settings.in_sync) < here.broker.settings.min_insync_replicas:
        yield f"kafka_joins: min_insync_replicas = {least}, as on the old brokers"
    if _has_plaintext_zookeeper(here):
        yield (
            "kafka_joins: the old ZooKeeper has no TLS, so anyone who can reach it can change "
            "Kafka's ACLs"
        )


def _weaker(settings: Settings, where: str) -> Iterator[str]:
    for name, field in settings.weaker_fields().items():
        value = getattr(settings, name)
        if value != field.get_default(call_default_factory=True):
            meaning = (field.description or "").removeprefix("Weaker: ")
            shown = ", ".join(map(str, value)) if isinstance(value, tuple) else repr(value)
            yield f"{where}{settings.current_name(name)} = {shown}: {meaning}"
    for name in type(settings).model_fields:
        inner = getattr(settings, name)
        if isinstance(inner, Settings):
            yield from _weaker(inner, f"{where}{name}: ")
        for key, item in inner.items() if isinstance(inner, dict) else ():
            if isinstance(item, Settings):
                yield from _weaker(item, f"{where}{name}: {key}: ")
