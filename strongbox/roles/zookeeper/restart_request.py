"""Restarts ZooKeeper to close its connections, which outlive the CA that authenticated them."""

from __future__ import annotations

from functools import partial

from pyinfra import host, logger
from pyinfra.api.command import StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.commands import Commands
from strongbox.engine.fact_cache import clear_fact_cache
from strongbox.engine.operations import once_per_run
from strongbox.roles.zookeeper.files import ZookeeperHost
from strongbox.roles.zookeeper.operations import ZOOKEEPER, Ensemble, list_skipped_servers
from strongbox.services.lifecycle import loop_with_barriers, restart_if_outdated

# Among a process's startup digests, it makes the process outdated until it is restarted.
_MARK = "compromised"
_WARNING = (
    "a host was revoked and may still be connected, so ZooKeeper is restarted at the end, one "
    "server at a time"
)


def _can_spare_a_server(ensemble: Ensemble) -> bool:
    return len(ensemble) >= 3 and not list_skipped_servers(ensemble)


def request_restarts(ensemble: Ensemble) -> None:
    """Have `restart_as_requested`, or else a later run, restart all servers. Call on every host.

    An ensemble that would lose its quorum is left to the operator.
    """
    if host.name in ensemble and _can_spare_a_server(ensemble):
        once_per_run(_WARNING, partial(logger.warning, _WARNING))
        _mark_as_outdated(name="ZooKeeper: schedule a restart", node=ensemble[host.name])


def restart_as_requested(ensemble: Ensemble, is_requested: bool) -> None:
    """Give the servers a rolling restart, the leader last. Call on every host.

    :param is_requested: by this run. Otherwise only what a killed run has left is restarted.
    """
    if not _can_spare_a_server(ensemble):
        return
    observed = ZOOKEEPER.observe_all(ensemble)
    due = [name for name in ensemble if is_requested or _MARK in observed[name].started_with]
    if is_requested:  # again, as a server may have restarted while it still trusted the old CA
        request_restarts(ensemble)
    for turn in loop_with_barriers(range(len(due)), lambda _: "ZooKeeper is ready"):
        if host.name in due:
            restart_if_outdated(
                name=f"ZooKeeper: restart {turn + 1} of {len(due)}",
                service=ZOOKEEPER,
                hosts=ensemble,
                of=due,
                turn=turn,
            )


@operation()
def _mark_as_outdated(node: ZookeeperHost) -> Commands:
    """Add the mark to a running server's startup digests, as the user who owns their folder."""
    unit = node.layout.service
    path = f"/run/strongbox-{unit}/started-with"
    yield StringCommand(
        f"test ! -e {path} || setpriv --reuid={unit} --regid={unit} --clear-groups sh -c "
        f"'echo {_MARK} {'0' * 64} >>{path}'"
    )
    clear_fact_cache()
