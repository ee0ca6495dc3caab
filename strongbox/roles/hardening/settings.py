"""Settings for host hardening: sysctls, swap, kdump, time servers and heap dumps."""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from pydantic import Field

from strongbox.engine.recommendations import Recommended, judge_server
from strongbox.engine.settings import WEAKER, Names, RoleSettings

_TIME_SERVERS = Recommended(
    rank=70,
    title="Name the time servers",
    why="Audit events and certificates rely on clocks, whose source is otherwise not checked.",
    value=["ntp1.example.com"],
    page="verify",
    judge=lambda names: next(filter(None, map(judge_server, names)), ""),
    note="Name the servers that the hosts use.",
)


class HardeningSettings(RoleSettings):
    prefix: ClassVar[str] = "hardening"

    kernel_unprotected: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: kernel parameters, swap and hibernation are not hardened, so memory "
        "that holds keys may be written to disk. Only for tests in containers, which share their "
        "machine's kernel.",
    )
    time_servers: Annotated[Names, _TIME_SERVERS] = Field(
        default=(),
        description="Names or addresses of the expected NTP servers, as chronyd or "
        "systemd-timesyncd has them. `strongbox run verify` reports a clock that follows another "
        "server. Empty turns the check off.",
    )
    ptrace_scope: Literal[2, 3] = Field(
        default=2,
        description="Who may read the memory of another process (kernel.yama.ptrace_scope): `2` "
        "for root only, or `3` for nobody. `3` lasts until the next reboot and prevents "
        "`strongbox run heap-dump`.",
    )
    swap: Literal["off", "encrypted"] = Field(
        default="off",
        description="`off` disables swap. `encrypted` keeps swap that is encrypted with a random "
        "key at each boot, and refuses any other.",
    )
    max_map_count: int = Field(
        default=1_048_576,
        ge=65530,
        description="vm.max_map_count, set at each boot; a higher value is kept until then. A "
        "broker needs two memory mappings for each log segment.",
    )
    kdump_allowed: bool = Field(
        default=False,
        json_schema_extra=WEAKER,
        description="Weaker: a crash kernel (kdump) may be loaded, which writes all memory to "
        "disk after a kernel panic. The operator must ensure that this disk is encrypted.",
    )
    sudo_recordings_reviewed: bool = Field(
        default=False,
        description="Declares that the sudo I/O recordings which `strongbox run verify` cannot "
        "search, such as those on a log server, hold no secrets. The check is then reported as "
        "switched off for them instead of unknown.",
    )
    heap_dump: str = Field(
        default="",
        description="The host (its common_hostname) on which `strongbox run heap-dump` writes a "
        "Java heap dump to the encrypted volume. HOST/UNIT names a service that shares a broker's "
        "host. For one run, never in group_data: --data hardening_heap_dump=HOST.",
    )
    heap_dump_minutes: int = Field(
        default=60,
        ge=5,
        le=1440,
        description="Minutes after which the heap dump is deleted automatically.",
    )
