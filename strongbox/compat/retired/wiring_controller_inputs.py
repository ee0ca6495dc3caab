"""Retired from `strongbox.wiring.controller_inputs`."""

from __future__ import annotations

from strongbox.compat.retired.service_classes import ReleasedService
from strongbox.wiring import controller_inputs


class Controller(ReleasedService):
    wiring, unit, life = controller_inputs, controller_inputs.unit, controller_inputs.lifecycle
