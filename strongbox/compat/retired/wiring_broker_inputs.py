"""Retired from `strongbox.wiring.broker_inputs`."""

from __future__ import annotations

from strongbox.compat.retired.service_classes import ReleasedService
from strongbox.wiring import broker_inputs


class Kafka(ReleasedService):
    wiring, unit, life = broker_inputs, broker_inputs.unit, broker_inputs.lifecycle
