"""Looks up AWS regions and KMS endpoints in botocore's partition data.

The data file is read directly, because importing botocore's modules takes longer than many commands
do.
"""

from __future__ import annotations

import json
import re
from importlib.resources import files
from typing import Any

_PARTITIONS: list[dict[str, Any]] = json.loads(
    files("botocore").joinpath("data/partitions.json").read_text()
)["partitions"]
#: Matches every current or future region name in the partitions that botocore knows.
REGION = re.compile("|".join(partition["regionRegex"] for partition in _PARTITIONS))


def regional_kms_endpoint(region: str, *, dual_stack: bool = False) -> str:
    """Return the URL of KMS in a region.

    :param dual_stack: return the endpoint that also has an IPv6 address.
    """
    matching = (item for item in _PARTITIONS if re.fullmatch(item["regionRegex"], region))
    # Like botocore, use the first partition for an unknown region.
    domains = next(matching, _PARTITIONS[0])["outputs"]
    return f"https://kms.{region}.{domains['dualStackDnsSuffix' if dual_stack else 'dnsSuffix']}"
