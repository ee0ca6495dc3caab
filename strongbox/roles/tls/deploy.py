"""Gives every store of a host the key, certificate and trusted authorities it must have."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pyinfra import logger
from pyinfra.api.operation import operation

from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.former import formerly
from strongbox.roles.common.operations import Commands
from strongbox.roles.common.session import options
from strongbox.roles.tls import anchors, authority
from strongbox.roles.tls.authority import Authorities
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.facts import stores_question
from strongbox.roles.tls.findings import StoreObservation
from strongbox.roles.tls.leaf import AuthorityName
from strongbox.roles.tls.manifest import Manifest
from strongbox.roles.tls.operations import key_and_trust_stores, keyring, only_wanted
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.reading import CertificateError, Reading, found, now, reading, strangers
from strongbox.roles.tls.requests import all_are_signed
from strongbox.roles.tls.settings import TlsSettings
from strongbox.roles.tls.signing import sign_ca_directory

question = stores_question  # its former name


def distribute_stores(certificates: HostCertificates) -> None:
    """Writes what is missing, wrong or due.

    An authority's key is opened before anything is changed on any host, and only when a certificate
    must be issued or the host gains a CA that nothing else proves: a run that changes nothing, and
    a dry run, need no passphrase.
    """
    before = reading(certificates)
    refuse_strangers(certificates, before.seen.stores)
    refuse_answers(certificates, before.decisions)
    issuers = {
        item.wanted.spec.authority
        for item in before.decisions.values()
        if item.issue and not item.wanted.external
    }
    open_keys(certificates, issuers)
    sign_ca_directory(certificates)
    key_and_trust_stores(
        name="TLS: keys, certificates and truststores",
        certificates=certificates,
        read=lambda: before,
    )


@formerly("name", "certificates", "seen")
def refuse_strangers(certificates: HostCertificates, seen: Mapping[str, StoreObservation]) -> None:
    """
    :raises CertificateError: when the cluster has other authorities than this machine: its folder
        is another cluster's, or a copy from before one was replaced. Also when the folder fails
        authentication.
    """
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    for base, stranger in strangers(certificates, seen, authorities, now()).items():
        if stranger:
            raise CertificateError(
                f"{certificates.name}: {base} {stranger}: put the newest copy of this cluster's "
                f"CA directory into {authorities.folder}. If it is lost, or this host is moving "
                "here from another cluster, see `strongbox help rotation`. Nothing was changed on "
                "any host"
            )
    _authenticate(certificates, seen, authorities)


def _authenticate(
    certificates: HostCertificates, seen: anchors.Seen, authorities: Authorities
) -> list[Manifest]:
    """Return the proven manifests of the host's CAs. A dry run warns if it cannot prove one."""
    try:
        manifests = anchors.manifests(certificates, seen, authorities, now())
        for own, trusted in () if options().dry else manifests:
            own.prove(keyring(certificates.settings), trusted)
    except OperatorError as error:
        said = f"{certificates.name}: {error}. Nothing was changed on any host"
        raise CertificateError(said) from None
    unproven = [item for own, trusted in manifests for item in own.unproven(trusted)]
    for item in unproven if options().dry and any(store.trusted for store in seen.values()) else ():
        logger.warning(
            f"{certificates.name}: no CA that it trusts has signed {item.path}: without --dry, the "
            "run is refused unless "
            + ("a key service has its key" if item.reference else "the passphrase decrypts its key")
        )
    return [own for own, _ in manifests]


def proven_manifest(certificates: HostCertificates, name: AuthorityName) -> Manifest:
    """Return the manifest of one of the host's CAs, with the host's stores as the trust anchor."""
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    manifests = _authenticate(certificates, found(certificates).stores, authorities)
    return next(item for item in manifests if item.name is name)


def open_signing_keys(certificates: HostCertificates, manifest: Manifest) -> None:
    """Decrypt the keys that sign a new entry of the manifest, before anything is changed."""
    if manifest.signed:
        open_keys(certificates, [manifest.name], lost=[item.id for item in manifest.lost])


@formerly(name="certificates")
def refuse_answers(certificates: HostCertificates | str, due: Mapping[str, Decision]) -> None:
    """:raises CertificateError: when what an authority outside has signed cannot be used."""
    name = certificates if isinstance(certificates, str) else certificates.name
    for base, decision in due.items():
        if decision.refused:
            raise CertificateError(
                f"{name}: {base}: {decision.waits}. Nothing was changed on any host"
            )


@formerly("certificates", "cluster", "names", settings="certificates")
def open_keys(
    certificates: HostCertificates | TlsSettings,
    names: Collection[AuthorityName],
    *,
    cluster: str = "",
    lost: Collection[str] = (),
) -> None:
    """Opens the keys of those authorities before anything is changed; a dry run needs none."""
    if options().dry:
        return
    if isinstance(certificates, TlsSettings):
        settings = certificates
    else:
        settings, cluster = certificates.settings, certificates.cluster
    try:
        authorities = authority.load(settings.authority_dir, cluster)
        for name in names:
            for item in (authorities.current(name, now()), authorities.successor(name)):
                if item and item.id not in lost:
                    keyring(settings).key(item)
    except OperatorError as error:
        raise CertificateError(f"{error}; nothing was changed on any host") from None


def remove_old_stores(certificates: HostCertificates) -> None:
    """Removes stores that are no longer wanted, or not of that kind; called when nothing uses them
    any more.

    A process that still runs with the old ones reads them again whenever it reconnects.
    """
    before = reading(certificates)
    other_stores_absent(name="TLS: remove old stores", certificates=certificates, before=before)
    all_are_signed(name="TLS: every certificate was signed", certificates=certificates)


@operation()
def other_stores_absent(certificates: HostCertificates, before: Reading) -> Commands:
    """
    Removes stores that nothing uses, and the files of others that are not of the wanted kind.
    """
    decisions = before.decisions.items()
    old = {base: certificates.type_of(base) for base, it in decisions if it.remove_left_over}
    yield from only_wanted(old, before.seen.unused)
