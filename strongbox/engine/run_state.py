"""What strongbox remembers during one run: `RunState`, and a `ConnectionState` for each host."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, cast

from gevent.lock import RLock
from pyinfra.context import ctx_state

from strongbox.engine.deploy_needs import DeployNeeds

if TYPE_CHECKING:
    from strongbox.engine.ssh_frame import FramedCommand

_KEY = "strongbox"


@dataclass(frozen=True)
class RunOptions:
    """The run's command-line options, set by `strongbox.runtime.preflight` before connecting.

    ``absent`` are the hosts that are down and left out. ``deploys`` are those that it runs.
    ``after_locking`` is called once, however the deploy begins, and may refuse the run.
    ``before_fingerprint`` gets the name of a locked host before its prompt, and may refuse too.
    ``is_essential`` holds if it does for all its deploys: see `DeployNeeds`.
    """

    dry: bool = False
    absent: frozenset[str] = frozenset()
    json: bool = False
    deploys: tuple[DeployNeeds, ...] = ()
    after_locking: Callable[[], None] = lambda: None
    before_fingerprint: Callable[[str], None] = lambda _: None
    is_essential: bool = False
    yes: bool = False


@dataclass(slots=True)
class _State:
    parts: dict[type, object] = field(default_factory=dict)

    def get_part[T](self, kind: type[T]) -> T:
        """Return the one instance of a class in which a module keeps what only it uses."""
        if kind not in self.parts:
            self.parts[kind] = kind()
        return cast(T, self.parts[kind])


@dataclass(slots=True)
class RunState(_State):
    """What all hosts of a run share."""

    #: Whether config.py has installed strongbox's hooks.
    has_hooks: bool = False
    options: RunOptions | None = None
    #: Set if the inventory declares one. This layer cannot name its type: see
    #: `strongbox.runtime.deploy_startup.get_declared_cluster`.
    cluster: object = None
    is_folder_outdated: bool = False
    #: Whether the plan was not printed, so that the execution prints each change.
    is_plan_hidden: bool = False
    #: None unless the run prints them at its end.
    next_steps: list[str] | None = None
    #: The errors with which the run will end, after its other work.
    failures: list[str] = field(default_factory=list)
    #: The lines that are printed if the run fails from now on.
    failure_note: list[str] = field(default_factory=list)
    #: Set by a verification, which ends the run after its plan.
    exit_code: int | None = None
    #: The results of `once_per_run` by key, and the lock that is held while each is computed.
    computed: dict[str, Any] = field(default_factory=dict)
    computing: dict[str, RLock] = field(default_factory=dict)

    @property
    def deploys(self) -> tuple[DeployNeeds, ...]:
        """The deploys that it runs; none outside a cluster's run."""
        return self.options.deploys if self.options else ()


@dataclass(slots=True)
class ConnectionState(_State):
    """What a run knows of one host. It outlasts a reconnection."""

    #: The distribution and its version, such as ``debian 12``. None until the host has told it.
    os_release: str | None = None
    #: The version of strongbox that last changed the host. None unless it was asked, over SSH.
    last_version: str | None = None
    #: Whether this run was announced as a downgrade from that version.
    is_downgraded: bool = False
    #: Whether the host says that it was pinned.
    claims_pin: bool = False
    #: The command that holds the host's lock. paramiko would close its channel without a reference.
    lock: FramedCommand | None = None
    lock_holder_pid: str = ""
    #: What other operators are told about the run that holds the lock.
    lock_owner: str = ""
    #: Whether urgent runs may work on the host meanwhile.
    is_lock_shared: bool = False
    #: Returns False while commands are left to pyinfra, for another project's operations.
    is_channel_used: Callable[[], bool] = lambda: True

    def require_lock(self) -> FramedCommand:
        """Return `lock`, for a host that this run has locked."""
        assert self.lock is not None
        return self.lock


def get_run_state(of: Any = None) -> RunState:
    """Return the state of a run. Outside a run it is empty, and keeps nothing.

    :param of: pyinfra's state; by default the current one.
    """
    if of is None:
        of = ctx_state.get()  # type: ignore[no-untyped-call]
    return RunState() if of is None else _get_or_create(vars(of), RunState)


def get_connection_state(host: Any) -> ConnectionState:
    """Return the state of a pyinfra host. Outside a run it is empty, and keeps nothing."""
    return _get_or_create(getattr(host, "connector_data", {}), ConnectionState)


def _get_or_create[T](storage: dict[str, Any], kind: type[T]) -> T:
    if _KEY not in storage:
        storage[_KEY] = kind()
    return cast(T, storage[_KEY])
