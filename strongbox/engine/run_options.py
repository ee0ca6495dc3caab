"""The options of the current run, which any role may read."""

from __future__ import annotations

from pyinfra import inventory, state
from pyinfra.api.exceptions import OperationError, PyinfraError

from strongbox.engine.run_state import RunOptions, get_run_state


class SessionError(PyinfraError):
    """A run cannot work on a host; the message names the host and the fix."""


def get_run_options() -> RunOptions:
    """Return the run's command-line options.

    :raises SessionError: if `strongbox.runtime.preflight` has not validated a cluster.
    """
    run = get_run_state()
    if run.options is None:
        raise SessionError(
            "this deploy needs a whole cluster, but the inventory has no group brokers, "
            "controllers, zookeepers or connect: for a single role, see `strongbox help roles`"
            if run.has_hooks
            else "the cluster folder's config.py was not read: run pyinfra from the cluster "
            "folder, or with --chdir. For a single role in your own project, see `strongbox help "
            "roles`"
        )
    return run.options


def is_essential_run() -> bool:
    """Return `RunOptions.is_essential`; False outside a cluster's deploy."""
    options = get_run_state().options
    return options is not None and options.is_essential


def is_urgent_run() -> bool:
    """Return whether this run may work while a long one copies data: see `engine.long_run`.

    That is an unlock, a routine renewal, or ``deploys/access.py``.
    """
    deploys = get_run_state().deploys
    is_access = [(it.name, it.has_own_steps) for it in deploys] == [("access", False)]
    return is_essential_run() or is_access


def mark_folder_outdated() -> None:
    """Record that this run goes on although the hosts may have newer settings than the folder."""
    get_run_state().is_folder_outdated = True


def is_folder_outdated() -> bool:
    return get_run_state().is_folder_outdated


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
