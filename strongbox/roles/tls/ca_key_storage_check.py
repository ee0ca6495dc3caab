"""The check that reports where each CA key is, and whether it can be exported."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from strongbox.compliance.check_types import CheckResult, InspectionError, PassEvidence
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import cluster_cas
from strongbox.pki.cluster_cas import CertificateAuthority, RotationStage
from strongbox.pki.key_services.ca_key_reference import KeyReference
from strongbox.pki.key_services.key_service_base import (
    KeyInfo,
    KeyMismatchError,
    KeyService,
    KeyServiceError,
    ca_key_name_prefix,
    make_verified_remote_key,
)
from strongbox.pki.key_services.settings import get_key_service_client
from strongbox.pki.settings import TlsSettings

_OFF = "tls_ca_key_service is not set, so CA keys are files that the CA passphrase decrypts"
_ROTATE = "rotate this CA (`strongbox help ca-keys`)"


def check_ca_keys_not_exportable(
    settings: TlsSettings, cluster: str, dry: bool = False
) -> CheckResult:
    """Check that each CA key in use is in a key service and cannot be exported, and that no stray
    keys remain.
    """
    try:
        generations = list(cluster_cas.load_cluster_cas(settings.ca_dir, cluster).all_generations())
    except OperatorError as error:
        raise InspectionError(str(error)) from None
    used = [ca for ca in generations if ca.stage is not RotationStage.RETIRED]
    findings = (
        list(_find_passphrase_dependencies(settings, generations))
        if settings.ca_key_service
        else []
    )
    unknown, passed = list[str](), list[str]()
    for ca in used:
        if not ca.reference:
            continue
        try:
            location, problem = _inspect_ca_key_in_service(ca, ca.reference, settings, dry)
        except OperatorError as error:
            unknown.append(f"{ca.id}: {error}")
            continue
        (findings if problem else passed).append(
            f"{ca.id}: {location} {problem or 'cannot be exported'}"
        )
    for declared in settings.ca_key_services:
        try:
            is_old = declared != settings.ca_key_service
            findings += _find_orphaned_keys_in_service(
                get_key_service_client(declared), is_old, cluster, generations
            )
        except OperatorError as error:
            if not any(str(error) in line for line in unknown):
                unknown.append(str(error))
    exemptions = [] if settings.ca_key_service else [_OFF]
    return CheckResult(findings, PassEvidence(len(passed), "; ".join(passed)), unknown, exemptions)


def _find_passphrase_dependencies(
    settings: TlsSettings, generations: Sequence[CertificateAuthority]
) -> Iterator[str]:
    """Yield a finding for each CA key file or setting that still depends on the CA passphrase."""
    files = [ca for ca in generations if not ca.reference]
    for ca in files:
        if ca.stage is not RotationStage.RETIRED:
            location = f"the file {ca.key_path.name}"
            yield f"{ca.id}: {location} can be exported with the passphrase: {_ROTATE}"
        elif ca.key_path.exists():
            yield f"{ca.key_path} is the key of a retired CA: remove it"
    if settings.ca_old_key_files and all(ca.stage is RotationStage.RETIRED for ca in files):
        yield (
            "tls_ca_old_key_files lets the former passphrase prove a new CA, though no CA in use "
            "has a key file: remove this setting"
        )


def _inspect_ca_key_in_service(
    item: CertificateAuthority, held: KeyReference, settings: TlsSettings, dry: bool
) -> tuple[str, str]:
    """Return the location of a CA generation's key in a key service, and its problem, which is
    empty if it has none.
    """
    for service in held.services_that_may_hold_key(settings.ca_key_services):
        if info := service.find(held.name):
            location = f"the key {held.name} in {service}"
            problems = [*info.exposure]
            if not (info.unusable or _key_matches_certificate(item, service, held.name, info, dry)):
                problems.append("does not match the CA certificate")
            return location, f"{' and '.join(problems)}: {_ROTATE}" if problems else info.unusable
    lost = "is in no declared key service: restore it, or replace it (`strongbox help ca-keys`)"
    return f"the key {held.name}", lost


def _key_matches_certificate(
    item: CertificateAuthority, service: KeyService, name: str, found: KeyInfo, dry: bool
) -> bool:
    if found.public_key != item.certificate.public_key():
        return False
    if service.has_one_role:  # the public key is a separate object, replaceable with the PIN
        if dry:
            raise KeyServiceError(
                f"only a test signature shows that {name} in {service} matches the CA "
                "certificate, and a dry run signs nothing: run without --dry"
            )
        try:
            make_verified_remote_key(service, name, item.certificate.public_key())
        except KeyMismatchError:
            return False
    return True


def _find_orphaned_keys_in_service(
    service: KeyService, is_old: bool, cluster: str, generations: Sequence[CertificateAuthority]
) -> list[str]:
    """Return a finding for each of the cluster's keys in an HSM, Vault or KMS that belongs to no CA
    in use.

    An attacker could build a forged CA on such a key. A service in ``tls_ca_old_key_services`` that
    holds none of the cluster's keys is reported too.
    """
    owners = {item.reference.name: item for item in generations if item.reference}
    lines, is_used = [], False
    for name in sorted(service.names(ca_key_name_prefix(cluster))):
        if name not in owners:
            lines.append(
                f"the key {name!r} in {service} belongs to no CA in the CA directory: get the "
                "newest copy (git pull). If it is still reported, find out who created the key, "
                "and destroy it unless another cluster of the same name uses it"
            )
        elif owners[name].stage is RotationStage.RETIRED:
            lines.append(
                f"the key of the retired CA {owners[name].id} is still in {service}: destroy it "
                f"with: {service.destroy_command(name)}"
            )
        else:
            is_used = True
    if is_old and not is_used and not lines:
        lines.append(
            f"{service} can prove a new CA, though it has no key of a CA in use: remove it from "
            "tls_ca_old_key_services"
        )
    return lines
