"""Creates CA generations and advances their rotation stages, on the operator's machine."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from pyinfra import host, state
from pyinfra.api.command import FunctionCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.approval import postpone_if_unattended
from strongbox.engine.changes import warn_of_destructive_change
from strongbox.engine.commands import Commands
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.run_options import split_option_value
from strongbox.pki import ca_lifecycle
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CertificateAuthority, ClusterCas, RotationStage
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.key_services.ca_key_creation import format_key_destroy_instructions
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.ca_chain import REQUEST_AND_IMPORT
from strongbox.roles.tls.facts import fetch_keystores_uncached
from strongbox.roles.tls.keystore_planning import get_renewal_reference_time
from strongbox.roles.tls.operations import get_shared_ca_keyring
from strongbox.roles.tls.rotation.ca_plan import COMPANY_ROOT, SIEM, CaRotationState
from strongbox.roles.tls.rotation.participants import build_ca_rotation_states
from strongbox.roles.tls.store_specs import HostCertificates
from strongbox.services.host.service_state import ServiceState

Hosts = Mapping[str, HostCertificates]
# Reads the current CAs, and the records of the clients to which they issued certificates.
Load = Callable[[], tuple[ClusterCas, Sequence[ClientIdentity]]]
_Rotations = Mapping[CaName, CaRotationState]

_STAGE_MESSAGES = {
    RotationStage.OFFERED: "is trusted by every host of this run, and issues client certificates",
    RotationStage.ISSUING: "issues all certificates from now on",
    RotationStage.RETIRED: "has no certificate in use any more",
}


@operation()
def run_on_operator_machine(
    work: Callable[[], None], is_change: Callable[[], bool] = lambda: False
) -> Commands:
    """Call *work* on the operator's machine when this operation executes. Changes nothing on the
    host.

    + is_change: whether *work* will change a CA. The run then asks first, and counts the step.
    """
    if is_change():
        yield FunctionCommand(lambda: None, (), {})  # only makes pyinfra count the step as a change
    else:
        host.noop("nothing to do on the host")
    if state.is_executing:
        work()


def create_successor_cas(
    names: Sequence[CaName],
    load: Load,
    settings: TlsSettings,
    lost: Collection[str] = (),
) -> None:
    """Create a replacement key and certificate for each named CA."""
    keyring, now = get_shared_ca_keyring(settings), get_renewal_reference_time()
    for name in names:
        successor = ca_lifecycle.create_next_ca_generation(
            load()[0],
            name,
            keyring,
            now,
            lost=lost,
            days=settings.ca_days,
            key_type=settings.key_type,
        )
        host.log(f"CA {name} g{successor.generation} was created")
        add_next_step(f"back up {successor.key_path}")
        add_next_step(f"commit {successor.path.parent}")
        add_next_step(f"commit {CaDirectory(load()[0], keyring, now).anchor_path}")


def replace_expired_cas(load: Load, settings: TlsSettings) -> None:
    """Replace each expired CA with a new generation that issues immediately, and retire the old
    one.

    No staged rotation is needed, as peers already reject all certificates of an expired CA.
    """
    for name in load()[0].generations:
        if load()[0].is_issuer_expired(name, get_renewal_reference_time()):
            create_successor_cas([name], load, settings)
            ca_lifecycle.set_rotation_stage(load()[0].generations[name][-1], RotationStage.ISSUING)
            for old in load()[0].list_superseded_generations(name):
                _add_key_destruction_step(
                    ca_lifecycle.set_rotation_stage(old, RotationStage.RETIRED), settings
                )


def _announce_retirement(name: CaName, what: str) -> bool:
    """Return whether this run retires the CA. An unattended renewal leaves that to an operator."""
    if postpone_if_unattended(what):
        return False
    is_selected = name in (split_option_value(host.data.get("rotate_ca")) or [name])
    warn_of_destructive_change(what, ("rotate=ca",) if is_selected else ())
    return True


def _announce_unused_cas(unused: Sequence[CertificateAuthority]) -> bool:
    what = "no host uses ZooKeeper, so the zookeeper CA is retired"
    return bool(unused) and _announce_retirement(CaName.ZOOKEEPER, what)


def retire_unused_cas(unused: Sequence[CertificateAuthority], settings: TlsSettings) -> None:
    """Retire CA generations that no host uses, without a successor."""
    if not _announce_unused_cas(unused):
        return
    for item in unused:
        retired = ca_lifecycle.set_rotation_stage(item, RotationStage.RETIRED)
        host.log(f"CA {item.name} g{item.generation} was retired")
        add_next_step(f"commit {item.path.parent}")
        _add_key_destruction_step(retired, settings)


def _announce_ca_retirement(name: CaName, generation: int) -> bool:
    return _announce_retirement(
        name, f"this run retires CA {name} g{generation}, and hosts then refuse its certificates"
    )


def can_advance_ca_rotation(hosts: Hosts, load: Load, siem_trusts: str = "") -> bool:
    """Return whether `advance_ca_rotation_stages` has a CA to move."""
    rotations = _fetch_rotations_in_progress(hosts, load, siem_trusts)
    return any(rotation.next_stage_change() for rotation in rotations.values())


def advance_ca_rotation_stages(
    hosts: Hosts, load: Load, service: Callable[[str], ServiceState], siem_trusts: str = ""
) -> None:
    """Move CA generations to the rotation stages that the current state of all hosts allows.

    :raises OperationError: if a CA could advance, but a service may not have loaded the stores on
        its disk.
    """
    rotations = _fetch_rotations_in_progress(hosts, load, siem_trusts)
    advances = any(rotation.next_stage_change() for rotation in rotations.values())
    # An unresponsive service may resume at any moment, with the stores that it loaded earlier.
    if stale_hosts := [
        name for name in hosts if advances and not service(name).has_current_keystores
    ]:
        raise OperationError(
            f"{', '.join(stale_hosts)}: the service there may not have loaded the keystores and "
            "truststores on disk, so the CA rotation cannot continue: restart Kafka or ZooKeeper "
            "there with systemctl, one host at a time and only if the cluster stays available "
            "without it, then run again"
        )
    for name, rotation in rotations.items():
        for number, stage in rotation.list_possible_stage_changes():
            if stage is RotationStage.RETIRED and not _announce_ca_retirement(name, number):
                continue
            advanced = ca_lifecycle.set_rotation_stage(
                load()[0].get_generation(name, number), stage
            )
            host.log(f"CA {name} g{number} {_STAGE_MESSAGES[stage]}")
            add_next_step(f"commit {advanced.path.parent}")
            if stage is RotationStage.RETIRED:
                _add_key_destruction_step(advanced, next(iter(hosts.values())).settings)
            if (name, stage) == (CaName.ZOOKEEPER, RotationStage.RETIRED):
                add_next_step(
                    "unless this run has restarted ZooKeeper, its connections stay open: if a key "
                    "may have leaked, run sudo systemctl restart zookeeper on each of its hosts, "
                    "one at a time"
                )
    if advances:
        _add_old_key_setting_steps(load()[0], next(iter(hosts.values())).settings)


def _add_old_key_setting_steps(cas: ClusterCas, settings: TlsSettings) -> None:
    """Tell the operator to remove the settings for places that no longer hold a CA's key."""
    in_use = {
        item.reference.kind if item.reference else "file"
        for item in cas.all_generations()
        if item.stage is not RotationStage.RETIRED
    }
    if settings.ca_old_key_files and "file" not in in_use:
        add_next_step("then remove tls_ca_old_key_files from the settings")
    old = {item.kind for item in settings.ca_old_key_services}
    if old and in_use.isdisjoint(old):
        add_next_step("then remove tls_ca_old_key_services from the settings")


def _add_key_destruction_step(retired: CertificateAuthority, settings: TlsSettings) -> None:
    if retired.reference:
        how = format_key_destroy_instructions(retired.reference, settings.ca_key_services)
        add_next_step(f"the key of {retired.id} is no longer needed: {how}")
    elif settings.ca_key_service:
        add_next_step(f"the key of {retired.id} is no longer needed: remove {retired.key_path}")


def report_rotation_blockers(
    hosts: Hosts,
    load: Load,
    absent: Collection[str] = (),
    siem_trusts: str = "",
    replaces: bool = False,
) -> None:
    """Warn about skipped hosts, and fail if the rotation of a CA cannot finish yet.

    :param replaces: whether this run works on the replacement of a CA.
    :raises OperationError: while clients, the SIEM, or hosts that wait for an external CA still
        rely on the old CA.
    """
    rotations = _fetch_rotations_in_progress(hosts, load, siem_trusts)
    if absent and (replaces or rotations):
        add_next_step(
            f"skipped: {', '.join(sorted(absent))}. When they return, they refuse applications "
            "renewed under a new CA until a run updates them: as soon as they are back, run this "
            "again without rotate_without"
        )
    problems = [
        *_describe_hosts_awaiting_external_ca(rotations),
        *_describe_blocking_clients(rotations),
        *_describe_missing_chains(rotations),
        *_describe_blocking_siem(rotations, load),
    ]
    if problems:
        raise OperationError("\n".join(problems))


def _describe_hosts_awaiting_external_ca(rotations: _Rotations) -> Iterator[str]:
    lines = []
    for ca_name, rotation in rotations.items():
        for name, base in rotation.find_holders_of_old_ca_certs(rotation.stores):
            generation = rotation.stores[name, base].issued_by
            lines.append(f"    {name}: {base} has a certificate of {ca_name} g{generation}")
    if lines:
        yield (
            "a replaced CA is still trusted, as hosts use certificates that it issued. Their new "
            "ones are waiting for the external CA (strongbox help external-ca); when they are "
            "signed, run this again without rotate=ca:"
        )
        yield from lines


def _describe_blocking_clients(rotations: _Rotations) -> Iterator[str]:
    connections, renew_commands = [], []
    for rotation in rotations.values():
        for name in rotation.clients_blocking_rotation():
            if rotation.identities[name].is_connection:
                connections.append(name)
            elif name not in (SIEM, COMPANY_ROOT):
                renew_commands.append(name)  # a client is listed by the command that renews it
    if connections:
        yield (
            "a CA that is being replaced is still needed by clients that were renewed, but use "
            "their old bundles. Restart each with its new bundle, then run this again without "
            "rotate=ca:"
        )
        yield from (f"    {name}" for name in connections)
        yield "    To cut one off: strongbox revoke -i INVENTORY NAME --superseded"
    if renew_commands:
        yield (
            "a CA that is being replaced is still needed by clients that have not been renewed. "
            "Renew each and deliver its bundle; when all use their new bundles, run this again "
            "without rotate=ca:"
        )
        yield from (f"    {command}" for command in renew_commands)
        yield "    For a client that is no longer used: strongbox clients forget -i INVENTORY NAME"
        yield "    If a key has leaked and you cannot wait: strongbox help revocation"


def _describe_missing_chains(rotations: _Rotations) -> Iterator[str]:
    unsigned = [
        f"{name}-g{max(rotation.stages)}"
        for name, rotation in rotations.items()
        if COMPANY_ROOT in rotation.clients_blocking_rotation()
    ]
    if unsigned:
        yield (
            f"clients that trust only the company's root would reject {', '.join(unsigned)}: "
            f"{REQUEST_AND_IMPORT}. Then run this again without rotate=ca."
        )
        yield "    If a key has leaked and you cannot wait, add --data rotate_without_chain=true"


def _describe_blocking_siem(rotations: _Rotations, load: Load) -> Iterator[str]:
    if not any(SIEM in rotation.clients_blocking_rotation() for rotation in rotations.values()):
        return
    cas, _ = load()
    new = cas.generations[CaName.CLUSTER][-1]
    yield (
        "the SIEM (audit_siem) would reject the hosts' certificates from the new cluster CA. "
        f"Add a copy of {new.path} to the CAs that it trusts, keep the old CA there until the "
        "rotation has finished, and confirm that:"
    )
    yield (f"    strongbox run rotate-certs --rotate-siem-trusts cluster-g{new.generation}")


def _fetch_rotations_in_progress(
    hosts: Hosts, load: Load, siem_trusts: str
) -> dict[CaName, CaRotationState]:
    """Return the state of each CA that is being rotated. No host is queried if there is none."""
    cas, issued = load()
    names = [name for name in cas.generations if cas.is_rotating(name)]
    if not names:
        return {}
    reports = {name: fetch_keystores_uncached(item) for name, item in hosts.items()}
    observed = {name: item.stores for name, item in reports.items()}
    uses = [use for item in reports.values() for use in item.uses]
    states = build_ca_rotation_states(
        cas, hosts, observed, issued, get_renewal_reference_time(), siem_trusts, uses
    )
    return {name: states[name] for name in names}
