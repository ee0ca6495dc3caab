"""``strongbox ca request`` and ``ca import``: chain the cluster's CAs to a company's root."""

from __future__ import annotations

import datetime
import ipaddress
import re
import textwrap
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import click
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.cli.command_group import CliError, echo_advice
from strongbox.cli.common import ask_to_confirm, inventory_option, load_cluster_for_cli
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io import atomic_write
from strongbox.operator_io.limited_read import MIB, read_file
from strongbox.operator_io.text import escape_unprintable
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import external_ca, keystores, private_keys, trust_anchor
from strongbox.pki.ca_directory import CaDirectory
from strongbox.pki.cluster_cas import CertificateAuthority, RotationStage
from strongbox.pki.external_ca import Chain, ExternalCaError
from strongbox.pki.malformed_certificates import describe_malformed_certificate
from strongbox.pki.name_constraints import (
    add_subject_constraints,
    format_name,
    propose_name_constraints,
)
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls import ca_chain
from strongbox.roles.tls.crypto_assets import describe_ca_key_location, describe_ca_key_protection
from strongbox.roles.tls.keystore_diff import find_extension, is_issued_by, summarize_chain
from strongbox.roles.tls.store_specs import StoreSpec

_REQUESTS_FOLDER = "ca-requests"
_UNCHANGED = "Nothing was imported"


@click.command(name="request")
@inventory_option
@click.argument("names", metavar="[CA]...", nargs=-1)
@click.option(
    "--out",
    default=_REQUESTS_FOLDER,
    show_default=True,
    type=click.Path(path_type=Path),
    help="Write the files to a subfolder of this folder, named after the cluster.",
)
@click.option(
    "--permit",
    multiple=True,
    metavar="NAME",
    help="A further domain or network for the name constraints, such as 10.8.0.0/16. Repeatable.",
)
def ca_request(inventory: str, names: Sequence[str], out: Path, permit: Sequence[str]) -> None:
    """Write CSRs with which your company signs the cluster's CAs.

    Each CSR comes with a text for the PKI team: path length, usages, and name constraints that fit
    the inventory. By default there is one for the newest generation of each CA that signs servers;
    CA selects one, such as clients or clients-g1. Needs the CA passphrase or key service. Contacts
    no host. See `strongbox help company-root`.

    \b
    Example:
      strongbox ca request --permit 10.8.0.0/16
    """
    permitted = [*map(_parse_permitted_name, permit)]
    cluster = load_cluster_for_cli(inventory)
    directory = _load_directory(cluster)
    stores = _list_server_stores(cluster)
    usable = [ca for ca in _list_unretired(directory) if _list_specs(cluster, stores, ca)]
    newest = {str(ca.name): ca for ca in usable}
    choices = newest | {ca.id: ca for ca in usable}
    files = {}
    for name in names or newest:
        ca = choices.get(name)
        if not ca:
            raise CliError(
                f"{name!r} is no CA that signs servers: choose from {', '.join(choices)}"
            )
        specs = _list_specs(cluster, stores, ca)
        constraints = propose_name_constraints(specs, permitted)
        constraints = add_subject_constraints(constraints, ca.certificate, specs)
        key = directory.keyring.get_private_key(ca.require_within_validity(directory.now))
        request = ca_chain.build_ca_request(ca.certificate, key, constraints)
        files[f"{ca.id}.csr"] = request.public_bytes(Encoding.PEM)
        files[f"{ca.id}.txt"] = _describe_request(ca, constraints, cluster.any_host.tls).encode()
    folder = out / cluster.name
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, content in files.items():
            atomic_write.write_atomically(folder / name, content, 0o644)
            click.echo(folder / name)
    except OSError as error:
        raise CliError(f"{folder}: {error.strerror}: choose another --out") from None
    click.echo(
        "next: send these to your PKI team, then run `strongbox ca import FILE...` with the signed "
        "certificates, the intermediate CAs and the root",
        err=True,
    )


def _parse_permitted_name(text: str) -> x509.GeneralName:
    if re.fullmatch(r"([a-z0-9-]{1,63}\.)*[a-z][a-z0-9-]{0,62}", text.lower()):
        return x509.DNSName(text.lower())
    try:
        return x509.IPAddress(ipaddress.ip_network(text))
    except ValueError:
        raise CliError(
            f"--permit {text!r}: give one domain such as kafka.example.com, which includes its "
            "subdomains, or one network such as 10.8.0.0/16"
        ) from None


def _describe_request(
    ca: CertificateAuthority, constraints: x509.NameConstraints, settings: TlsSettings
) -> str:
    own = ca.certificate
    key_id = find_extension(own, x509.SubjectKeyIdentifier)
    assert key_id is not None
    protection = describe_ca_key_protection(ca, settings.ca_key_services)
    return f"""\
Request for a subordinate CA certificate: {ca.id}.csr

Purpose              Issues TLS certificates within one Apache Kafka cluster
Subject              {own.subject.rfc4514_string()}
Key                  {private_keys.detect_key_type(own.public_key())}
Key SHA-256          {private_keys.spki_sha256(own)}
Key identifier       {key_id.digest.hex(":")}
Key storage          {describe_ca_key_location(ca)}; protected by {protection}
Basic constraints    CA:TRUE, path length 0 (critical)
Key usage            keyCertSign, cRLSign (critical)
Extended key usage   serverAuth
Name constraints     Not critical; subjects are directoryName subtrees, with O encoded first
Permitted names      {", ".join(map(format_name, constraints.permitted_subtrees or ()))}
Excluded names       {", ".join(map(format_name, constraints.excluded_subtrees or ())) or "none"}
Validity             Any; the key is replaced by {own.not_valid_after_utc:%Y-%m-%d}
Issued certificates  Valid for {settings.leaf_days} days by default; no CRL or OCSP is published

This CA already exists, so please keep the CSR's key identifier, and its subject with the same
order and encoding. If the subject must change, allow path length 1: the CA then certifies its
present subject under the new one. Please return the intermediate CAs and the root too.

This CA also signs client certificates, which must not be valid elsewhere. Please keep both the
extended key usage, for Go and OpenSSL, and the constraints on subjects, for Java. If the name
constraints must be critical, Go clients that trust only your root cannot connect to this cluster.

{textwrap.fill(ca_chain.REMAINING_CLIENTS, 97)}
"""


@click.command(name="import")
@inventory_option
@click.argument(
    "files", metavar="FILE...", nargs=-1, required=True, type=click.Path(path_type=Path)
)
@click.option("-y", "--yes", is_flag=True, help="Accept a new root, or new warnings, unasked.")
def ca_import(inventory: str, files: Sequence[Path], yes: bool) -> None:
    """Store the chains from the cluster's CAs to your company's root.

    The files hold the certificates signed for `strongbox ca request`, the intermediate CAs and the
    root: PEM, DER or PKCS#7, in any order. If anything is wrong, nothing is stored. Shows what each
    chain permits, and warns of anything beyond the request. The next deploy has the servers present
    the chains, without a restart. Contacts no host.

    \b
    Example:
      strongbox ca import cluster-g1.p7b clients-g1.p7b
    """
    with warnings.catch_warnings():
        # cryptography warns of what clients accept, such as a root with the serial number 0.
        warnings.filterwarnings("ignore", "Parsed a (negative )?serial|Attribute's length")
        _import_chains(inventory, files, yes=yes)


def _import_chains(inventory: str, files: Sequence[Path], *, yes: bool) -> None:
    delivered = {certificate: file for file in files for certificate in _read_certificates(file)}
    cluster = load_cluster_for_cli(inventory)
    directory = _load_directory(cluster)
    malformed = _remove_malformed(delivered, directory)
    try:
        paths = _validate_response(cluster, directory, delivered)
    except CliError as error:  # a path may need one of them
        raise CliError("\n".join((*malformed, error.message))) from None
    _warn("ignored, as no chain needs it", *malformed)

    stores = _list_server_stores(cluster)
    weakened = _review_chains(cluster, stores, paths)
    _warn_of_unused_certificates(delivered, paths)
    new_paths = {ca: path for ca, path in paths.items() if ca.chain[-len(path) :] != path}
    _confirm_new_roots(directory, new_paths, yes=yes)
    if weakened and not yes:
        _confirm_weaker_chains(weakened)

    _store_chains(directory, new_paths, cluster.any_host.tls)

    for ca, path in paths.items():
        remark = "" if ca in new_paths else " (already imported)"
        click.echo(f"{ca.id}: {summarize_chain(path)}{remark}")
    for ca in _list_unretired(_load_directory(cluster)):
        _warn(ca.id, *ca_chain.list_replaced_chain_warnings(ca, directory.now))
    _print_missing_chains(cluster, directory, stores, paths)
    deploy = "`strongbox run rotate-certs`" if cluster.brokers else "your deploy"
    echo_advice(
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
            requested = propose_name_constraints(_list_specs(cluster, stores, ca))
        click.echo(f"{ca.id}: the chain {ca_chain.describe_chain_scope(path)}")
        chain_warnings = [*ca_chain.list_chain_warnings(ca.certificate, path, requested)]
        _warn(ca.id, *chain_warnings)
        if chain_warnings and _is_chained_as_requested(ca, requested):
            weakened.append(ca.id)
    click.echo(f"note: {ca_chain.REMAINING_CLIENTS}", err=True)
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
        raise CliError(f"the chain was not confirmed: have it signed as requested. {_UNCHANGED}")


def _print_missing_chains(
    cluster: Cluster,
    directory: CaDirectory,
    stores: Sequence[StoreSpec],
    imported: Mapping[CertificateAuthority, Chain],
) -> None:
    """Name each CA that signs servers, and whose newest generation still has no chain."""
    for generations in directory.cas.generations.values():
        ca = generations[-1]
        if not ca.chain and ca not in imported and _list_specs(cluster, stores, ca):
            click.echo(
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
    file = Path(_REQUESTS_FOLDER, cluster.name, f"{ca.id}.csr")
    with suppress(Exception):  # whatever is wrong with it, the inventory's names take its place
        request = x509.load_pem_x509_csr(read_file(file) if file.is_file() else b"")
        if request.public_key() == ca.certificate.public_key() and request.is_signature_valid:
            return request.extensions.get_extension_for_class(x509.NameConstraints).value
    return None


def _warn(subject: object, *warnings: str) -> None:
    for text in warnings:
        click.echo(escape_unprintable(f"warning: {subject}: {text}"), err=True)


def _read_certificates(file: Path) -> Chain:
    fix = f"name the certificates that your PKI team returned. {_UNCHANGED}"
    try:
        return keystores.parse_certificates_any_format(read_file(file, MIB))
    except OSError as error:
        raise CliError(f"{file}: {error.strerror}: {fix}") from None
    except keystores.StoreError as error:
        raise CliError(f"{file} {error}: {fix}") from None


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
            raise CliError(f"{line}. {_UNCHANGED}")
        problems.append(line)
    return problems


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
    stores = _list_server_stores(cluster)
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
        path, ca_problems = _find_path(ca, _list_specs(cluster, stores, ca), response)
        if path is not None:
            paths[ca] = path
        problems += [escape_unprintable(f"{ca.id}: {text}") for text in ca_problems if text]
    if problems:
        raise CliError("\n".join(problems) + f". {_UNCHANGED}")
    if not paths:
        raise CliError(
            f"no certificate in these files was signed for a CA of {cluster.name}: name the "
            f"responses to `strongbox ca request`, and check the inventory. {_UNCHANGED}"
        )
    return paths


def _find_path(
    ca: CertificateAuthority, specs: Sequence[profiles.LeafSpec], response: _Response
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
        click.echo(f"root {name}\n  sha256 {keystores.certificate_fingerprint(root)}")
        if not (yes or ask_to_confirm("Is this your company's root (in scripts: -y)?")):
            raise CliError(f"the root was not confirmed: check its fingerprint. {_UNCHANGED}")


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


def _load_directory(cluster: Cluster) -> CaDirectory:
    settings = cluster.any_host.tls
    if not settings.ca_chains:
        raise CliError("tls_ca_chains is False, so servers present no chain: remove that setting")
    directory = CaDirectory.load(settings, cluster.name, datetime.datetime.now(datetime.UTC))
    directory.authenticate()
    return directory


def _list_unretired(directory: CaDirectory) -> list[CertificateAuthority]:
    return [ca for ca in directory.cas.all_generations() if ca.stage is not RotationStage.RETIRED]


def _list_server_stores(cluster: Cluster) -> list[StoreSpec]:
    from strongbox.wiring import get_host_context  # slow, and no other `ca` command needs it

    stores: list[StoreSpec] = []
    for name, node in cluster.nodes.items():
        if cluster.brokers:
            stores += get_host_context(cluster, name).certificates.stores.values()
        else:  # single roles, whose arguments are not in the inventory
            names = cluster.name, node.common.hostname, node.common.addresses
            client = profiles.broker_client_listener(*names, node.tls.extra_names)
            stores += map(StoreSpec, (profiles.broker_internal(*names), client))
    return [store for store in stores if profiles.SERVER_AUTH in store.spec.usages]


def _list_specs(
    cluster: Cluster, stores: Sequence[StoreSpec], ca: CertificateAuthority
) -> list[profiles.LeafSpec]:
    """Return the servers' certificates that would come with the CA's chain."""
    is_used = cluster.any_host.tls.uses_ca_chain(ca.name)
    return [store.spec for store in stores if is_used and store.spec.authority is ca.name]
