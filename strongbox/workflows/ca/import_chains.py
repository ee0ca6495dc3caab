"""Checks and stores the chains from the cluster's CAs to a company's root, for ``ca import``."""

from __future__ import annotations

import datetime
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography import x509

from strongbox.inventory.cluster import Cluster
from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import MIB, read_file
from strongbox.operator_io.printing import print_advice, print_line
from strongbox.operator_io.prompts import ask_to_confirm
from strongbox.operator_io.text import escape_unprintable
from strongbox.pki import certificate_profiles, external_ca, keystores, trust_anchor
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.cluster_cas import CertificateAuthority, RotationStage
from strongbox.pki.external_ca import Chain, ExternalCaError
from strongbox.pki.malformed_certificates import describe_malformed_certificate
from strongbox.pki.name_constraints import (
    propose_name_constraints,
)
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import ca_chain
from strongbox.roles.tls.keystore_diff import is_issued_by, summarize_chain
from strongbox.roles.tls.store_specs import StoreSpec
from strongbox.workflows.ca.server_certificates import (
    REQUESTS_FOLDER,
    list_server_stores,
    list_specs,
    list_unretired,
    load_directory,
)

_UNCHANGED = "Nothing was imported"


def import_chains(cluster: Cluster, delivered: dict[x509.Certificate, Path], *, yes: bool) -> None:
    """Store the chains that the certificates form. `delivered` has the file of each."""
    directory = load_directory(cluster)
    malformed = _remove_malformed(delivered, directory)
    try:
        paths = _validate_response(cluster, directory, delivered)
    except _ResponseError as error:  # a path may need one of them
        raise OperatorError("\n".join((*malformed, str(error)))) from None
    _warn("ignored, as no chain needs it", *malformed)

    stores = list_server_stores(cluster)
    weakened = _review_chains(cluster, stores, paths)
    _warn_of_unused_certificates(delivered, paths)
    new_paths = {ca: path for ca, path in paths.items() if ca.chain[-len(path) :] != path}
    _confirm_new_roots(directory, new_paths, yes=yes)
    if weakened and not yes:
        _confirm_weaker_chains(weakened)

    _store_chains(directory, new_paths, cluster.any_host.tls)

    for ca, path in paths.items():
        remark = "" if ca in new_paths else " (already imported)"
        print_line(f"{ca.id}: {summarize_chain(path)}{remark}")
    for ca in list_unretired(load_directory(cluster)):
        _warn(ca.id, *ca_chain.list_replaced_chain_warnings(ca, directory.now))
    _print_missing_chains(cluster, directory, stores, paths)
    deploy = "`strongbox run rotate-certs`" if cluster.brokers else "your deploy"
    print_advice(
        f"next: commit {directory.cas.folder} and {directory.anchor_path}, and run {deploy}",
        err=True,
    )


def _review_chains(
    cluster: Cluster, stores: Sequence[StoreSpec], paths: Mapping[CertificateAuthority, Chain]
) -> list[str]:
    """Print what each chain permits, and warn of anything beyond the request.

    Return the IDs of the CAs whose chain has warnings, while the one that it replaces has none.
    """
    weakened = []
    for ca, path in paths.items():
        requested = _read_requested_names(cluster, ca)
        if not requested:
            requested = propose_name_constraints(list_specs(cluster, stores, ca))
        print_line(f"{ca.id}: the chain {ca_chain.describe_chain_scope(path)}")
        chain_warnings = [*ca_chain.list_chain_warnings(ca.certificate, path, requested)]
        _warn(ca.id, *chain_warnings)
        if chain_warnings and _is_chained_as_requested(ca, requested):
            weakened.append(ca.id)
    print_line(f"note: {ca_chain.REMAINING_CLIENTS}", err=True)
    return weakened


def _warn_of_unused_certificates(
    delivered: Mapping[x509.Certificate, Path], paths: Mapping[CertificateAuthority, Chain]
) -> None:
    used = {certificate for path in paths.values() for certificate in path}
    for certificate in delivered.keys() - used:
        subject = certificate.subject.rfc4514_string()
        _warn(delivered[certificate], f"{subject} is in no chain, and ignored")


def _confirm_weaker_chains(ca_ids: Sequence[str]) -> None:
    question = f"Replace the chain of {', '.join(ca_ids)} despite the warnings (in scripts: -y)?"
    if not ask_to_confirm(question):
        raise OperatorError(
            f"the chain was not confirmed: have it signed as requested. {_UNCHANGED}"
        )


def _print_missing_chains(
    cluster: Cluster,
    directory: CaDirectory,
    stores: Sequence[StoreSpec],
    imported: Mapping[CertificateAuthority, Chain],
) -> None:
    """Name each CA that signs servers, and whose newest generation still has no chain."""
    for generations in directory.cas.generations.values():
        ca = generations[-1]
        if not ca.chain and ca not in imported and list_specs(cluster, stores, ca):
            print_line(
                f"{ca.id}: has no chain yet; for its CSR, run `strongbox ca request {ca.name}`"
            )


def _is_chained_as_requested(ca: CertificateAuthority, requested: x509.NameConstraints) -> bool:
    """Return whether the CA has a chain that gives no reason for a warning."""
    if not ca.chain:
        return False
    return not any(ca_chain.list_chain_warnings(ca.certificate, ca.chain, requested))


def _read_requested_names(
    cluster: Cluster, ca: CertificateAuthority
) -> x509.NameConstraints | None:
    """Return the name constraints of the CSR in the default folder, if the CA's key signed it."""
    file = Path(REQUESTS_FOLDER, cluster.name, f"{ca.id}.csr")
    with suppress(Exception):  # whatever is wrong with it, the inventory's names take its place
        request = x509.load_pem_x509_csr(read_file(file) if file.is_file() else b"")
        if request.public_key() == ca.certificate.public_key() and request.is_signature_valid:
            return request.extensions.get_extension_for_class(x509.NameConstraints).value
    return None


def _warn(subject: object, *warnings: str) -> None:
    for text in warnings:
        print_line(escape_unprintable(f"warning: {subject}: {text}"), err=True)


def read_certificates(file: Path) -> Chain:
    fix = f"name the certificates that your PKI team returned. {_UNCHANGED}"
    try:
        return keystores.parse_certificates_any_format(read_file(file, MIB))
    except OSError as error:
        raise OperatorError(f"{file}: {error.strerror}: {fix}") from None
    except keystores.StoreError as error:
        raise OperatorError(f"{file} {error}: {fix}") from None


def _remove_malformed(delivered: dict[x509.Certificate, Path], directory: CaDirectory) -> list[str]:
    """Remove and describe the unreadable certificates, but refuse one for a cluster's CA."""
    problems = []
    for certificate in [*delivered]:
        problem = describe_malformed_certificate(certificate)
        if not problem:
            continue
        file = delivered.pop(certificate)
        line = escape_unprintable(f"{file}: {problem}")
        if any(ca_chain.has_same_key(certificate, own) for own in directory.cas.all_certificates()):
            raise OperatorError(f"{line}. {_UNCHANGED}")
        problems.append(line)
    return problems


class _ResponseError(OperatorError):
    """The certificates that the PKI team returned form no usable chain."""


@dataclass(frozen=True)
class _Response:
    """The certificates that the PKI team returned, with what they are checked against.

    :param delivered: the file that each certificate came from.
    :param known: those certificates, and the ones in the chains that are already stored.
    :param issuers: the CAs that listeners trust for clients, by the file that lists them.
    """

    delivered: Mapping[x509.Certificate, Path]
    known: Sequence[x509.Certificate]
    issuers: Mapping[str, Chain]
    now: datetime.datetime


def _validate_response(
    cluster: Cluster, directory: CaDirectory, delivered: dict[x509.Certificate, Path]
) -> dict[CertificateAuthority, Chain]:
    """Return the path to a root of each CA that was signed, or raise with all problems."""
    cas = [*directory.cas.all_generations()]
    stores = list_server_stores(cluster)
    issuers = {
        store.issuers: external_ca.read_external_client_cas(store.issuers)
        for store in stores
        if store.issuers
    }
    stored = [certificate for ca in cas for certificate in ca.chain]
    known = [*dict.fromkeys((*delivered, *stored))]
    response = _Response(delivered=delivered, known=known, issuers=issuers, now=directory.now)

    paths: dict[CertificateAuthority, Chain] = {}
    problems: list[str] = []
    for ca in cas:
        path, ca_problems = _find_path(ca, list_specs(cluster, stores, ca), response)
        if path is not None:
            paths[ca] = path
        problems += [escape_unprintable(f"{ca.id}: {text}") for text in ca_problems if text]
    if problems:
        raise _ResponseError("\n".join(problems) + f". {_UNCHANGED}")
    if not paths:
        raise _ResponseError(
            f"no certificate in these files was signed for a CA of {cluster.name}: name the "
            f"responses to `strongbox ca request`, and check the inventory. {_UNCHANGED}"
        )
    return paths


def _find_path(
    ca: CertificateAuthority, specs: Sequence[certificate_profiles.LeafSpec], response: _Response
) -> tuple[Chain | None, list[str]]:
    """Return the CA's path to a root, if the response has one, and what is wrong with it."""
    signed = _select_cross_certificates(ca, response)
    problems = [*_describe_certificates_for_other_keys(ca, response)]
    if not signed:
        return None, problems
    file_names = dict.fromkeys(str(response.delivered[certificate]) for certificate in signed)
    files = " and ".join(file_names)
    if len(signed) > 1:
        problems.append(
            f"{len(signed)} certificates in {files} are for this CA: name only one, or ask "
            "for a file with only the current one"
        )
        return None, problems
    if ca.stage is RotationStage.RETIRED or not specs:
        problems.append(f"this CA is retired or signs no server: leave out {files}")
        return None, problems

    try:
        candidates = ca_chain.list_paths_to_roots(signed[0], response.known, response.now)
        flaws = {
            path: [*ca_chain.list_chain_problems(ca.certificate, path, specs, response.now)]
            for path in candidates
        }
        best = min(candidates, key=lambda path: len(flaws[path]))
        problems += flaws[best]
        # Whichever path is stored, the certificate is valid under each of these CAs.
        superiors = tuple(certificate for path in candidates for certificate in path)
        for file, trusted in response.issuers.items():
            problems.append(ca_chain.describe_trusted_superior(file, trusted, superiors))
    except ExternalCaError as error:
        return None, [*problems, str(error)]
    return best, problems


def _select_cross_certificates(
    ca: CertificateAuthority, response: _Response
) -> list[x509.Certificate]:
    """Return the certificates signed for the CA's key; expired ones only if there is no other."""
    signed = [
        certificate
        for certificate in response.delivered
        if ca_chain.is_cross_certificate(certificate, ca.certificate)
    ]
    without_links = [
        certificate
        for certificate in signed
        if not any(is_issued_by(certificate, other) for other in signed)
    ]
    unexpired = [
        certificate
        for certificate in without_links
        if response.now <= certificate.not_valid_after_utc
    ]
    return unexpired or without_links


def _describe_certificates_for_other_keys(
    ca: CertificateAuthority, response: _Response
) -> Iterator[str]:
    """Yield a problem for each certificate that has the CA's subject, but not its key."""
    own = ca.certificate
    for certificate, file in response.delivered.items():
        if certificate.subject == own.subject and not ca_chain.has_same_key(certificate, own):
            yield (
                f"{file} is for another key: have the CSR from `strongbox ca request` signed. "
                "If that was submitted, someone replaced it and can now issue certificates: have "
                f"{external_ca.describe_for_revocation(certificate)} revoked"
            )


def _confirm_new_roots(
    directory: CaDirectory, paths: dict[CertificateAuthority, Chain], *, yes: bool
) -> None:
    """Ask about each root that replaces another, or is a CA's first."""
    roots: dict[x509.Certificate, None] = {}
    for ca, path in paths.items():
        issuing = directory.cas.get_newest_at_rotation_stage(ca.name, RotationStage.ISSUING)
        previous_chain = ca.chain or issuing.chain
        if path[-1:] != previous_chain[-1:]:
            roots[path[-1]] = None
            if previous_chain:
                _warn(ca.id, "its root changes: clients must trust the new one first")
    for root in roots:
        name = escape_unprintable(root.subject.rfc4514_string())
        print_line(f"root {name}\n  sha256 {keystores.certificate_fingerprint(root)}")
        if not (yes or ask_to_confirm("Is this your company's root (in scripts: -y)?")):
            raise OperatorError(f"the root was not confirmed: check its fingerprint. {_UNCHANGED}")


def _store_chains(
    directory: CaDirectory, paths: dict[CertificateAuthority, Chain], settings: TlsSettings
) -> None:
    """Add the chains to the trust anchor, write them, and drop their predecessors from it."""
    chained = []
    for ca, path in paths.items():
        link: Chain = ()
        if ca_chain.needs_link(ca.certificate, path):
            link = (
                ca_chain.issue_link(ca.certificate, path, directory.keyring.get_private_key(ca)),
            )
        chained.append(replace(ca, chains={max(ca.chains, default=0) + 1: (*link, *path)}))

    def reload() -> CaDirectory:  # another command may have run during the confirmation
        return CaDirectory.load(settings, directory.cas.cluster, directory.now)

    with directory.lock():
        entries = (entry for ca in chained for entry in trust_anchor.make_chain_entry(ca))
        directory.write_anchor(reload().authenticate().entries.union(entries))
        for ca in chained:
            file = ca.get_chain_path(max(ca.chains))
            file.parent.mkdir(exist_ok=True)
            atomic_write.create_atomically(file, keystores.encode_pem_certificates(ca.chain), 0o644)
    reload().update_anchor()
