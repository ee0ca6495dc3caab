"""Renders the cryptographic inventory as a CycloneDX 1.6 bill of materials (CBOM). Pure.

Data for which CycloneDX has no field goes into properties whose names begin with ``strongbox:``.
"""

from __future__ import annotations

import datetime
import json
from collections.abc import Mapping, Sequence
from typing import Any

from strongbox.compliance.crypto_assets import (
    Algorithm,
    Asset,
    CertificateAsset,
    KeyAsset,
    ProtocolAsset,
)
from strongbox.workflows.verify.crypto_inventory import CryptoInventory
from strongbox.workflows.verify.host.cipher_suites import SUITES_12, SUITES_13

Json = dict[str, Any]
_SUITE_NUMBERS = {name: number for number, name in {**SUITES_12, **SUITES_13}.items()}
_PROPERTIES = {
    "algorithm": "algorithmProperties",
    "certificate": "certificateProperties",
    "protocol": "protocolProperties",
    "related-crypto-material": "relatedCryptoMaterialProperties",
}


def render_cbom(
    inventory: CryptoInventory, cluster: str, time: datetime.datetime, version: str
) -> str:
    """Return the cryptographic inventory as CycloneDX JSON.

    :param version: the version of strongbox.
    """
    components = _CbomComponents(inventory)
    for entry in inventory.entries:
        components.add_asset(entry.asset, entry.location)
    gaps = [f"{', '.join(hosts)}: {gap}" for gap, hosts in inventory.gaps.items()]
    return render_cyclonedx(components.by_ref, gaps, cluster, time, version)


def render_cyclonedx(
    components: Mapping[str, Json],
    gaps: Sequence[str],
    cluster: str,
    time: datetime.datetime,
    version: str,
) -> str:
    """Return a cluster's bill of materials.

    :param components: by their ``bom-ref``.
    :param gaps: what could not be listed.
    """
    properties = [{"name": "strongbox:gap", "value": gap} for gap in gaps]
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "timestamp": time.isoformat(timespec="seconds"),
            "lifecycles": [{"phase": "operations"}],
            "tools": {
                "components": [
                    {"type": "application", "name": "kafka-strongbox", "version": version}
                ]
            },
            "component": {"type": "platform", "bom-ref": "cluster", "name": cluster},
            **({"properties": properties} if gaps else {}),
        },
        "components": [component for _, component in sorted(components.items())],
        # Never "complete": the hosts and applications have more, which strongbox cannot see.
        "compositions": [
            {"aggregate": "incomplete" if gaps else "unknown", "assemblies": ["cluster"]}
        ],
    }
    return json.dumps(document, indent=1) + "\n"


class _CbomComponents:
    """Collects CBOM components. An asset in several locations is one component with several
    occurrences.
    """

    def __init__(self, inventory: CryptoInventory) -> None:
        self._periods = inventory.periods
        self.by_ref: dict[str, Json] = {}

    def add_asset(self, asset: Asset, location: str) -> None:
        if isinstance(asset, CertificateAsset):
            ref = self._add_certificate(asset, self._add_key(asset, location))
        elif isinstance(asset, KeyAsset):
            ref = self._add_key(asset, location)
        else:
            assert isinstance(asset, ProtocolAsset)
            ref = self._add_protocol(asset)
        self._add_occurrence(ref, asset, location)

    def _add_occurrence(self, ref: str, asset: Asset, location: str) -> None:
        evidence = self.by_ref[ref].setdefault("evidence", {"occurrences": []})
        source = "observed" if asset.is_observed else "declared"
        occurrence = {"location": location, "additionalContext": f"{source}: {asset.purpose}"}
        if occurrence not in evidence["occurrences"]:
            evidence["occurrences"].append(occurrence)

    def _add_component(
        self, ref: str, name: str, asset_type: str, details: Json, **own: object
    ) -> str:
        """Add a component unless `ref` already exists, and return `ref`.

        :param own: properties for which CycloneDX has no field.
        """
        properties = [
            {"name": f"strongbox:{key.replace('_', '-')}", "value": str(value)}
            for key, value in _drop_empty_values(own).items()
        ]
        component = {
            "type": "cryptographic-asset",
            "bom-ref": ref,
            "name": name,
            "cryptoProperties": {
                "assetType": asset_type,
                _PROPERTIES[asset_type]: _drop_empty_values(details),
            },
            "properties": properties,
        }
        self.by_ref.setdefault(ref, _drop_empty_values(component))
        return ref

    def _add_algorithm(self, algorithm: Algorithm) -> str:
        details: Json = {"primitive": algorithm.primitive}
        if algorithm.is_classical_public_key:
            details["nistQuantumSecurityLevel"] = 0
        return self._add_component(
            f"algorithm/{algorithm.name}", algorithm.name, "algorithm", details
        )

    def _add_key(self, key: KeyAsset, location: str) -> str:
        created = self._periods.creation_date(key)
        details = {
            "type": key.material,
            "id": key.id,
            "algorithmRef": self._add_algorithm(key.algorithm),
            "size": key.bits or None,
            "creationDate": f"{created}T00:00:00+00:00" if created else None,
            "securedBy": {"mechanism": key.protection},
        }
        ref = self._add_component(
            f"key/{key.id}",
            key.name,
            "related-crypto-material",
            details,
            kind=key.kind,
            creation_date="recorded" if key.created else "declared" if created else "unknown",
            cryptoperiod_until=self._periods.last_valid_day(key),
        )
        self._add_occurrence(ref, key, location)
        return ref

    def _add_certificate(self, certificate: CertificateAsset, key_ref: str) -> str:
        details = {
            "subjectName": certificate.subject,
            "issuerName": certificate.issuer,
            "notValidBefore": certificate.not_before.isoformat(),
            "notValidAfter": certificate.not_after.isoformat(),
            "signatureAlgorithmRef": self._add_algorithm(certificate.signature),
            "subjectPublicKeyRef": key_ref,
            "certificateFormat": "X.509",
        }
        return self._add_component(
            f"certificate/{certificate.id}", certificate.name, "certificate", details
        )

    def _add_protocol(self, protocol: ProtocolAsset) -> str:
        details = {
            "type": protocol.family,
            "version": protocol.version,
            "cipherSuites": [_build_cipher_suite_entry(name) for name in protocol.suites],
            "cryptoRefArray": [self._add_algorithm(group) for group in protocol.groups],
        }
        ref, exchange = f"protocol/{protocol.id}", protocol.key_exchange or "unknown"
        return self._add_component(ref, protocol.name, "protocol", details, key_exchange=exchange)


def _build_cipher_suite_entry(name: str) -> Json:
    number = _SUITE_NUMBERS.get(name)
    if number is None:
        return {"name": name}
    return {"name": name, "identifiers": [f"0x{byte:02X}" for byte in number.to_bytes(2)]}


def _drop_empty_values(data: Mapping[str, Any]) -> Json:
    return {name: value for name, value in data.items() if value not in (None, "", [])}
