"""Renders the cryptographic inventory as a CycloneDX 1.6 bill of materials (CBOM). Pure.

Data for which CycloneDX has no field goes into properties whose names begin with ``strongbox:``.
"""

from __future__ import annotations

import datetime
import json
from collections.abc import Mapping
from typing import Any

from strongbox.compliance.crypto_assets import Algorithm, Asset, Certificate, Key, Protocol
from strongbox.roles.evidence.crypto_inventory import Inventory
from strongbox.roles.evidence.host.cipher_suites import SUITES_12, SUITES_13

Json = dict[str, Any]
_SUITE_NUMBERS = {name: number for number, name in {**SUITES_12, **SUITES_13}.items()}
_PROPERTIES = {
    "algorithm": "algorithmProperties",
    "certificate": "certificateProperties",
    "protocol": "protocolProperties",
    "related-crypto-material": "relatedCryptoMaterialProperties",
}


def as_cbom(inventory: Inventory, cluster: str, time: datetime.datetime, version: str) -> str:
    """Return the cryptographic inventory as CycloneDX JSON.

    :param version: the version of strongbox.
    """
    components = _Components(inventory)
    for entry in inventory.entries:
        components.add(entry.asset, entry.location)
    gaps = [
        {"name": "strongbox:gap", "value": f"{', '.join(hosts)}: {gap}"}
        for gap, hosts in inventory.gaps.items()
    ]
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
            **({"properties": gaps} if gaps else {}),
        },
        "components": [component for _, component in sorted(components.by_ref.items())],
        # Never "complete": the hosts and applications have cryptography that strongbox cannot see.
        "compositions": [
            {"aggregate": "incomplete" if gaps else "unknown", "assemblies": ["cluster"]}
        ],
    }
    return json.dumps(document, indent=1) + "\n"


class _Components:
    """Collects CBOM components. An asset in several locations is one component with several
    occurrences.
    """

    def __init__(self, inventory: Inventory) -> None:
        self._periods = inventory.periods
        self.by_ref: dict[str, Json] = {}

    def add(self, asset: Asset, location: str) -> None:
        if isinstance(asset, Certificate):
            ref = self._certificate(asset, self._key(asset, location))
        elif isinstance(asset, Key):
            ref = self._key(asset, location)
        else:
            assert isinstance(asset, Protocol)
            ref = self._protocol(asset)
        self._occurs(ref, asset, location)

    def _occurs(self, ref: str, asset: Asset, location: str) -> None:
        evidence = self.by_ref[ref].setdefault("evidence", {"occurrences": []})
        source = "observed" if asset.is_observed else "declared"
        occurrence = {"location": location, "additionalContext": f"{source}: {asset.purpose}"}
        if occurrence not in evidence["occurrences"]:
            evidence["occurrences"].append(occurrence)

    def _put(self, ref: str, name: str, asset_type: str, details: Json, **own: object) -> str:
        """Add a component unless `ref` already exists, and return `ref`.

        :param own: properties for which CycloneDX has no field.
        """
        properties = [
            {"name": f"strongbox:{key.replace('_', '-')}", "value": str(value)}
            for key, value in _filled(own).items()
        ]
        component = {
            "type": "cryptographic-asset",
            "bom-ref": ref,
            "name": name,
            "cryptoProperties": {
                "assetType": asset_type,
                _PROPERTIES[asset_type]: _filled(details),
            },
            "properties": properties,
        }
        self.by_ref.setdefault(ref, _filled(component))
        return ref

    def _algorithm(self, algorithm: Algorithm) -> str:
        details: Json = {"primitive": algorithm.primitive}
        if algorithm.is_classical_public_key:
            details["nistQuantumSecurityLevel"] = 0
        return self._put(f"algorithm/{algorithm.name}", algorithm.name, "algorithm", details)

    def _key(self, key: Key, location: str) -> str:
        created = self._periods.created(key)
        details = {
            "type": key.material,
            "id": key.id,
            "algorithmRef": self._algorithm(key.algorithm),
            "size": key.bits or None,
            "creationDate": f"{created}T00:00:00+00:00" if created else None,
            "securedBy": {"mechanism": key.protection},
        }
        ref = self._put(
            f"key/{key.id}", key.name, "related-crypto-material", details,
            kind=key.kind,
            creation_date="recorded" if key.created else "declared" if created else "unknown",
            cryptoperiod_until=self._periods.last_day(key),
        )  # fmt: skip
        self._occurs(ref, key, location)
        return ref

    def _certificate(self, certificate: Certificate, key_ref: str) -> str:
        details = {
            "subjectName": certificate.subject,
            "issuerName": certificate.issuer,
            "notValidBefore": certificate.not_before.isoformat(),
            "notValidAfter": certificate.not_after.isoformat(),
            "signatureAlgorithmRef": self._algorithm(certificate.signature),
            "subjectPublicKeyRef": key_ref,
            "certificateFormat": "X.509",
        }
        return self._put(f"certificate/{certificate.id}", certificate.name, "certificate", details)

    def _protocol(self, protocol: Protocol) -> str:
        details = {
            "type": protocol.family,
            "version": protocol.version,
            "cipherSuites": [_suite(name) for name in protocol.suites],
            "cryptoRefArray": [self._algorithm(group) for group in protocol.groups],
        }
        ref, exchange = f"protocol/{protocol.id}", protocol.key_exchange or "unknown"
        return self._put(ref, protocol.name, "protocol", details, key_exchange=exchange)


def _suite(name: str) -> Json:
    number = _SUITE_NUMBERS.get(name)
    if number is None:
        return {"name": name}
    return {"name": name, "identifiers": [f"0x{byte:02X}" for byte in number.to_bytes(2)]}


def _filled(data: Mapping[str, Any]) -> Json:
    return {name: value for name, value in data.items() if value not in (None, "", [])}
