"""Retired from `strongbox.wiring.prechecks.java_change_precheck`."""

from __future__ import annotations

from strongbox.compat.retired.host_roles import JavaChangeRole as JavaChangeRole
