"""The check that reports where each CA key is, and whether it can be exported. Signs nothing."""

from __future__ import annotations

from strongbox.roles.common.claims import Check, CouldNotLook, Judgement, Observed
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.tls import authority
from strongbox.roles.tls.authority import Authority, Stage
from strongbox.roles.tls.settings import TlsSettings

CA_KEYS = Check(
    "stores.ca-keys",
    "Every CA key was generated in an HSM or key service, and cannot be exported from it",
    ("SC-28(3)",),
)


def check_ca_keys(settings: TlsSettings, cluster: str) -> Judgement:
    try:
        generations = list(authority.load(settings.authority_dir, cluster).all())
    except OperatorError as error:
        raise CouldNotLook(str(error)) from None
    wrong, unclear, seen = [], [], []
    for item in generations:
        if item.stage is Stage.RETIRED:
            if settings.ca_key_service and not item.reference and item.key_path.exists():
                wrong.append(f"{item.key_path} is the key of a retired CA: remove it")
            continue
        try:
            place, problems = _locate(item, settings)
        except OperatorError as error:
            unclear.append(f"{item.id}: {error}")
            continue
        line = f"{item.id}: {place} {' and '.join(problems) or 'cannot be exported'}"
        if problems and (item.reference or settings.ca_key_service):
            wrong.append(f"{line}: rotate this CA")
        else:
            seen.append(line)
    off = [] if settings.ca_key_service else ["tls_ca_key_service is not set"]
    return Judgement(wrong, Observed(len(seen), "; ".join(seen)), unclear, off)


def _locate(item: Authority, settings: TlsSettings) -> tuple[str, tuple[str, ...]]:
    if not item.reference:
        return f"the file {item.key_path.name}", ("can be exported with the passphrase",)
    name = item.reference.name
    for service in item.reference.services(settings.ca_key_services):
        if found := service.find(name):
            matches = found.public_key == item.certificate.public_key()
            mismatch = () if matches else ("does not match the CA certificate",)
            return f"the key {name} in {service}", (*found.exposure, *mismatch)
    return f"the key {name}", ("is in no declared key service",)
