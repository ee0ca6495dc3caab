"""Deploy steps that validate and write a host's keystores and truststores, and remove old ones."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from pyinfra import logger
from pyinfra.api.operation import operation

from strongbox.compat.arguments import formerly
from strongbox.engine.operations import Commands
from strongbox.engine.session import options
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls import trust_anchors
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.csr import all_are_signed
from strongbox.roles.tls.facts import stores_question
from strongbox.roles.tls.manifest_signing import sign_ca_directory
from strongbox.roles.tls.operations import key_and_trust_stores, keyring, only_wanted
from strongbox.roles.tls.pki import authority
from strongbox.roles.tls.pki.authority import Authorities
from strongbox.roles.tls.pki.manifest import Manifest
from strongbox.roles.tls.pki.profiles import AuthorityName
from strongbox.roles.tls.plan import Decision
from strongbox.roles.tls.settings import TlsSettings
from strongbox.roles.tls.store_diff import StoreObservation
from strongbox.roles.tls.store_state import (
    CertificateError,
    Reading,
    found,
    now,
    reading,
    strangers,
)

question = stores_question  # its former name


def distribute_stores(certificates: HostCertificates) -> None:
    """Write the host's keystores and truststores that are missing, incorrect or due for renewal.

    CA keys are opened before anything is changed on any host, and only if a certificate must be
    issued or the host gains a CA that nothing else authenticates. So a dry run, and a run that
    changes nothing, need no passphrase.
    """
    before = reading(certificates)
    refuse_strangers(certificates, before.seen.stores)
    refuse_answers(certificates, before.decisions)
    issuers = {
        decision.wanted.spec.authority
        for decision in before.decisions.values()
        if decision.issue and not decision.wanted.external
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
    """Check that the CA directory on the operator's machine matches the CAs that the host uses.

    :raises CertificateError: if the directory belongs to another cluster, is a copy from before a
        CA rotation, or fails authentication.
    """
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    for base, mismatch in strangers(certificates, seen, authorities, now()).items():
        if mismatch:
            raise CertificateError(
                f"{certificates.name}: {base} {mismatch}: put the newest copy of this cluster's "
                f"CA directory into {authorities.folder}. If it is lost, or this host is moving "
                "here from another cluster, see `strongbox help rotation`. Nothing was changed on "
                "any host"
            )
    _authenticate(certificates, seen, authorities)


def _authenticate(
    certificates: HostCertificates, seen: trust_anchors.Seen, authorities: Authorities
) -> list[Manifest]:
    """Authenticate the manifests of the host's CAs, and return them.

    A dry run opens no CA key, and only warns about a CA that the host's trust anchors do not cover.
    """
    try:
        manifests = trust_anchors.manifests(certificates, seen, authorities, now())
        for ca_manifest, trusted in () if options().dry else manifests:
            ca_manifest.prove(keyring(certificates.settings), trusted)
    except OperatorError as error:
        message = f"{certificates.name}: {error}. Nothing was changed on any host"
        raise CertificateError(message) from None
    unproven = [ca for ca_manifest, trusted in manifests for ca in ca_manifest.unproven(trusted)]
    for ca in unproven if options().dry and any(store.trusted for store in seen.values()) else ():
        logger.warning(
            f"{certificates.name}: no CA that it trusts has signed {ca.path}: without --dry, the "
            "run is refused unless "
            + ("a key service has its key" if ca.reference else "the passphrase decrypts its key")
        )
    return [ca_manifest for ca_manifest, _ in manifests]


def proven_manifest(certificates: HostCertificates, name: AuthorityName) -> Manifest:
    """Return the manifest of one of the host's CAs, authenticated with the host's stores as the
    trust anchor.
    """
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    manifests = _authenticate(certificates, found(certificates).stores, authorities)
    return next(item for item in manifests if item.name is name)


def open_signing_keys(certificates: HostCertificates, manifest: Manifest) -> None:
    """Decrypt the keys that sign a new entry of the manifest, before anything is changed."""
    if manifest.signed:
        open_keys(certificates, [manifest.name], lost=[item.id for item in manifest.lost])


@formerly(name="certificates")
def refuse_answers(certificates: HostCertificates | str, due: Mapping[str, Decision]) -> None:
    """Raise CertificateError if a certificate returned by an external CA cannot be used."""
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
    """Open the private keys of the named CAs, so that a failure comes before any host is changed.

    Does nothing in a dry run.

    :param lost: IDs of CA generations to skip, because their keys are lost.
    """
    if options().dry:
        return
    if isinstance(certificates, TlsSettings):
        settings = certificates
    else:
        settings, cluster = certificates.settings, certificates.cluster
    try:
        authorities = authority.load(settings.authority_dir, cluster)
        for name in names:
            for ca in (authorities.current(name, now()), authorities.successor(name)):
                if ca and ca.id not in lost:
                    keyring(settings).key(ca)
    except OperatorError as error:
        raise CertificateError(f"{error}; nothing was changed on any host") from None


def remove_old_stores(certificates: HostCertificates) -> None:
    """Remove undeclared stores and files of the other store type, then fail if a CSR went unsigned.

    Call this only when no process uses the old files: a running one reads them again whenever it
    reconnects.
    """
    before = reading(certificates)
    other_stores_absent(name="TLS: remove old stores", certificates=certificates, before=before)
    all_are_signed(name="TLS: every certificate was signed", certificates=certificates)


@operation()
def other_stores_absent(certificates: HostCertificates, before: Reading) -> Commands:
    """Remove the host's unused stores, and files that are not of their store's declared type."""
    decisions = before.decisions.items()
    old = {
        base: certificates.type_of(base)
        for base, decision in decisions
        if decision.remove_left_over
    }
    yield from only_wanted(old, before.seen.unused)
