"""Validates a CycloneDX cryptography bill of materials (CBOM)."""

import json
import re

from cyclonedx.model.bom import Bom
from cyclonedx.schema import SchemaVersion


def validated(text):
    """Return the parsed CBOM. Checks the schema, and the references, which it does not cover."""
    # This import compiles grammars for over a second, which collection must not wait for.
    from cyclonedx.validation.json import JsonStrictValidator

    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) is None
    found = json.loads(text)
    assert len(Bom.from_json(json.loads(text)).components) == len(found["components"])
    defined = re.findall(r'"bom-ref": "(.*)"', text)
    used = re.findall(r'Ref": "(.*)"', text) + found["compositions"][0]["assemblies"]
    for item in found["components"]:
        used += (
            item.get("cryptoProperties", {}).get("protocolProperties", {}).get("cryptoRefArray", [])
        )
    assert len(defined) == len({*defined}) and {*used} <= {*defined}
    return found
