"""Retired from `strongbox.roles.evidence.broker_checks`."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from strongbox.compat.retired.evidence_mappings import broker_query_to_mapping
from strongbox.roles.evidence.broker_checks import make_broker_query, make_znode_query
from strongbox.roles.evidence.model import ExpectedHost


def build_config_and_acl_requests(declared: ExpectedHost) -> dict[str, Any] | None:
    return broker_query_to_mapping(make_broker_query(declared))


def build_znode_acl_query(declared: ExpectedHost) -> dict[str, Any] | None:
    return asdict(query) if (query := make_znode_query(declared)) else None
