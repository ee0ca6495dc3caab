"""Detects that hosts are ahead of the cluster folder, as after a change from another clone.

Such a folder also has outdated settings: a run would wrap keys for an operator who was removed. The
evidence is the hosts' truststores, the pins of their LUKS headers, and the commit that they have
recorded. What cannot be read shows nothing here, and stops the deploys that would change it.

Unlocking, a routine renewal and a test of the keys apply no settings from such a folder, so they
stop only if it lacks the keys that they use. A replaced host still gets its packages and kernel
settings, as it must have them before any key.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import Any

from pyinfra import host, inventory, logger
from pyinfra.api.exceptions import OperationError
from pyinfra.context import ctx_host

from strongbox.custody.new_holders import describe_new_holders
from strongbox.custody.protocol import CustodyError, WrappedKey
from strongbox.engine.call_format import HostCallError
from strongbox.engine.current_host import is_host_in_limit
from strongbox.engine.fact_cache import (
    HostQuery,
    add_to_next_prefetch,
    get_cached_or_query,
    register_prefetch_queries,
)
from strongbox.engine.facts import MissingPrerequisites
from strongbox.engine.operations import once_per_run
from strongbox.engine.probes import ProbeFact
from strongbox.engine.run_options import get_run_options, is_folder_outdated, mark_folder_outdated
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.pki.cluster_cas import load_cluster_cas
from strongbox.roles.hardening.host.permissions_probe import find_wrong_permission_files
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.host.keystore_probe import HostStoresReport
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.keystore_planning import get_renewal_reference_time
from strongbox.roles.tls.plan import describe_ca_directory_mismatch
from strongbox.roles.volumes.facts import make_volumes_probe
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from strongbox.roles.volumes.keys.missing_backups import describe_missing_backup, list_wrapped_keys
from strongbox.services.host.java_switch_probe import inspect_java
from strongbox.wiring.host_context import HostContext, get_host_context
from strongbox.wiring.membership import Membership, select
from strongbox.wiring.membership_evidence import classify_by_revocations
from strongbox.wiring.prechecks.deployed_commit import (
    find_clone,
    is_in_git,
    make_commit_probe,
    record_commit,
)

CONFIRM = "custody_stale_confirm"
_PULL = "this folder is out of date: run `git pull`, or get the newest copy"
_UNPROVEN = "{} may have settings that this folder lacks: see `strongbox help team`"
_SHOWN_HOSTS = 3
# The costly probes that only prepare changes. A verification inspects the files itself.
_UNUSED_BY_CHECKS = (inspect_java, find_wrong_permission_files)
_ListQueries = Callable[[HostContext], list[HostQuery[Any]]]


class _Newer(Enum):
    """What a host has and the folder lacks."""

    KEYS = auto()
    CAS = auto()
    COMMIT = auto()


@dataclass
class _Comparison:
    """One host, compared with the folder.

    :param ahead: a line on each kind of thing that the host has and the folder lacks.
    :param wrapped: how the keys of its volumes are wrapped.
    :param record: its deployed commit; None if that was not read.
    """

    ahead: dict[_Newer, str] = field(default_factory=dict)
    wrapped: list[WrappedKey] = field(default_factory=list)
    name: str = ""
    record: dict[str, str] | None = None


def require_current_folder(cluster: Cluster, prefetch_all: bool = False) -> None:
    """Stop the run if a host is ahead of the folder, and name who gains access to keys.

    Call on every host. Hosts outside ``--limit`` count too, as the settings are common to all.

    :param prefetch_all: also run the other probes of ``deploys/site.py`` in the same command.
    :raises OperationError: unless the operator has confirmed it on the command line.
    """
    list_queries = _list_site_queries if prefetch_all else _list_compared_queries
    results = _compare_all_hosts(cluster, get_run_options().absent, list_queries)
    volumes = get_host_context(cluster, host.name).volumes
    harmless = _select_harmless()
    once_per_run(
        "stale folder", lambda: _refuse_or_warn(volumes, _name_removals(cluster, results), harmless)
    )
    if not harmless:
        once_per_run("commit recorder", lambda: _record_commit(results))


def _name_removals(cluster: Cluster, results: list[_Comparison]) -> list[_Comparison]:
    """Report a newer commit as the removal of a host, if the hosts' revocations show one."""
    if not any(_Newer.COMMIT in result.ahead for result in results):
        return results
    if not (revoked := select(classify_by_revocations(cluster), Membership.REVOKED_ELSEWHERE)):
        return results
    line = f"another clone has removed and revoked {abbreviate([item.name for item in revoked])}"
    return [
        replace(result, ahead=result.ahead | {_Newer.COMMIT: line})
        if _Newer.COMMIT in result.ahead
        else result
        for result in results
    ]


def _select_harmless() -> set[_Newer]:
    """Return what this run's folder may lack."""
    options, harmless = get_run_options(), {"try_keys": {_Newer.COMMIT}}
    if options.is_essential:
        harmless["unlock"] = {_Newer.COMMIT, _Newer.CAS}
        harmless["rotate_certs"] = {_Newer.COMMIT, _Newer.KEYS}
    each = [
        set() if deploy.has_own_steps else harmless.get(deploy.name, set())
        for deploy in options.deploys
    ]
    return set.intersection(*each) if each else set()


def _record_commit(results: list[_Comparison]) -> None:
    if not (clone := find_clone()):
        return
    records = {result.name: result.record for result in results if result.record is not None}
    is_site = any(deploy.name == "site" for deploy in get_run_options().deploys)
    if not any(_Newer.COMMIT in result.ahead for result in results):
        names = [name for name, record in records.items() if clone.has_commit_of(record)]
        record_commit(clone, names, is_forced=is_site and any(map(_may_be_ahead, results)))
    # After a confirmation, only a run that applies the settings makes the folder the newest.
    elif is_site:
        record_commit(clone, [result.name for result in results], is_forced=True)


def record_commit_of_renewal(cluster: Cluster) -> None:
    """Record the commit of a routine renewal that also applies settings, such as new SANs."""
    if is_folder_outdated() or not (clone := find_clone()):
        return
    results = _compare_all_hosts(cluster, get_run_options().absent, _list_compared_queries)
    names = [
        result.name
        for result in results
        if result.record is not None and clone.has_commit_of(result.record)
        if not (result.record.get("commit") == clone.head.commit and result.record.get("edited_in"))
    ]
    renewer = replace(clone, head=replace(clone.head, edits_bind=""))
    once_per_run("commit recorder", lambda: record_commit(renewer, names))


def warn_of_stale_folder(cluster: Cluster, unreachable: Collection[str]) -> None:
    """Warn if a host is ahead of the folder. Call on every host of a verification.

    A refusal would let root on one host prevent the report on all.
    """
    skipped = {*unreachable, *(name for name in cluster.nodes if not is_host_in_limit(name))}
    if lines := _list_evidence(_compare_all_hosts(cluster, skipped, _list_verified_queries)):
        text = "\n    ".join([f"{_PULL}, before you act on any finding", *lines])
        once_per_run("stale folder warning", lambda: logger.warning(text))


def describe_newer_commit(read: Callable[[HostQuery[dict[str, str]]], Mapping[str, object]]) -> str:
    """Return a line if a host has a commit or edits that the clone lacks, outside a deploy.

    :param read: returns each host's reply to a query, or its error.
    """
    if clone := find_clone():
        for name, record in sorted(read(make_commit_probe()).items()):
            if isinstance(record, dict) and (missing := clone.describe_missing(record)):
                return f"{name} {missing}, so {_PULL}"
    return ""


def require_current_key_backups(
    volumes: VolumesHost, peers: Collection[tuple[VolumesHost, ObservedVolumes]] = ()
) -> None:
    """As `require_current_folder`, for the current host's volumes in a run without a cluster.

    :param peers: the volumes of the inventory's hosts, each as declared and as found.
    """
    others = [
        once_per_run(f"folder and {peer.luks_volumes}", partial(_compare_observed, peer, observed))
        for peer, observed in peers
        if peer.hostname != volumes.hostname
    ]
    _refuse_or_warn(volumes, [_compare_volumes(volumes, host.name), *others])


def is_stale_folder_confirmed(cluster: str) -> bool:
    # In group_data, the confirmation would hold for every clone and for good.
    command_line = inventory.get_override_data()  # type: ignore[no-untyped-call]
    return bool(command_line.get(CONFIRM) == cluster)


def _refuse_or_warn(
    volumes: VolumesHost, results: list[_Comparison], harmless: Collection[_Newer] = ()
) -> None:
    """:param volumes: those of any host, for the cluster's name and custody."""
    lines = _list_evidence(results)
    if is_stale_folder_confirmed(volumes.cluster):
        if lines:
            logger.warning("\n    ".join(["continuing from a folder that is out of date", *lines]))
    elif harmful := _list_evidence(results, harmless):
        advice = (
            "Nothing was changed on any host. Only if no newer copy is left, or to unlock "
            f"volumes in an emergency, add --data {CONFIRM}={volumes.cluster}: see `strongbox "
            "help team`"
        )
        if not _list_evidence(results, [_Newer.COMMIT]):
            advice += (
                ". To roll back, or if the history was rewritten, add it to one run of `strongbox "
                "run site`"
            )
        raise OperationError("\n    ".join([_PULL, *harmful, advice]))
    elif lines or (unproven := [result.name for result in results if _may_be_ahead(result)]):
        lines = [_PULL, *lines] if lines else [_UNPROVEN.format(abbreviate(unproven))]
        if harmless:
            mark_folder_outdated()
            lines.append("This run goes on, and applies no settings")
            if any(deploy.name == "unlock" for deploy in get_run_options().deploys):
                lines[-1] += ", except a replaced host's packages and kernel settings"
        logger.warning("\n    ".join(lines))
    if wrapped := [key for result in results for key in result.wrapped]:
        for line in describe_new_holders(volumes.custody(), wrapped):
            once_per_run(line, partial(logger.warning, line))


def _may_be_ahead(result: _Comparison) -> bool:
    if not result.record:
        return False
    clone = find_clone()
    return not (clone and clone.has_settings_of(result.record))


def _list_evidence(results: list[_Comparison], ignored: Collection[_Newer] = ()) -> list[str]:
    of_hosts = (
        [line for kind, line in result.ahead.items() if kind not in ignored] for result in results
    )
    lines = [*dict.fromkeys(found[0] for found in of_hosts if found)]
    more = len(lines) - _SHOWN_HOSTS
    return lines[:_SHOWN_HOSTS] + (
        [f"and {count_with_noun(more, 'more host')}"] if more > 0 else []
    )


def _list_compared_queries(context: HostContext) -> list[HostQuery[Any]]:
    volumes = [make_volumes_probe(context.volumes)] if context.volumes.luks_volumes else []
    return [*volumes, make_keystores_probe(context.certificates)]


def _list_site_queries(context: HostContext) -> list[HostQuery[Any]]:
    return context.host_queries


def _list_verified_queries(context: HostContext) -> list[HostQuery[Any]]:
    return [
        query
        for query in context.host_queries
        if query.fact is not MissingPrerequisites
        and not (query.fact is ProbeFact and query.call.function in _UNUSED_BY_CHECKS)
    ]


def _compare_all_hosts(
    cluster: Cluster, skipped: Collection[str], list_queries: _ListQueries
) -> list[_Comparison]:
    """:param list_queries: returns what to read in a host's first command."""

    def compare(name: str) -> _Comparison:
        return once_per_run(
            f"folder and {name}",
            lambda: _compare_host(
                get_host_context(cluster, name),
                list_queries if is_host_in_limit(name) else _list_compared_queries,
            ),
        )

    names = sorted(cluster.nodes.keys() - skipped)
    if host.name in names:
        compare(host.name)  # hosts do this in parallel
    return [*map(compare, names)]


def _compare_host(context: HostContext, list_queries: _ListQueries) -> _Comparison:
    stores = make_keystores_probe(context.certificates)
    with ctx_host.use(inventory.get_host(context.name)):
        register_prefetch_queries(*list_queries(context))
        if has_git := is_in_git(Path.cwd().resolve()):
            add_to_next_prefetch(make_commit_probe())
    result = replace(_compare_volumes(context.volumes, context.name), name=context.name)
    if report := _query(stores, context.name):
        with suppress(OperatorError):
            if line := next(_find_newer_cas(context, report), ""):
                result.ahead[_Newer.CAS] = line
    result.record = _query(make_commit_probe(), context.name) if has_git else None
    clone = find_clone()
    if clone and result.record and (missing := clone.describe_missing(result.record)):
        result.ahead[_Newer.COMMIT] = f"{context.name} {missing}"
    return result


def _compare_volumes(volumes: VolumesHost, name: str) -> _Comparison:
    if not volumes.luks_volumes or not (observed := _query(make_volumes_probe(volumes), name)):
        return _Comparison()
    return _compare_observed(volumes, observed)


def _compare_observed(volumes: VolumesHost, observed: ObservedVolumes) -> _Comparison:
    result = _Comparison()
    for volume in volumes.luks_volumes:
        with suppress(OperatorError, CustodyError):
            header, records = observed.get_disk(volume.volume).header, volumes.key_backup_store
            if missing := describe_missing_backup(volume, header, records):
                line = f"{volume.name} has {missing}, which is not in {volumes.records_dir}"
                result.ahead.setdefault(_Newer.KEYS, line)
            result.wrapped += list_wrapped_keys(volume, header, records)
    return result


def _find_newer_cas(context: HostContext, report: HostStoresReport) -> Iterator[str]:
    """Yield a line for each truststore that has a CA rotation that the folder lacks."""
    certificates, now = context.certificates, get_renewal_reference_time()
    on_host = parse_host_keystore_report(report).stores
    folder = Path(certificates.settings.ca_dir) / certificates.cluster
    if not any(folder.glob("*.crt")):
        if any(store.trusted for store in on_host.values()):
            yield f"{context.name} trusts CAs that are not in {folder}"
        return
    cas = load_cluster_cas(certificates.settings.ca_dir, certificates.cluster)
    for base, store in certificates.stores.items():
        trusted = cas.trusted_certificates(store.spec.ca_name, now)
        # A certificate of a foreign CA says nothing about this folder's age.
        found = on_host.get(base, ObservedStore())
        if text := describe_ca_directory_mismatch(found, cas.all_certificates(), trusted, True):
            yield f"{context.name}: {base} {text}"


def _query[T](probe: HostQuery[T], name: str) -> T | None:
    try:
        return get_cached_or_query(probe, name)
    except HostCallError:
        return None
