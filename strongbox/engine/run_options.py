"""The options of the current run, which any role may read."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pyinfra import inventory, state
from pyinfra.api.exceptions import OperationError, PyinfraError

from strongbox.engine.deploy_needs import DeployNeeds


class SessionError(PyinfraError):
    """A run cannot work on a host; the message names the host and the fix."""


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


def get_run_options() -> RunOptions:
    """Return the run's command-line options.

    :raises SessionError: if `strongbox.runtime.preflight` has not validated a cluster.
    """
    run_options = getattr(state, "strongbox_options", None)
    if not isinstance(run_options, RunOptions):
        raise SessionError(
            "this deploy needs a whole cluster, but the inventory has no group brokers, "
            "controllers, zookeepers or connect: for a single role, see `strongbox help roles`"
            if hasattr(state, "strongbox_options")
            else "the cluster folder's config.py was not read: run pyinfra from the cluster "
            "folder, or with --chdir. For a single role in your own project, see `strongbox help "
            "roles`"
        )
    return run_options


def is_essential_run() -> bool:
    """Return `RunOptions.is_essential`; False outside a cluster's deploy."""
    return getattr(getattr(state, "strongbox_options", None), "is_essential", False)


def is_urgent_run() -> bool:
    """Return whether this run may work while a long one copies data: see `engine.long_run`.

    That is an unlock, a routine renewal, or ``deploys/access.py``.
    """
    deploys = getattr(getattr(state, "strongbox_options", None), "deploys", ())
    is_access = [(it.name, it.has_own_steps) for it in deploys] == [("access", False)]
    return is_essential_run() or is_access


def mark_folder_outdated() -> None:
    """Record that this run goes on although the hosts may have newer settings than the folder."""
    state.strongbox_outdated = True  # type: ignore[attr-defined]


def is_folder_outdated() -> bool:
    return getattr(state, "strongbox_outdated", False)


def is_on_command_line(setting: str) -> bool:
    """Return whether a setting was given with ``--data``."""
    return setting in inventory.get_override_data()  # type: ignore[no-untyped-call]


def is_planned_before_site_has_run() -> bool:
    """Return whether this is the plan of a run with ``site``, which may yet start the services."""
    return not state.is_executing and any(it.name == "site" for it in get_run_options().deploys)


def list_option_values(setting: str) -> list[str]:
    """Return the items of a setting that was given with ``--data``; none if it was not."""
    value = inventory.get_override_data().get(setting)  # type: ignore[no-untyped-call]
    return split_option_value(value)


def split_option_value(value: object) -> list[str]:
    """Return the items of a list, or of a text with commas, including the empty ones."""
    if value is None:
        return []
    items = value if isinstance(value, list | tuple) else str(value).split(",")
    return [str(item).strip() for item in items]


def require_on_command_line(setting: str) -> None:
    """Stop the run unless a setting that is in effect was given with ``--data``."""
    if not is_on_command_line(setting):
        raise OperationError(
            f"{setting} is for one run: remove it from group_data and the inventory, and give it "
            "with --data. Nothing was changed"
        )


def require_all_hosts(reason: str) -> None:
    """Raise SessionError if the run skips a host.

    For a deploy that another file includes, as its ``NEEDS`` then do not refuse this earlier.
    """
    if absent := ", ".join(sorted(get_run_options().absent)):
        raise SessionError(
            f"skip_hosts: this deploy needs all hosts, as {reason}: run it when {absent} can take "
            "part. Nothing was changed"
        )
