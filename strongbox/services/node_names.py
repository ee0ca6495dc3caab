"""Names that brokers and controllers share. Their settings use them, so this imports nothing."""

from __future__ import annotations

CONTROLLER = "CONTROLLER"  # the default name of the controllers' listener
CONTROLLER_PRINCIPAL = "controller@cluster"
ADMIN_PRINCIPAL = "admin@operators"
