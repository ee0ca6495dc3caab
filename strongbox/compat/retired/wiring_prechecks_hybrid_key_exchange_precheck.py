"""Retired from `strongbox.wiring.prechecks.hybrid_key_exchange_precheck`."""

from __future__ import annotations

from strongbox.compat.retired.host_roles import HybridKeyExchangeRole as HybridKeyExchangeRole
