"""The parts of a CA rotation that run on the operator's machine: creating and advancing CA
generations.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence

from cryptography import x509
from pyinfra import host, logger, state
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.operations import Commands
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.facts import look
from strongbox.roles.tls.key_services.creation import destroy_commands
from strongbox.roles.tls.operations import keyring
from strongbox.roles.tls.pki import ca_lifecycle, manifest
from strongbox.roles.tls.pki.authority import Authorities, Authority, Stage
from strongbox.roles.tls.pki.issued_certificates import Identity
from strongbox.roles.tls.pki.profiles import AuthorityName
from strongbox.roles.tls.rotation.participants import successions
from strongbox.roles.tls.rotation.plan import SIEM, Succession
from strongbox.roles.tls.settings import TlsSettings
from strongbox.roles.tls.store_state import now
from strongbox.services.systemd import Service

Hosts = Mapping[str, HostCertificates]
# Reads the current CAs, and the records of the clients to which they issued certificates.
Load = Callable[[], tuple[Authorities, Sequence[Identity]]]

_SAID = {
    Stage.OFFERED: "is trusted by every host of this run, and issues client certificates",
    Stage.ISSUING: "issues all certificates from now on",
    Stage.RETIRED: "has no certificate in use any more",
}


@operation()
def on_this_machine(work: Callable[[], None]) -> Commands:
    """Call *work* on the operator's machine when this operation executes. Changes nothing on the
    host.
    """
    if state.is_executing:
        work()
    host.noop("nothing to do on the host")
    yield from ()


def announce_authorities(
    names: Sequence[AuthorityName],
    load: Load,
    settings: TlsSettings,
    lost: Collection[str] = (),
    anchors: Collection[x509.Certificate] = (),
) -> None:
    """Create the next generation of each named CA, and log the manifest entries that it signs for
    review.
    """
    for name in names:
        before = manifest.load(load()[0], name, now())
        if not before.signed and not before.authorities.successor(name):
            unverified = "; ".join(before.unsigned(before.contents | before.outputs()))
            logger.warning(
                f"{before.path} is signed now (commit it), taking on trust: {unverified}"
            )
        elif inherited := before.foreign_keys | before.outputs():
            # Anyone with the old CA's key could have signed these.
            logger.warning(
                f"the new {name} CA signs these too; review them: {'; '.join(inherited.values())}"
            )
        successor = ca_lifecycle.announce(
            load()[0], name, keyring(settings), now(), lost=lost, anchors=anchors,
            days=settings.authority_days, key_type=settings.key_type,
        )  # fmt: skip
        host.log(f"CA {name} g{successor.generation} was created: back up {successor.key_path}")


def replace_expired(load: Load, settings: TlsSettings) -> None:
    """Replace each expired CA with a new generation that issues immediately, and retire the old
    one.

    No staged rotation is needed, as peers already reject all certificates of an expired CA.
    """
    for name in load()[0].generations:
        if load()[0].expired(name, now()):
            announce_authorities([name], load, settings)
            ca_lifecycle.advance(load()[0].generations[name][-1], Stage.ISSUING)
            for old in load()[0].replaced(name):
                _tell_how_to_destroy(ca_lifecycle.advance(old, Stage.RETIRED), settings)


def advance_authorities(
    hosts: Hosts, load: Load, service: Callable[[str], Service], siem_trusts: str = ""
) -> None:
    """Move CA generations to the rotation stages that the current state of all hosts allows.

    :raises OperationError: if a CA could advance, but a service may not have loaded the stores on
        its disk.
    """
    rotations = _in_progress(hosts, load, siem_trusts)
    advances = any(rotation.advance() for rotation in rotations.values())
    # An unresponsive service may resume at any moment, with the stores that it loaded earlier.
    if stale_hosts := [name for name in hosts if advances and not service(name).uses_stores]:
        raise OperationError(
            f"{', '.join(stale_hosts)}: the service there may not have loaded the keystores and "
            "truststores on disk, so the CA rotation cannot continue: restart Kafka or ZooKeeper "
            "there with systemctl, one host at a time and only if the cluster stays available "
            "without it, then run again"
        )
    for name, rotation in rotations.items():
        for number, stage in rotation.changes():
            advanced = ca_lifecycle.advance(load()[0].generation(name, number), stage)
            host.log(f"CA {name} g{number} {_SAID[stage]}")
            if stage is Stage.RETIRED:
                _tell_how_to_destroy(advanced, next(iter(hosts.values())).settings)
            if (name, stage) == (AuthorityName.ZOOKEEPER, Stage.RETIRED):
                host.log(
                    "existing ZooKeeper connections stay open: if a key may have leaked, run sudo "
                    "systemctl restart zookeeper on each of its hosts, one at a time"
                )


def _tell_how_to_destroy(retired: Authority, settings: TlsSettings) -> None:
    if retired.reference:
        how = destroy_commands(retired.reference, settings.ca_key_services)
        host.log(f"the key of {retired.id} is no longer needed: {how}")
    elif settings.ca_key_service:
        host.log(f"the key of {retired.id} is no longer needed: remove {retired.key_path}")


def nobody_waits(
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
    problems, rotations = [], _in_progress(hosts, load, siem_trusts)
    if absent:
        effect = "They keep their certificates"
        if replaces or rotations:
            effect = "When they return, they refuse applications renewed under a new CA"
        host.log(
            f"skipped: {', '.join(sorted(absent))}. {effect} until a run updates them: as soon as "
            "they are back, run this again without rotate_without",
            logger.warning,
        )
    if behind := [
        f"    {name}: {base} has a certificate of {authority} g{item.stores[name, base].issued_by}"
        for authority, item in rotations.items()
        for name, base in item.behind(item.stores)
    ]:
        problems += [
            "a replaced CA is still trusted, as hosts use certificates that it issued. Their new "
            "ones are waiting for the external CA (strongbox help external-ca); when they are "
            "signed, run this again without rotate=ca:",
            *behind,
        ]
    waiting = [name for item in rotations.values() for name in item.waits_for()]
    if renew_commands := [command for command in waiting if command != SIEM]:
        problems += [
            "a CA that is being replaced is still needed by clients that have not been renewed. "
            "Renew each and deliver its bundle; when all use their new bundles, run this again "
            "without rotate=ca:",
            *(f"    {command}" for command in renew_commands),
            "    For a client that is no longer used: strongbox client -i INVENTORY --forget NAME",
            "    If a key has leaked and you cannot wait: strongbox help revocation",
        ]
    if SIEM in waiting:
        new = load()[0].generations[AuthorityName.CLUSTER][-1]
        problems += [
            "the SIEM (audit_siem) would reject the hosts' certificates from the new cluster CA. "
            f"Add a copy of {new.path} to the CAs that it trusts, keep the old CA there until the "
            "rotation has finished, and confirm that:",
            "    pyinfra INVENTORY deploys/rotate_certs.py "
            f"--data rotate_siem_trusts=cluster-g{new.generation}",
        ]
    if problems:
        raise OperationError("\n".join(problems))


def _in_progress(hosts: Hosts, load: Load, siem_trusts: str) -> dict[AuthorityName, Succession]:
    """Return the state of each CA that is being rotated. No host is queried if there is none."""
    authorities, issued = load()
    names = [name for name in authorities.generations if authorities.replacing(name)]
    if not names:
        return {}
    observed = {name: look(item).stores for name, item in hosts.items()}
    states = successions(authorities, hosts, observed, issued, now(), siem_trusts)
    return {name: states[name] for name in names}
