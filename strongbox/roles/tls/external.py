"""Authorities outside: for what brokers show to applications, and for applications themselves.

``<authorities' folder>/external/`` is where the two sides meet. ``trusted.pem`` holds the roots by
which applications know the brokers. ``<host>.csr`` is what a host asks for, and ``<host>.crt`` the
answer: its certificate and the ones between it and a root, in any order. All of it is public.

The private key is made on the host and stays there. No listener trusts that authority, so whoever
else it signs for gets in nowhere; Connect workers trust it for brokers, as applications do.
`issuers` are others, whom a listener trusts when it is declared so.
"""

from __future__ import annotations

import datetime
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID
from cryptography.x509.verification import (
    Criticality,
    ExtensionPolicy,
    Policy,
    PolicyBuilder,
    Store,
    VerificationError,
)

from strongbox.roles.common import files
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.text import decode
from strongbox.roles.tls import algorithms, keys, stores
from strongbox.roles.tls.identities import Identity
from strongbox.roles.tls.leaf import LeafSpec, general_name
from strongbox.roles.tls.stores import StoreError

FOLDER = "external"
ROOTS = "trusted.pem"
SERVER_PROFILE = "have the CA revoke it, and sign with a TLS server profile"


def _signs(_: Policy, issuer: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage and not usage.key_cert_sign:
        raise ValueError(
            f"{issuer.subject.rfc4514_string()}, a CA in its chain, lacks the key usage keyCertSign"
        )


def _for_servers(_: Policy, issuer: x509.Certificate, usages: x509.ExtendedKeyUsage | None) -> None:
    allowed = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
    if usages and not allowed & {*usages}:
        raise ValueError(
            f"{issuer.subject.rfc4514_string()}, a CA in its chain, may not issue TLS server "
            "certificates (its extended key usages lack serverAuth)"
        )


_OF_AUTHORITIES = (
    ExtensionPolicy.permit_all()
    .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, _signs)
    .may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, _for_servers)
)
_OF_HOSTS = ExtensionPolicy.permit_all().require_present(
    x509.SubjectAlternativeName, Criticality.AGNOSTIC, None
)

Chain = tuple[x509.Certificate, ...]


class ExternalError(OperatorError):
    """Something from an authority outside that cannot be used; one line with the reason."""


@dataclass(frozen=True)
class External:
    """What one host and the authority outside have to tell each other.

    ``identities`` are the applications on record, ``request`` and ``answer`` the contents of the
    two files, empty when they are not there. ``suffix`` tells those of a further listener.
    ``at_once``: a signer answers in the same run.
    """

    folder: Path
    hostname: str
    roots: Chain
    identities: tuple[Identity, ...] = ()
    request: bytes = b""
    answer: bytes = b""
    suffix: str = ""
    at_once: bool = False

    @property
    def request_path(self) -> Path:
        return self.folder / f"{self.hostname}{self.suffix}.csr"

    @property
    def answer_path(self) -> Path:
        return self.folder / f"{self.hostname}{self.suffix}.crt"

    def of(self, store: str) -> External:
        """With the files of that store; CLIENT's have the host's name alone."""
        found = replace(self, suffix="" if store == "client" else f"_{store}")
        return replace(
            found, request=_content(found.request_path), answer=_content(found.answer_path)
        )

    def verified(self, chain: Chain, now: datetime.datetime) -> Chain:
        """The way from the first of these certificates to a root, both included.

        :raises ExternalError: when an application would refuse it, or it is a CA's certificate.
        """
        leaf, *others = chain
        if powers := ca_powers(leaf):
            raise ExternalError(f"it is a CA certificate ({powers}); {SERVER_PROFILE}")
        policy = PolicyBuilder().store(Store(list(self.roots))).time(now)
        # What public authorities promise each other is nothing that applications ask for.
        policy = policy.extension_policies(ca_policy=_OF_AUTHORITIES, ee_policy=_OF_HOSTS)
        verifier = policy.build_server_verifier(general_name(self.hostname))
        try:
            found = tuple(verifier.verify(leaf, others))
        except VerificationError as error:
            found, reason = self._way(chain), _reason(error)
            if found[-1] not in self.roots:  # the verifier does not tell what it lacks
                reason = (
                    f"the certificate of {found[-1].issuer.rfc4514_string()} is neither in the "
                    f"signed chain nor in {ROOTS}"
                )
            elif "AlgorithmIdentifier" in reason:  # the verifier's debug output
                reason = algorithms.unsupported(found)
            elif "unsupported" in reason and self._openssl_accepts(chain, now):
                reason = ""
            if reason:
                raise ExternalError(reason) from None
        for issuer in found[1:]:
            if issuer.not_valid_after_utc < leaf.not_valid_after_utc:
                raise ExternalError(
                    f"{issuer.subject.rfc4514_string()}, a CA in its chain, expires before it, on "
                    f"{issuer.not_valid_after_utc:%Y-%m-%d}; have it signed for a shorter time, "
                    "or renew that CA"
                )
        return found

    def _way(self, chain: Chain) -> Chain:
        """From issuer to issuer as far as they are known, ending with a root where there is one."""
        known = {item.subject: item for item in (*chain[1:], *self.roots)}
        found = [chain[0]]
        while found[-1] not in self.roots and (issuer := known.pop(found[-1].issuer, None)):
            found.append(issuer)
        return tuple(found)

    def _openssl_accepts(self, chain: Chain, now: datetime.datetime) -> bool:
        """The judge of most applications, for the constraints that the verifier does not know."""
        with TemporaryDirectory() as folder:
            leaf, others, trusted = (Path(folder, name) for name in ("leaf", "others", "trusted"))
            for path, content in ((leaf, chain[:1]), (others, chain), (trusted, self.roots)):
                path.write_bytes(b"".join(item.public_bytes(Encoding.PEM) for item in content))
            moment = str(int(now.timestamp()))
            is_address = isinstance(general_name(self.hostname), x509.IPAddress)
            command: list[str | Path] = [
                "openssl", "verify", "-purpose", "sslserver",
                "-verify_ip" if is_address else "-verify_hostname", self.hostname,
                "-attime", moment, "-CAfile", trusted, "-untrusted", others, leaf,
            ]  # fmt: skip
            try:
                return not subprocess.run(command, capture_output=True, check=False).returncode
            except OSError:
                return False

    def needed(self, spec: LeafSpec) -> list[x509.GeneralName]:
        """The names that it must have. Public authorities sign no private addresses, and
        applications are sent to names."""
        return [
            name
            for name in spec.general_names
            if not (isinstance(name, x509.IPAddress) and name.value.is_private)
            or str(name.value) in spec.dns_names
        ]

    def asked_for(self, spec: LeafSpec) -> LeafSpec:
        """What the host asks for. Many signers refuse a whole request for a private address."""
        if not self.at_once:
            return spec
        kept = self.needed(spec)
        addresses = tuple(item for item in spec.addresses if general_name(item) in kept)
        return replace(spec, addresses=addresses)

    def answered(self, public_key: str) -> Chain:
        """The certificates of the answer, the one of that key first; none when it has no such.

        :param public_key: see `keys.spki_sha256`.
        """
        if not self.answer:
            return ()
        try:
            found = stores.read_delivered(self.answer)
        except StoreError as error:
            raise ExternalError(f"it {error}") from None
        own = [item for item in found if _has_key(item, public_key)]
        return (*own[:1], *(item for item in found if item not in own)) if own else ()

    def requests(self, public_key: str, spec: LeafSpec) -> bool:
        """Whether the request on file is for that key, and for all that *spec* says."""
        try:
            request = x509.load_pem_x509_csr(decode(self.request, "replace").encode())
            names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        except (ValueError, x509.ExtensionNotFound):
            return False
        return (
            keys.spki_sha256(request) == public_key
            and request.subject == spec.subject
            and set(names) == set(spec.general_names)
        )


def ca_powers(leaf: x509.Certificate) -> str:
    """Return what would let a broker's key sign for the external CA; empty if nothing does."""
    found = {"CA:TRUE": _is_authority(leaf)}
    with suppress(ValueError, x509.ExtensionNotFound):
        usage = leaf.extensions.get_extension_for_class(x509.KeyUsage).value
        found |= {"keyCertSign": usage.key_cert_sign, "cRLSign": usage.crl_sign}
    with suppress(ValueError, x509.ExtensionNotFound):
        usages = leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        found["OCSPSigning"] = ExtendedKeyUsageOID.OCSP_SIGNING in usages
    return ", ".join(name for name, is_there in found.items() if is_there)


def _has_key(certificate: x509.Certificate, public_key: str) -> bool:
    try:
        return keys.spki_sha256(certificate) == public_key
    except (ValueError, UnsupportedAlgorithm):  # a CA's; `External.verified` says what it is
        return False


def _reason(error: VerificationError) -> str:
    text = str(error).removeprefix("validation failed: ").removeprefix("candidates exhausted: ")
    text = text.replace("Python extension validator failed: ValueError: ", "")
    return text.partition(" (encountered processing")[0]


def roots(authorities: Path, now: datetime.datetime) -> Chain:
    """The roots outside that applications have to trust, without expired ones; none when there is
    no file.

    :param authorities: the folder of the cluster's own authorities.
    """
    path = authorities / FOLDER / ROOTS
    try:
        found = stores.read_delivered(path.read_bytes())
    except FileNotFoundError:
        return ()
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ExternalError(
            f"{path}: {reason}: put the external CA's root certificates there, in PEM"
        ) from None
    for item in found:
        # Its own signature protects nothing, so that an old one with SHA-1 does no harm.
        if item.subject != item.issuer or not _is_authority(item):
            raise ExternalError(
                f"{path}: {item.subject.rfc4514_string()} is not a root CA: only roots belong "
                "there, as not every client accepts other trust anchors; put intermediate CAs "
                "into each host's .crt"
            )
    return tuple(item for item in found if now <= item.not_valid_after_utc)


def issuers(file: str) -> Chain:
    """Authorities outside whose certificates a listener accepts, expired ones too."""
    path = Path(file).expanduser()
    try:
        found = stores.read_delivered(path.read_bytes())
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ExternalError(
            f"{path}: {reason}: put the certificates of the CAs that sign your applications' "
            "certificates there"
        ) from None
    for item in found:
        if not _is_authority(item):
            raise ExternalError(
                f"{path}: {item.subject.rfc4514_string()} is not a CA: list only the CAs that "
                "sign your applications' certificates"
            )
    return found


def _is_authority(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except (ValueError, x509.ExtensionNotFound):
        return False


def load(
    authorities: Path,
    hostname: str,
    identities: Sequence[Identity],
    now: datetime.datetime,
    at_once: bool = False,
) -> External:
    """:param authorities: the folder of the cluster's own authorities."""
    folder = authorities / FOLDER
    trusted = roots(authorities, now)
    if not trusted:
        raise ExternalError(
            f"tls_client_issuer is 'external', but {folder / ROOTS} has no valid root: put the "
            "external CA's root certificate there, in PEM"
        )
    applications = tuple(i for i in identities if not i.operator and not i.ended(now))
    return External(folder, hostname, trusted, applications, at_once=at_once)


def _content(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise ExternalError(
            f"{path}: {error.strerror}: make this CSR or certificate file readable, then run again"
        ) from None


def write_answer(external: External, chain: Chain) -> External:
    """Keeps what was signed until the host has it, and for the record."""
    content = stores.pem_truststore(chain)
    try:
        files.write(external.answer_path, content, 0o644)
    except OSError as error:
        raise ExternalError(
            f"cannot save the signed certificate as {external.answer_path}: {error.strerror}: "
            "check permissions and free space, then run again"
        ) from None
    return replace(external, answer=content)


def write_request(external: External, request: bytes) -> None:
    """Asks for a signature; an answer to an earlier request goes, so that none is taken for it."""
    external.answer_path.unlink(missing_ok=True)
    files.write(external.request_path, request, 0o644)
