"""Exchanges CSRs and certificates with an external CA through files, and verifies its chains.

An external CA can sign the certificates that brokers present to applications. The files are in
``<CA directory>/external/``, and all are public. ``trusted.pem`` holds the roots with which
applications verify the brokers. ``<host>.csr`` is a host's request, and ``<host>.crt`` the
response: the host's certificate and any intermediates, in any order.

The private key is generated on the host and stays there. No listener trusts this CA, so its other
certificates grant no access. Connect workers trust it to verify brokers, as applications do.
`read_external_client_cas` reads a separate set of external CAs: those that a listener is declared
to trust for client certificates.
"""

from __future__ import annotations

import datetime
import subprocess
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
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

from strongbox.operator_io import atomic_write
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.pki import keystores, private_keys, unsupported_algorithms
from strongbox.pki.certificate_profiles import LeafSpec, parse_san
from strongbox.pki.csr_validation import UndeclaredCsrError, parse_declared_csr
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.keystores import StoreError

FOLDER = "external"
ROOTS = "trusted.pem"
REISSUE_ROOT = (
    "have it reissued with the same key, subject and serial number, and with "
    "basicConstraints=critical,CA:TRUE and keyUsage=critical,keyCertSign,cRLSign"
)
SERVER_PROFILE = "have the CA revoke it, and sign with a TLS server profile"


def _require_key_cert_sign(
    _: Policy, issuer: x509.Certificate, usage: x509.KeyUsage | None
) -> None:
    if usage and not usage.key_cert_sign:
        raise ValueError(
            f"{issuer.subject.rfc4514_string()}, a CA in its chain, lacks the key usage keyCertSign"
        )


def _require_server_auth_usage(
    _: Policy, issuer: x509.Certificate, usages: x509.ExtendedKeyUsage | None
) -> None:
    allowed = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
    if usages and not allowed & {*usages}:
        raise ValueError(
            f"{issuer.subject.rfc4514_string()}, a CA in its chain, may not issue TLS server "
            "certificates (its extended key usages lack serverAuth)"
        )


_CA_EXTENSION_POLICY = (
    ExtensionPolicy.permit_all()
    .require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)
    .may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, _require_key_cert_sign)
    .may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, _require_server_auth_usage)
)
_LEAF_EXTENSION_POLICY = ExtensionPolicy.permit_all().require_present(
    x509.SubjectAlternativeName, Criticality.AGNOSTIC, None
)

Chain = tuple[x509.Certificate, ...]


class ExternalCaError(OperatorError):
    """A certificate or file of an external CA cannot be used. The message is one line with the
    reason.
    """


@dataclass(frozen=True)
class ExternalCaExchange:
    """One host's CSR for the external CA, the CA's response, and the roots that verify the
    response.

    ``request`` and ``answer`` are the contents of the ``.csr`` and ``.crt`` files, empty if they do
    not exist. ``suffix`` is added to these file names for an additional listener. ``identities``
    are the known client applications, which must trust the root before a broker presents the new
    certificate. ``at_once`` is whether a command or Vault signs the CSR during the run, instead of
    a person later. ``is_csr_changed`` is whether the trust anchor lists another CSR than
    ``request``.
    """

    folder: Path
    hostname: str
    roots: Chain
    identities: tuple[ClientIdentity, ...] = ()
    request: bytes = b""
    answer: bytes = b""
    suffix: str = ""
    at_once: bool = False
    is_csr_changed: bool = False

    @property
    def csr_path(self) -> Path:
        return self.folder / f"{self.hostname}{self.suffix}.csr"

    @property
    def signed_chain_path(self) -> Path:
        return self.folder / f"{self.hostname}{self.suffix}.crt"

    def load_csr_and_response(self, store: str) -> ExternalCaExchange:
        """Return a copy of this object with the named keystore's CSR and the external CA's
        response, read from their files.

        The files for the keystore ``client`` are named after the host alone, without a suffix.
        """
        exchange = replace(self, suffix="" if store == "client" else f"_{store}")
        return replace(
            exchange,
            request=_read_file_or_empty(exchange.csr_path),
            answer=_read_file_or_empty(exchange.signed_chain_path),
        )

    def verify_chain(self, chain: Chain, now: datetime.datetime) -> Chain:
        """Verify the chain's first certificate for this host, and return the path from it to a
        root, inclusive.

        :raises ExternalCaError: if an application would reject the certificate, or it is a CA
            certificate.
        """
        leaf, *others = chain
        if capabilities := describe_cert_signing_extensions(leaf):
            raise ExternalCaError(f"it is a CA certificate ({capabilities}); {SERVER_PROFILE}")
        policy = PolicyBuilder().store(Store(list(self.roots))).time(now)
        # Applications do not enforce the CA/Browser Forum's profile, which is the verifier's
        # default.
        policy = policy.extension_policies(
            ca_policy=_CA_EXTENSION_POLICY, ee_policy=_LEAF_EXTENSION_POLICY
        )
        verifier = policy.build_server_verifier(parse_san(self.hostname))
        try:
            cert_path = tuple(verifier.verify(leaf, others))
        except VerificationError as error:
            cert_path, reason = self._build_chain_to_root(chain), _format_verification_error(error)
            if cert_path[-1] not in self.roots:  # the verifier does not name the missing issuer
                reason = (
                    f"the certificate of {cert_path[-1].issuer.rfc4514_string()} is neither in the "
                    f"signed chain nor in {ROOTS}"
                )
            elif "AlgorithmIdentifier" in reason:  # the verifier's debug output
                reason = unsupported_algorithms.explain_unsupported_algorithm(cert_path)
            elif "unsupported" in reason and self._is_accepted_by_openssl(chain, now):
                reason = ""
            if reason:
                raise ExternalCaError(reason) from None
        for issuer in cert_path[1:]:
            if issuer.not_valid_after_utc < leaf.not_valid_after_utc:
                raise ExternalCaError(
                    f"{issuer.subject.rfc4514_string()}, a CA in its chain, expires before it, on "
                    f"{issuer.not_valid_after_utc:%Y-%m-%d}; have it signed for a shorter time, "
                    "or renew that CA"
                )
        return cert_path

    def _build_chain_to_root(self, chain: Chain) -> Chain:
        """Follow issuers from the leaf as far as the certificates allow, stopping at a root.

        Among CAs of one name, the one whose key has signed is preferred.
        """
        cas, cert_path = (*self.roots, *chain[1:]), [chain[0]]
        while (last := cert_path[-1]) not in self.roots:
            named = [ca for ca in cas if ca.subject == last.issuer and ca not in cert_path]
            if not named:
                break
            signers = [ca for ca in named if not is_signed_by_another_key(last, ca)]
            cert_path.append((signers or named)[0])
        return tuple(cert_path)

    def _is_accepted_by_openssl(self, chain: Chain, now: datetime.datetime) -> bool:
        """Return whether ``openssl verify`` accepts the chain for this host.

        Decides on constraints that cryptography's verifier does not support, as most applications
        use OpenSSL.
        """
        with TemporaryDirectory() as folder:
            leaf, others, trusted = (Path(folder, name) for name in ("leaf", "others", "trusted"))
            for path, content in ((leaf, chain[:1]), (others, chain), (trusted, self.roots)):
                path.write_bytes(b"".join(item.public_bytes(Encoding.PEM) for item in content))
            moment = str(int(now.timestamp()))
            is_address = isinstance(parse_san(self.hostname), x509.IPAddress)
            command: list[str | Path] = [
                "openssl", "verify", "-purpose", "sslserver",
                "-verify_ip" if is_address else "-verify_hostname", self.hostname,
                "-attime", moment, "-CAfile", trusted, "-untrusted", others, leaf,
            ]  # fmt: skip
            try:
                return not subprocess.run(command, capture_output=True, check=False).returncode
            except OSError:
                return False

    def required_sans(self, spec: LeafSpec) -> list[x509.GeneralName]:
        """Return the SANs that an externally signed certificate must have.

        Private IP addresses are optional, unless declared as a host name: public CAs do not sign
        them, and applications connect by name.
        """
        return [
            name
            for name in spec.subject_alt_names
            if not (isinstance(name, x509.IPAddress) and name.value.is_private)
            or str(name.value) in spec.dns_names
        ]

    def make_csr_spec(self, spec: LeafSpec) -> LeafSpec:
        """Return the spec for the host's CSR, without optional addresses if an external signer is
        used.

        Many signers reject a whole request that has a private IP address.
        """
        if not self.at_once:
            return spec
        required = self.required_sans(spec)
        addresses = tuple(item for item in spec.addresses if parse_san(item) in required)
        return replace(spec, addresses=addresses)

    def find_signed_chain(self, public_key: str) -> Chain:
        """Return the certificates in the CA's response, the one for *public_key* first; empty if
        none is for that key.

        :param public_key: the key's `private_keys.spki_sha256` digest.
        """
        if not self.answer:
            return ()
        try:
            delivered = keystores.parse_certificates_any_format(self.answer)
        except StoreError as error:
            raise ExternalCaError(f"it {error}") from None
        matching = [item for item in delivered if _matches_public_key(item, public_key)]
        return (
            (*matching[:1], *(item for item in delivered if item not in matching))
            if matching
            else ()
        )

    def describe_foreign_certificates(self, own_keys: Collection[str]) -> str:
        """Name the response's server certificates if none is for one of the host's keys."""
        try:
            delivered = keystores.parse_certificates_any_format(self.answer)
        except StoreError:
            return ""
        if any(_matches_public_key(item, key) for item in delivered for key in own_keys):
            return ""
        leaves = [item for item in delivered if not _is_ca_certificate(item)]
        return " and ".join(map(describe_for_revocation, leaves))

    def has_matching_csr(self, public_key: str, spec: LeafSpec) -> bool:
        """Return whether the saved CSR is for *public_key*, and requests exactly *spec*."""
        try:
            return private_keys.spki_sha256(parse_declared_csr(self.request, spec)) == public_key
        except UndeclaredCsrError:
            return False


def describe_for_revocation(certificate: x509.Certificate) -> str:
    """Identify a certificate to the CA that is to revoke it."""
    return f"serial number {certificate.serial_number:x} of {certificate.issuer.rfc4514_string()!r}"


def is_signed_by_another_key(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    """Whether a CA with the name of a certificate's issuer is proven not to have signed it."""
    try:
        certificate.verify_directly_issued_by(ca)
    except InvalidSignature:
        return True
    except TypeError, ValueError, UnsupportedAlgorithm:  # such as SHA-1
        return False
    return False


def describe_cert_signing_extensions(leaf: x509.Certificate) -> str:
    """List the extensions that would let a broker's key sign for the external CA; empty if it has
    none.
    """
    capabilities = {"CA:TRUE": _is_ca_certificate(leaf)}
    with suppress(ValueError, x509.ExtensionNotFound):
        usage = leaf.extensions.get_extension_for_class(x509.KeyUsage).value
        capabilities |= {"keyCertSign": usage.key_cert_sign, "cRLSign": usage.crl_sign}
    with suppress(ValueError, x509.ExtensionNotFound):
        usages = leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        capabilities["OCSPSigning"] = ExtendedKeyUsageOID.OCSP_SIGNING in usages
    return ", ".join(name for name, is_set in capabilities.items() if is_set)


def _matches_public_key(certificate: x509.Certificate, public_key: str) -> bool:
    try:
        return private_keys.spki_sha256(certificate) == public_key
    except (
        ValueError,
        UnsupportedAlgorithm,
    ):  # a CA's key; `ExternalCaExchange.verify_chain` reports it
        return False


def _format_verification_error(error: VerificationError) -> str:
    text = str(error).removeprefix("validation failed: ").removeprefix("candidates exhausted: ")
    text = text.replace("Python extension validator failed: ValueError: ", "")
    return text.partition(" (encountered processing")[0]


def read_external_roots(ca_dir: Path, now: datetime.datetime) -> Chain:
    """Return the unexpired external root CAs in ``trusted.pem``, which applications must trust.

    Returns an empty tuple if the file does not exist.

    :param ca_dir: the cluster's CA directory.
    """
    path = ca_dir / FOLDER / ROOTS
    try:
        certificates = keystores.parse_certificates_any_format(read_file(path))
    except FileNotFoundError:
        return ()
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ExternalCaError(
            f"{path}: {reason}: put the external CA's root certificates there, in PEM"
        ) from None
    for root in certificates:
        # A root's self-signature protects nothing and is not checked, so an old SHA-1 root is
        # accepted.
        if root.subject != root.issuer:
            raise ExternalCaError(
                f"{path}: {root.subject.rfc4514_string()} is not a root CA: only roots belong "
                "there, as not every client accepts other trust anchors; put intermediate CAs "
                "into each host's .crt"
            )
        _refuse_root_without_ca_flag(root, path)
    return tuple(root for root in certificates if now <= root.not_valid_after_utc)


def read_external_client_cas(file: str) -> Chain:
    """Read the file of external CAs whose client certificates a listener accepts, including expired
    CAs.
    """
    path = Path(file).expanduser()
    try:
        certificates = keystores.parse_certificates_any_format(read_file(path))
    except (OSError, StoreError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ExternalCaError(
            f"{path}: {reason}: put the certificates of the CAs that sign your applications' "
            "certificates there"
        ) from None
    for ca in certificates:
        _refuse_root_without_ca_flag(ca, path)
        if not _is_ca_certificate(ca):
            raise ExternalCaError(
                f"{path}: {ca.subject.rfc4514_string()} is not a CA: list only the CAs that "
                "sign your applications' certificates"
            )
    return certificates


def _refuse_root_without_ca_flag(certificate: x509.Certificate, path: Path) -> None:
    """Refuse a root as ``openssl x509 -req -signkey`` and ``keytool -genkeypair`` make it."""
    if certificate.subject == certificate.issuer and not _is_ca_certificate(certificate):
        raise ExternalCaError(
            f"{path}: {certificate.subject.rfc4514_string()} is self-signed, but lacks the basic "
            f"constraint CA:TRUE, so not every client takes it for a CA: if it is your root, "
            f"{REISSUE_ROOT}"
        )


def _is_ca_certificate(certificate: x509.Certificate) -> bool:
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except ValueError, x509.ExtensionNotFound:
        return False


def load_external_ca_csr_exchange(
    ca_dir: Path,
    hostname: str,
    identities: Sequence[ClientIdentity],
    now: datetime.datetime,
    at_once: bool = False,
) -> ExternalCaExchange:
    """Load the external CA's root certificates, and return the object that tracks a host's CSR and
    the CA's response.

    :param ca_dir: the cluster's CA directory.
    :raises ExternalCaError: if there is no valid root.
    """
    folder = ca_dir / FOLDER
    trusted = read_external_roots(ca_dir, now)
    if not trusted:
        raise ExternalCaError(
            f"tls_client_issuer is 'external', but {folder / ROOTS} has no valid root: put the "
            "external CA's root certificate there, in PEM"
        )
    applications = tuple(i for i in identities if not i.operator and not i.is_expired(now))
    return ExternalCaExchange(folder, hostname, trusted, applications, at_once=at_once)


def _read_file_or_empty(path: Path) -> bytes:
    try:
        return read_file(path)
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise ExternalCaError(
            f"{path}: {error.strerror}: make this CSR or certificate file readable, then run again"
        ) from None


def save_signed_chain(external: ExternalCaExchange, chain: Chain) -> ExternalCaExchange:
    """Save the chain that the external CA signed, until it is installed on the host and as a
    record.
    """
    content = keystores.encode_pem_certificates(chain)
    try:
        atomic_write.write_atomically(external.signed_chain_path, content, 0o644)
    except OSError as error:
        raise ExternalCaError(
            f"cannot save the signed certificate as {external.signed_chain_path}: "
            f"{error.strerror}: check permissions and free space, then run again"
        ) from None
    return replace(external, answer=content)


def save_csr(external: ExternalCaExchange, request: bytes) -> None:
    """Save a CSR for the external CA, and delete any earlier response, so that it is not taken for
    this CSR's.
    """
    external.signed_chain_path.unlink(missing_ok=True)
    atomic_write.write_atomically(external.csr_path, request, 0o644)
