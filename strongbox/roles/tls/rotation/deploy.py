"""The steps of a certificate or CA rotation. Every host calls each, in the order of
`deploys/rotate_certs.py`.

While the run is planned, its changes are forecast without changing a host. Each step then decides
again from the hosts' current state. CA generations are created and advanced on the operator's
machine.

`tls/renewal_due.py` says when a certificate is due, `tls/keystore_diff.py` finds that and every
other reason to replace it, and `tls/plan.py` decides.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from pyinfra import host, logger, state
from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.next_steps import add_next_step, fail_at_end
from strongbox.engine.operations import barrier, once_per_run
from strongbox.engine.run_options import is_folder_outdated
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import format_option
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import ClusterCas, RotationStage
from strongbox.roles.tls.csr import fail_on_unsigned_csrs
from strongbox.roles.tls.deploy import (
    preload_ca_private_keys,
    reject_unusable_external_certs,
    require_ca_dir_matches_host,
)
from strongbox.roles.tls.facts import (
    ObservedHostStores,
    fetch_keystores_uncached,
    fetch_port_handshakes,
)
from strongbox.roles.tls.keystore_diff import ObservedStore
from strongbox.roles.tls.keystore_planning import (
    CertificateError,
    HostStorePlan,
    _HostRefusalError,
    build_desired_stores,
    get_cached_keystore_plan,
    get_keystores_at_run_start,
    get_renewal_reference_time,
    plan_host_keystore_actions,
)
from strongbox.roles.tls.missed_renewals import (
    MissedRenewals,
    get_missed_renewals,
    record_missed_renewals,
)
from strongbox.roles.tls.operations import find_wrong_store_permissions, write_key_and_trust_stores
from strongbox.roles.tls.outdated_folder import describe_change_beyond_renewal
from strongbox.roles.tls.plan import StoreDecision
from strongbox.roles.tls.rotation import operations, plan_table
from strongbox.roles.tls.rotation.ca_plan import (
    CaRotationForecast,
    CaRotationState,
    RotationStep,
    StoreRef,
    simulate_ca_rotation,
)
from strongbox.roles.tls.rotation.operations import run_on_operator_machine
from strongbox.roles.tls.rotation.participants import (
    RotationHosts,
    build_ca_rotation_states,
    forwards_to_siem,
    list_unused_ca_generations,
    load_cas_and_clients,
    load_rotation_participants,
)
from strongbox.roles.tls.rotation.settings import CertRotationMode
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.roles.tls.trust_anchor_update import (
    load_ca_directory,
    sync_anchor,
    update_trust_anchor,
)

_PULL = "run `git pull` or, if this folder is the newest, `strongbox run site`"


@dataclass(frozen=True)
class RotationPlan:
    """The changes that a certificate or CA rotation run is expected to make.

    ``announces`` are the CAs that get a new key and certificate. For each rotation step (add the
    new CA to truststores, issue certificates, drop the old CA), ``changes`` has the hosts that it
    changes, and ``writes`` those among them whose service gets new keystores or truststores.
    """

    announces: frozenset[CaName]
    changes: Mapping[RotationStep, Set[str]]
    writes: Mapping[RotationStep, Set[str]]
    #: `writes` as pairs of a host and one of its services.
    services: Mapping[RotationStep, Set[tuple[str, str]]] = field(default_factory=dict)
    #: The steps after which a CA advances to another stage.
    advances: Set[RotationStep] = frozenset()
    is_rotating_ca: bool = False

    def may_write_in(self, step: RotationStep) -> bool:
        """Return whether a step may change a store. Only a CA rotation can outrun the forecast."""
        return self.is_rotating_ca or bool(self.changes[step])

    def make_changed_stores_host_filter(
        self, step: RotationStep, unit: str = ""
    ) -> Callable[[str], bool]:
        """Return a function that tells, for a host name, whether this rotation step rewrites a
        keystore or truststore of the service *unit*, or else of any service on the host.
        """
        if unit:
            return lambda name: (name, unit) in self.services[step]
        return self.writes[step].__contains__


def leave_out_unrenewable_hosts(
    rotation: RotationHosts,
    removed: Collection[str],
    barred: Mapping[str, str] | None = None,
    drained: Collection[str] = (),
) -> RotationHosts:
    """Return the hosts of a routine renewal, without those that would stop it for all. The run
    then fails at its end. Call on every host.

    :param removed: as in `RevocationPlan`.
    :param barred: the hosts that must get no certificate, each with the reason.
    :param drained: the hosts that are being removed. Leaving them out is no failure.
    """
    _try_host(_require_renewable, rotation, host.name)  # hosts do this in parallel
    return once_per_run(
        "renewable hosts",
        lambda: _select_renewable(_leave_out_drained(rotation, drained), removed, barred or {}),
    )


def _leave_out_drained(rotation: RotationHosts, drained: Collection[str]) -> RotationHosts:
    if not drained or _is_rotating_any_ca(rotation):  # a new CA needs every host
        return rotation
    hosts = {
        name: certificates for name, certificates in rotation.hosts.items() if name not in drained
    }
    absent = {**rotation.absent, **{name: rotation.hosts[name] for name in drained}}
    return replace(rotation, hosts=hosts, absent=absent)


def _try_host(
    check: Callable[[RotationHosts, str], object], rotation: RotationHosts, name: str
) -> str:
    """Return the problem that *check* finds with a host; empty if there is none."""
    try:
        check(rotation, name)
    except _HostRefusalError as error:
        return error.problem
    except (OperatorError, PyinfraError) as error:
        return str(error)
    return ""


def _select_renewable(
    rotation: RotationHosts, removed: Collection[str], barred: Mapping[str, str]
) -> RotationHosts:
    problems = {}
    for name in rotation.hosts:
        if text := _try_host(_read_stores, rotation, name):
            problems[name] = text
    # If half the clocks differ, this machine's may be wrong. A new CA needs every host.
    stops_all = 2 * len(problems) >= len(rotation.hosts) or _is_rotating_any_ca(rotation)
    stores = dict[StoreRef, str]()
    if removed or is_folder_outdated():
        for name in rotation.hosts.keys() - problems:
            with suppress(OperatorError, PyinfraError):  # the whole host is left out below
                stores |= _describe_unrenewable_stores(rotation, name, removed)
        rotation = replace(rotation, untouched=frozenset(stores))
    revoked = {**_describe_removed_hosts(rotation, removed), **barred}
    problems |= revoked
    for name in sorted(rotation.hosts.keys() - problems):
        if text := _try_host(_require_renewable, rotation, name):
            # Planning checks the others. An outdated CA directory must stop all hosts.
            require_ca_dir_matches_host(rotation.hosts[name], _read_stores(rotation, name))
            problems[name] = text
    hosts = {
        name: certificates for name, certificates in rotation.hosts.items() if name not in problems
    }
    if stops_all or not hosts:
        if revoked.keys() & rotation.hosts.keys():
            raise CertificateError("\n".join(problems.values()))
        return rotation  # planning refuses it for any other problem
    of_stores = (text for (name, _), text in stores.items() if name in hosts)
    for text in sorted([*problems.values(), *of_stores]):
        fail_at_end(f"not renewed: {text}")
    absent = {
        **rotation.absent,
        **{name: certificates for name, certificates in rotation.hosts.items() if name in problems},
    }
    return replace(rotation, hosts=hosts, absent=absent)


def _describe_unrenewable_stores(
    rotation: RotationHosts, name: str, removed: Collection[str]
) -> dict[StoreRef, str]:
    """Return the stores of connectors and client listeners that were revoked, or that an outdated
    folder must leave alone, if the host's other stores can be reloaded regardless.
    """
    found = {}
    for base, decision in get_cached_keystore_plan(rotation.hosts[name]).decisions.items():
        spec = rotation.hosts[name].stores[base].spec
        change = describe_change_beyond_renewal(decision) if is_folder_outdated() else ""
        if spec.subject.rfc4514_string() in removed:
            change = "it was revoked"
        if change and spec.ca_name is CaName.CLIENTS:
            found[name, base] = f"{name}: {base}: {change}: {_PULL}"
    return found if found and rotation.service(name).has_current_keystores else {}


def _omit_untouched(rotation: RotationHosts, name: str, plan: HostStorePlan) -> HostStorePlan:
    kept = {
        base: decision
        for base, decision in plan.decisions.items()
        if (name, base) not in rotation.untouched
    }
    return replace(plan, decisions=kept)


def _plan_stores(rotation: RotationHosts, name: str, observed: ObservedHostStores) -> HostStorePlan:
    plan = plan_host_keystore_actions(
        rotation.hosts[name], observed, rotation.renew_if_issued_before_by_ca()
    )
    return _omit_untouched(rotation, name, plan)


def _read_stores(rotation: RotationHosts, name: str) -> Mapping[str, ObservedStore]:
    return get_keystores_at_run_start(rotation.hosts[name]).stores


def _describe_removed_hosts(rotation: RotationHosts, removed: Collection[str]) -> dict[str, str]:
    """A revocation does not cover a certificate that is issued later."""
    return {
        name: f"{name}: {subject} was revoked, but this folder still declares it: run `git pull`"
        for name, item in rotation.hosts.items()
        for base, store in item.stores.items()
        if (name, base) not in rotation.untouched
        if (subject := store.spec.subject.rfc4514_string()) in removed
    }


def _require_renewable(rotation: RotationHosts, name: str) -> None:
    item = rotation.hosts[name]
    _require_installed_stores(name, item)
    reject_unusable_external_certs(item, get_cached_keystore_plan(item).decisions)
    _require_only_renewal_if_outdated(rotation, item)
    _require_reload_without_restart(rotation, name)


def applies_settings(item: HostCertificates) -> bool:
    """Return whether the run changes more in a host's stores than keys and dates."""
    decisions = get_cached_keystore_plan(item).decisions
    return any(map(describe_change_beyond_renewal, decisions.values()))


def _require_only_renewal_if_outdated(rotation: RotationHosts, item: HostCertificates) -> None:
    plan = _omit_untouched(rotation, item.name, get_cached_keystore_plan(item))
    for base, decision in plan.decisions.items():
        change = describe_change_beyond_renewal(decision) if is_folder_outdated() else ""
        if change:
            raise _HostRefusalError(
                f"{item.name}: {base}: {change}, which may be due to newer settings: {_PULL}"
            )


def _check_outdated_folder(rotation: RotationHosts) -> None:
    """Refuse more than a renewal, and report a CA that the operator may have meant to distrust."""
    if _is_rotating_any_ca(rotation):
        raise CertificateError(
            "a CA is being replaced, and this folder may lack hosts or clients that need the old "
            f"one: {_PULL}. Nothing was changed on any host"
        )
    now = get_renewal_reference_time()
    for name, item in rotation.hosts.items():
        _require_only_renewal_if_outdated(rotation, item)
        for base, desired in build_desired_stores(item, now).items():
            extra = {*_read_stores(rotation, name)[base].trusted} - {*desired.trusted}
            if any(now <= ca.not_valid_after_utc for ca in extra):
                fail_at_end(f"{name}: {base} keeps trusting a CA that is not declared: {_PULL}")


def _require_reload_without_restart(rotation: RotationHosts, name: str) -> None:
    if rotation.needs_restart_to_load_keystores(name):
        fix = "run `strongbox run site` first, which does a rolling restart"
        raise _HostRefusalError(
            f"{name}: Kafka was started by an older strongbox release or with other settings, and "
            f"would need a restart for new certificates: {_PULL if is_folder_outdated() else fix}"
        )


def plan_cert_rotation(rotation: RotationHosts) -> RotationPlan:
    """Read all hosts' stores and return the rotation's plan. Print its changes, and whatever blocks
    it, once per run.
    """
    # All hosts read their own stores in parallel; then one of them combines the results.
    get_cached_keystore_plan(rotation.hosts[host.name])
    plan = once_per_run("rotation", lambda: _build_and_print_plan(rotation))
    _require_reload_without_restart(rotation, host.name)
    return plan


def _build_and_print_plan(rotation: RotationHosts) -> RotationPlan:
    """Check the rotation's preconditions, forecast and print its steps, and open the CA keys that
    it needs.
    """
    cas, issued = load_rotation_participants(rotation)
    observed = {
        name: get_cached_keystore_plan(item).observed.stores
        for name, item in rotation.hosts.items()
    }
    for name, item in rotation.hosts.items():
        require_ca_dir_matches_host(item, observed[name])
        _require_installed_stores(name, item)
    if is_folder_outdated():
        _check_outdated_folder(rotation)
    if rotation.absent and _is_rotating_any_ca(rotation):
        _check_ca_rotation_can_skip_hosts(rotation)
    decisions = _decide_for_each_store(rotation)
    announces = frozenset(_select_cas_to_rotate(rotation, cas))
    confirmed = rotation.settings.siem_trusts
    _validate_siem_trusted_ca_exists(confirmed, cas)
    uses = [
        use
        for certificates in rotation.hosts.values()
        for use in get_cached_keystore_plan(certificates).observed.uses
    ]
    ca_states = build_ca_rotation_states(
        cas, rotation.hosts, observed, issued, get_renewal_reference_time(), confirmed, uses
    )
    forecasts = _forecast_each_ca(ca_states, decisions, announces)
    plan_table.print_rotation_plan(
        decisions, cas, announces, forecasts, rotation.settings.recent_certs_skipped_note
    )
    operations._announce_unused_cas(list_unused_ca_generations(rotation))
    _warn_of_retirements(forecasts)
    _open_ca_keys(rotation, cas, announces, forecasts)
    return _list_changed_hosts(rotation, decisions, announces, forecasts)


def _warn_of_retirements(forecasts: Mapping[CaName, CaRotationForecast]) -> None:
    for name, forecast in forecasts.items():
        for number, stage in (
            advance for step in forecast.advances.values() for advance in step.items()
        ):
            if stage is RotationStage.RETIRED:
                operations._announce_ca_retirement(name, number)


def _require_installed_stores(name: str, item: HostCertificates) -> None:
    """Refuse a host that lacks a keystore."""
    observed = get_cached_keystore_plan(item).observed.stores
    units = {*map(item.get_owner, item.list_service_stores())}
    if not all(
        any(observed[base].keystore for base in item.list_service_stores(unit))
        for unit in units or [""]
    ):
        missing = f"no {item.settings.store_type} stores"
    elif missing := ", ".join(base for base in item.pem if not observed[base].keystore):
        missing = f"no {missing} yet"
    if missing:
        fix = "run `strongbox run site` first, which creates the keystores"
        raise _HostRefusalError(
            f"{name}: has {missing}: {_PULL if is_folder_outdated() else fix}. If its volumes are "
            f"locked, run `strongbox run unlock`, or skip it: --data skip_hosts={name}"
        )


def _decide_for_each_store(rotation: RotationHosts) -> dict[StoreRef, StoreDecision]:
    decisions: dict[StoreRef, StoreDecision] = {}
    for name, item in rotation.hosts.items():
        host_decisions = _plan_stores(
            rotation, name, get_cached_keystore_plan(item).observed
        ).decisions
        reject_unusable_external_certs(item, host_decisions)
        decisions |= {(name, base): decision for base, decision in host_decisions.items()}
    return decisions


def _forecast_each_ca(
    ca_states: Mapping[CaName, CaRotationState],
    decisions: Mapping[StoreRef, StoreDecision],
    announces: Set[CaName],
) -> dict[CaName, CaRotationForecast]:
    renew = {place for place, decision in decisions.items() if decision.issue}
    trust_updates = {
        place
        for place, decision in decisions.items()
        if decision.needs_immediate_reissue or decision.is_truststore_outdated
    }
    forecasts = {}
    for name, item in ca_states.items():
        decided = replace(
            item, stores={at: store for at, store in item.stores.items() if at in decisions}
        )
        forecasts[name] = simulate_ca_rotation(decided, renew, name in announces, trust_updates)
    return forecasts


def _open_ca_keys(
    rotation: RotationHosts,
    cas: ClusterCas,
    announces: frozenset[CaName],
    forecasts: Mapping[CaName, CaRotationForecast],
) -> None:
    """Open the keys that the run signs with, so that it cannot fail for them halfway."""
    issuing = {
        name
        for name, item in forecasts.items()
        if item.steps[RotationStep.ISSUE] and not rotation.first.settings.uses_external_ca(name)
    }
    lost = _collect_lost_ca_key_ids(rotation, cas)
    preload_ca_private_keys(rotation.first, announces | issuing, lost=lost)


def _list_changed_hosts(
    rotation: RotationHosts,
    decisions: Mapping[StoreRef, StoreDecision],
    announces: frozenset[CaName],
    forecasts: Mapping[CaName, CaRotationForecast],
) -> RotationPlan:
    changes, writes, services = {}, {}, {}
    for step in RotationStep:
        places = {place for item in forecasts.values() for place in item.steps[step]}
        changes[step] = {name for name, _ in places}
        services[step] = {
            (name, rotation.hosts[name].get_owner(base))
            for name, base in places
            if base not in rotation.hosts[name].pem
        }
        writes[step] = {name for name, _ in services[step]}
    # Also count files with a wrong owner or mode, abandoned keys, and CSRs for an external CA.
    changes[RotationStep.TRUST] |= {
        name
        for name, item in rotation.hosts.items()
        if find_wrong_store_permissions(get_cached_keystore_plan(item).observed, item.get_owner)
        or get_cached_keystore_plan(item).observed.list_abandoned_keys()
    }
    changes[RotationStep.ISSUE] |= {
        name for (name, _), decision in decisions.items() if decision.request
    }
    advances = {step for item in forecasts.values() for step in RotationStep if item.advances[step]}
    return RotationPlan(
        announces, changes, writes, services, advances, _is_rotating_any_ca(rotation)
    )


def _collect_lost_ca_key_ids(rotation: RotationHosts, cas: ClusterCas) -> set[str]:
    """Return the IDs of the CA generations, such as ``cluster-g2``, whose private keys the operator
    has declared lost, now or earlier.
    """
    known_ids = [item.id for item in cas.all_generations() if item.name in rotation.settings.ca]
    if unknown := [item for item in rotation.settings.lost_keys if item not in known_ids]:
        raise CertificateError(
            f"rotate_lost_keys: {unknown[0]} is not among the CAs that this run rotates: choose "
            f"from {', '.join(known_ids)}. Nothing was changed on any host"
        )
    return {*rotation.settings.lost_keys, *load_ca_directory(rotation.first).list_lost_key_ids()}


def _postpone_lost_key_renewals(rotation: RotationHosts, found: HostStorePlan) -> HostStorePlan:
    """Return the host's keystore plan without renewals from a CA whose private key is lost. The
    replacement CA issues them later.
    """
    cas = load_cas_and_clients(rotation)[0]
    lost = _collect_lost_ca_key_ids(rotation, cas)

    def postpone_if_lost(item: StoreDecision) -> StoreDecision:
        issuer = cas.get_newest_at_rotation_stage(item.desired.spec.ca_name, RotationStage.ISSUING)
        return (
            replace(item, issue=False) if issuer.id in lost and not item.desired.external else item
        )

    return replace(
        found,
        decisions={base: postpone_if_lost(decision) for base, decision in found.decisions.items()},
    )


def _validate_siem_trusted_ca_exists(confirmed: str, cas: ClusterCas) -> None:
    """Raise CertificateError if ``rotate_siem_trusts`` names a CA generation that does
    not exist.
    """
    ids = [f"cluster-g{ca.generation}" for ca in cas.generations[CaName.CLUSTER]]
    if confirmed and confirmed not in ids:
        raise CertificateError(
            f"rotate_siem_trusts: the CA {confirmed} does not exist; the newest is {ids[-1]}: "
            "run without this setting to see which CA file the SIEM must trust. "
            "Nothing was changed on any host"
        )


def _check_ca_rotation_can_skip_hosts(rotation: RotationHosts) -> None:
    """Raise CertificateError unless the operator has accepted that the skipped hosts miss a new CA,
    and their services are down.
    """
    if not rotation.may_skip_in_ca_rotation:
        raise CertificateError(
            "skip_hosts: replacing a CA needs all hosts, as one that returns without the new CA "
            "rejects renewed applications, or is rejected itself. Wait for it or, if a CA's key "
            "has leaked, accept that with --data "
            f"rotate_without={','.join(rotation.absent)} "
            "(see `strongbox help certificate-rotation`). Nothing was changed on any host"
        )
    for name, item in rotation.absent.items():
        if any(port.leaf for port in fetch_port_handshakes(item, asker=host.name).values()):
            raise CertificateError(
                f"{name}: is skipped (rotate_without), but its service is running and might be "
                "cut off when the other hosts change CAs: stop the service, or make the host "
                "reachable over SSH. Nothing was changed on any host"
            )


def _select_cas_to_rotate(rotation: RotationHosts, cas: ClusterCas) -> Sequence[CaName]:
    """Return the CAs that get a new generation in this run.

    A CA whose rotation is in progress or recent is left out with a warning, unless its key is lost.
    """
    if rotation.settings.rotate is not CertRotationMode.CA:
        return []
    names = [name for name in rotation.settings.ca if name in cas.generations]
    if not names and not list_unused_ca_generations(rotation):
        raise CertificateError(
            f"rotate_ca: {rotation.first.cluster} has no CA named "
            f"{' or '.join(rotation.settings.ca)}: choose from {', '.join(cas.generations)}"
        )
    recent_since = get_renewal_reference_time() - rotation.settings.min_rotation_age
    due = []
    for name in names:
        successor, newest = (
            cas.get_pending_successor(name),
            cas.generations[name][-1],
        )
        if successor and successor.certificate not in cas.trusted_certificates(
            name, get_renewal_reference_time()
        ):
            raise CertificateError(
                f"{successor.path}, the new CA of an unfinished rotation, has expired: remove it "
                f"and {successor.key_path.name}, then run again to create another. Nothing was "
                "changed on any host"
            )
        issuing = cas.get_newest_at_rotation_stage(name, RotationStage.ISSUING)
        if {issuing.id, newest.id} & {*rotation.settings.lost_keys}:
            due.append(name)
            continue
        if cas.is_rotating(name):
            reason = "this run continues the rotation to it; run again afterwards"
        elif cas.was_rotated_since(name, recent_since):
            reason = "it is more recent than rotate_again_after_minutes; set that to 0"
        else:
            due.append(name)
            continue
        logger.warning(
            f"no new {name} CA is created, and g{newest.generation} stays: {reason} to replace it"
        )
    return due


def run_create_cas_step(rotation: RotationHosts, plan: RotationPlan) -> None:
    """Create the keys and certificates of the replacement CAs, which nothing trusts yet. All hosts
    wait for this step.
    """
    names = sorted(plan.announces)
    update_trust_anchor(rotation.hosts[host.name], may_add_issuers=bool(names))
    run_once_on_operator_machine(
        rotation,
        "TLS: create new CAs",
        create_planned_cas,
        names,
        is_change=lambda: bool(names or list_unused_ca_generations(rotation)),
    )
    if rotation.renew_if_issued_before_by_ca() and not plan.changes[RotationStep.ISSUE]:
        add_next_step(
            f"no key was replaced, as all are less than {rotation.settings.again_after_minutes} "
            "minutes old: to replace them anyway, add "
            f"{format_option('rotate_again_after_minutes', '0')}"
        )
    renews = bool(plan.changes[RotationStep.ISSUE])
    if (rotation.absent or renews) and rotation.renew_if_issued_before_by_ca():
        record_missed_renewals(
            name="TLS: record the renewal for hosts that miss it",
            missed=_plan_missed_renewals(rotation, renews),
            skipped=[*rotation.absent],
        )
    barrier(name="wait for all hosts: CAs are created", label="CAs are created")


def _plan_missed_renewals(rotation: RotationHosts, renews: bool) -> MissedRenewals:
    """Return the hosts' new record of missed renewals; empty if this run only repeats a command
    that has written it.

    :param renews: whether the run renews a certificate of any other host.
    """
    recorded = get_missed_renewals(rotation.first, get_renewal_reference_time())
    new = {
        (item.hostname, ca): time
        for item in rotation.absent.values()
        for ca, time in rotation.renew_if_issued_before_by_ca().items()
    }
    # The run may be interrupted before a host's turn. A certificate from an external CA can be
    # backdated to before this time, and would then be requested again and again.
    new |= {
        (item.hostname, ca): time
        for item in rotation.hosts.values()
        for ca, time in rotation.renew_if_issued_before_by_ca().items()
        if renews and not item.settings.uses_external_ca(ca)
    }
    is_repeated = not renews and all(
        key in recorded and time - recorded[key] < rotation.settings.min_rotation_age
        for key, time in new.items()
    )
    if is_repeated:
        return {}
    return {**recorded, **{key: max(time, recorded.get(key, time)) for key, time in new.items()}}


def run_update_truststores_step(
    rotation: RotationHosts, plan: RotationPlan, step: RotationStep
) -> None:
    """Add new CAs to this host's truststores and drop retired ones, then wait for all hosts."""
    if not plan.may_write_in(step):
        return
    _write_stores_for_step(rotation, plan, step, f"truststores ({step})")
    barrier(
        name=f"wait for all hosts: truststores are written ({step})", label=f"truststores ({step})"
    )


def run_issue_certificates_step(rotation: RotationHosts, plan: RotationPlan) -> None:
    """Write new keys and certificates to this host's keystores that need them."""
    _write_stores_for_step(
        rotation, plan, RotationStep.ISSUE, f"keys and certificates of {host.name}"
    )


def _write_stores_for_step(
    rotation: RotationHosts, plan: RotationPlan, step: RotationStep, what: str
) -> None:
    certificates = rotation.hosts[host.name]
    write_key_and_trust_stores(
        name=f"TLS: {what}",
        certificates=certificates,
        read=lambda: _postpone_lost_key_renewals(
            rotation,
            _plan_stores(rotation, certificates.name, fetch_keystores_uncached(certificates)),
        ),
        only_trust=step is not RotationStep.ISSUE,
        expects_change=host.name in plan.changes[step],
        continues_if_unsigned=True,
    )


def run_advance_ca_stages_step(
    rotation: RotationHosts, after: RotationStep, plan: RotationPlan | None = None
) -> None:
    """Advance each CA's rotation as far as the hosts allow, such as to issuing from the new CA or
    retiring the old one.

    Call this once all hosts have loaded their keystores and truststores.

    :param plan: without it, the step is not planned as a change.
    """

    def is_change() -> bool:
        if not state.is_executing:  # the hosts do not show the earlier steps yet
            return plan is not None and after in plan.advances
        load = partial(load_rotation_participants, rotation)
        return operations.can_advance_ca_rotation(
            rotation.hosts, load, rotation.settings.siem_trusts
        )

    run_once_on_operator_machine(
        rotation,
        f"TLS: advance the CA rotation ({after})",
        advance_cas_and_update_anchor,
        is_change=is_change,
    )
    barrier(name=f"wait for all hosts: {after} is complete", label=f"{after} is complete")


def check_rotation_complete(rotation: RotationHosts) -> None:
    """Fail the run if the external signer left a CSR unsigned, or a client, host or the SIEM still
    needs an old CA.
    """
    fail_on_unsigned_csrs(
        name="TLS: every certificate was signed", certificates=rotation.hosts[host.name]
    )
    # Decided while the run is planned: by its end, a CA may have been replaced completely.
    replaces = bool(rotation.absent) and _is_rotating_any_ca(rotation)
    run_once_on_operator_machine(
        rotation, "TLS: check that nothing needs an old CA", check_old_cas_unused, replaces
    )


def _is_rotating_any_ca(rotation: RotationHosts) -> bool:
    cas, _ = load_cas_and_clients(rotation)
    is_under_way = any(map(cas.is_rotating, cas.generations))
    return is_under_way or rotation.settings.rotate is CertRotationMode.CA


def run_once_on_operator_machine(
    rotation: RotationHosts,
    name: str,
    work: Callable[..., None],
    *more: object,
    is_change: Callable[[], bool] = lambda: False,
) -> None:
    """Schedule one call of *work* on the operator's machine, however many hosts the run has.

    *work* receives the rotation's hosts, followed by *more*. See `run_on_operator_machine` for
    *is_change*.
    """
    if host.name == min(rotation.hosts):
        run_on_operator_machine(name=name, work=partial(work, rotation, *more), is_change=is_change)


def create_planned_cas(rotation: RotationHosts, names: Sequence[CaName]) -> None:
    """Create a replacement for each named CA, and retire a CA that no host uses."""
    operations.retire_unused_cas(list_unused_ca_generations(rotation), rotation.first.settings)
    lost = rotation.settings.lost_keys
    operations.create_successor_cas(
        names, partial(load_cas_and_clients, rotation), rotation.first.settings, lost
    )


def recover_expired_cas(rotation: RotationHosts) -> None:
    """Replace every expired CA, and warn if the SIEM must be given the new ``cluster`` CA."""
    operations.retire_unused_cas(list_unused_ca_generations(rotation), rotation.first.settings)
    expired = load_cas_and_clients(rotation)[0].is_issuer_expired(
        CaName.CLUSTER, get_renewal_reference_time()
    )
    operations.replace_expired_cas(partial(load_cas_and_clients, rotation), rotation.first.settings)
    if expired and forwards_to_siem(rotation.hosts):
        path = load_cas_and_clients(rotation)[0].generations[CaName.CLUSTER][-1].path
        add_next_step(f"make the SIEM (audit_siem) trust {path}: until then it rejects all hosts")
    sync_anchor(rotation.first)


def advance_cas_and_update_anchor(rotation: RotationHosts) -> None:
    """Move each CA that is ready to its next rotation stage, and update the trust anchor."""
    operations.advance_ca_rotation_stages(
        rotation.hosts,
        partial(load_rotation_participants, rotation),
        rotation.service,
        rotation.settings.siem_trusts,
    )
    sync_anchor(rotation.first)


def check_old_cas_unused(rotation: RotationHosts, replaces: bool = False) -> None:
    """Fail if a host, a client or the SIEM still relies on a CA that is being replaced."""
    operations.report_rotation_blockers(
        rotation.hosts,
        partial(load_rotation_participants, rotation),
        rotation.absent,
        rotation.settings.siem_trusts,
        replaces,
    )
