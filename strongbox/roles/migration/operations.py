"""What a migration changes beside the nodes' own configuration."""

from __future__ import annotations

import time
from collections.abc import Callable

import gevent
from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.roles.common.kafka_node import Ensemble
from strongbox.roles.common.lifecycle import complete
from strongbox.roles.common.operations import Commands, changing, known, refuse
from strongbox.roles.common.waiting import waiting_for
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.plan import Known, Standing, unproven


def told(seen: Known | str | None) -> Known:
    """What ZooKeeper has of a migration, or an error with the reason why it does not tell."""
    if isinstance(seen, str):
        raise refuse(
            f"ZooKeeper does not answer, so nothing was changed here: {seen}; run deploys/site.py "
            "to configure and start what is missing"
        )
    return known(seen, "the migration state in ZooKeeper")


@operation()
def left_to_brokers(ensemble: Ensemble) -> Commands:
    """
    Takes what controllers have left out of ZooKeeper, so that a broker decides again.

    + ensemble: as this host reaches it
    """
    seen = host.get_fact(EnsembleState, ask=ensemble.ask_command("look"))
    # A new cluster has no ensemble while the run is planned.
    if state.is_executing or isinstance(seen, Known):
        if not told(seen).left:
            host.noop("ZooKeeper has no migration state")
            return
        changing("remove the KRaft migration state from ZooKeeper")
    yield StringCommand(ensemble.ask_command("leave"))


@operation()
def copied_anew(
    restart: Callable[[], Commands], ensemble: Ensemble, before: int, timeout_s: float
) -> Commands:
    """
    Restarts the active controller. Whichever is it then writes to ZooKeeper all that differs there.

    + restart: this host's, which is the active one
    + ensemble: as this host reaches it
    + before: the epoch in which controllers wrote there when the run was planned
    + timeout_s: for how long it may take
    """
    changing("restart the active controller, so that ZooKeeper has all metadata")
    if not state.is_executing:
        yield from restart()
        return
    ask = ensemble.ask_command("look")
    # One that had to write a missing topic stumbles over that write until it starts anew.
    for _ in range(2):
        yield from restart()
        ends = time.monotonic() + timeout_s / 2
        with waiting_for("the active controller to write its metadata to ZooKeeper"):
            while time.monotonic() < ends:
                if told(host.get_fact(EnsembleState, ask=ask)).epoch > before:
                    return
                gevent.sleep(1)
    raise OperationError(
        "the controllers have not written all metadata to ZooKeeper: check the active controller's "
        "server.log, then run again"
    )


@operation()
def proven(standing: Callable[[], Standing], timeout_s: float) -> Commands:
    """
    Waits until the phase that the cluster has come to is complete.

    + standing: looks how far it is
    + timeout_s: for how long it may take
    """
    yield from complete._inner(problem=lambda: unproven(standing()), timeout_s=timeout_s)
