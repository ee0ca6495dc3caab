"""A simulated run of volume operations, for several test files."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any

from pyinfra.api import Config, Inventory, State
from pyinfra.api.connect import connect_all
from pyinfra.api.state import StateStage
from pyinfra.context import ctx_config, ctx_host, ctx_inventory, ctx_state

from strongbox.custody.protocol import CustodyAway, KeyContext, WrappedKey
from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.roles.volumes.files import VolumesHost
from strongbox.roles.volumes.host.block_device import ObservedDisk, ObservedVolumes
from strongbox.roles.volumes.operations import ensure_volumes_mounted
from strongbox.roles.volumes.settings import Volume, VolumesSettings, describe_volumes_by_uuid
from tests.support.hosts.call_replies import answer

NAME = "@fake/kafka1"
WRAPPED = WrappedKey("age", "recipients", "d3JhcHBlZA==")
SETTINGS = VolumesSettings(
    layout={"main": Volume(device="/dev/disk/by-id/main", min_gib=9, max_gib=11)}
)


class Keys:
    """A fake custody that records its calls; its key is a canary."""

    def __init__(self, away: bool = False) -> None:
        self.key = secrets.token_bytes(64)
        self.asked: list[tuple[str, KeyContext]] = []
        self.away = away

    def new_key(self, context: KeyContext) -> tuple[bytes, WrappedKey]:
        self.asked.append(("new", context))
        return self.key, WRAPPED

    def unwrap(self, wrapped: WrappedKey, context: KeyContext) -> bytes:
        if self.away:
            raise CustodyAway("KMS does not answer: try later")
        assert wrapped == WRAPPED
        self.asked.append(("unwrap", context))
        return self.key


def host_reply(
    seen: ObservedDisk, blocks: Mapping[str, list[str]] | None = None
) -> ObservedVolumes:
    """Return the reply of a host that has this disk."""
    return ObservedVolumes({"main": seen}, blocks=blocks or {})


class Run:
    """One recorded host, whose volume probe returns *seen*."""

    def __init__(
        self, seen: ObservedDisk | ObservedVolumes, executing: bool = True, keys: Keys | None = None
    ) -> None:
        self.keys = keys or Keys()
        self.seen = host_reply(seen) if isinstance(seen, ObservedDisk) else seen
        self.executing = executing

    def __enter__(self) -> Run:
        answers = {"volume_status_probe.probe_volumes": answer(self.seen)}
        data = {"fake_delay": 0.0, "fake_delay_jitter": 0.0, "fake_responses": answers}
        inventory = Inventory(([(NAME, data)], {}))
        state = State(inventory, Config())
        state.current_stage = StateStage.Connect
        self.stack = ExitStack()
        for context in (
            ctx_state.use(state),
            ctx_inventory.use(inventory),
            ctx_config.use(state.config.copy()),
        ):
            self.stack.enter_context(context)
        connect_all(state)
        state.is_executing = self.executing
        self.stack.enter_context(ctx_host.use(inventory.get_host(NAME)))
        clear_fact_cache()
        return self

    def __exit__(self, *_error: object) -> None:
        self.stack.close()

    def volumes(self, settings: VolumesSettings = SETTINGS) -> VolumesHost:
        return VolumesHost(
            cluster="payments",
            hostname="kafka1.example",
            base_dir="/srv/strongbox",
            settings=settings,
            custody=lambda: self.keys,  # type: ignore[arg-type, return-value]
            volumes_by_uuid=describe_volumes_by_uuid("payments", {"kafka1.example": settings}),
            unit="kafka",
            records_dir="",
        )

    def commands(self, **arguments: Any) -> list[Any]:
        arguments = {"volumes": self.volumes()} | arguments
        return list(ensure_volumes_mounted._inner(**arguments))
