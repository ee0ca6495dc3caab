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


def _find_partition(region: str) -> dict[str, Any]:
    matching = (item for item in _PARTITIONS if re.fullmatch(item["regionRegex"], region))
    # Like botocore, use the first partition for an unknown region.
    return next(matching, _PARTITIONS[0])


def partition_of_region(region: str) -> str:
    """Return the partition in a region's ARNs, such as ``aws`` or ``aws-eusc``."""
    return str(_find_partition(region)["id"])


def regional_kms_endpoint(region: str, *, dual_stack: bool = False) -> str:
    """Return the URL of KMS in a region.

    :param dual_stack: return the endpoint that also has an IPv6 address.
    """
    domains = _find_partition(region)["outputs"]
    return f"https://kms.{region}.{domains['dualStackDnsSuffix' if dual_stack else 'dnsSuffix']}"
