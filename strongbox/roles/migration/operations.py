"""The pyinfra operations that update ZooKeeper and wait for a phase of the migration to KRaft."""

from __future__ import annotations

import time
from collections.abc import Callable

import gevent
from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.operations import Commands, changing, known, refuse
from strongbox.engine.wait_status import waiting_for
from strongbox.roles.migration.facts import EnsembleState
from strongbox.roles.migration.plan import Known, Standing, unproven
from strongbox.services.kafka_node import Ensemble
from strongbox.services.lifecycle import complete


def told(seen: Known | str | None) -> Known:
    """Return the migration state that was read from ZooKeeper, or raise the reason why it
    was not.
    """
    if isinstance(seen, str):
        raise refuse(
            f"ZooKeeper does not answer, so nothing was changed here: {seen}; run deploys/site.py "
            "to configure and start what is missing"
        )
    return known(seen, "the migration state in ZooKeeper")


@operation()
def left_to_brokers(ensemble: Ensemble) -> Commands:
    """Remove the KRaft controllers' state from ZooKeeper, so that a broker becomes the controller.

    + ensemble: the addresses and credentials with which this host reaches ZooKeeper
    """
    observed = host.get_fact(EnsembleState, ask=ensemble.ask_command("look"))
    # A new cluster's ZooKeeper is not running yet during planning.
    if state.is_executing or isinstance(observed, Known):
        if not told(observed).left:
            host.noop("ZooKeeper has no migration state")
            return
        changing("remove the KRaft migration state from ZooKeeper")
    yield StringCommand(ensemble.ask_command("leave"))


@operation()
def copied_anew(
    restart: Callable[[], Commands], ensemble: Ensemble, before: int, timeout_s: float
) -> Commands:
    """Restart the active controller, so that the next one writes all missing metadata to ZooKeeper.

    + restart: restarts this host's controller, which is the active one
    + ensemble: the addresses and credentials with which this host reaches ZooKeeper
    + before: the controller epoch of the last write to ZooKeeper, as of planning
    + timeout_s: the total time to wait for the write
    """
    changing("restart the active controller, so that ZooKeeper has all metadata")
    if not state.is_executing:
        yield from restart()
        return
    query = ensemble.ask_command("look")
    # A controller that had to write a missing topic fails on that write until it is restarted
    # again.
    for _ in range(2):
        yield from restart()
        deadline = time.monotonic() + timeout_s / 2
        with waiting_for("the active controller to write its metadata to ZooKeeper"):
            while time.monotonic() < deadline:
                if told(host.get_fact(EnsembleState, ask=query)).epoch > before:
                    return
                gevent.sleep(1)
    raise OperationError(
        "the controllers have not written all metadata to ZooKeeper: check the active controller's "
        "server.log, then run again"
    )


@operation()
def proven(standing: Callable[[], Standing], timeout_s: float) -> Commands:
    """Wait until the migration's current phase is complete.

    + standing: returns the migration's current status
    + timeout_s: how long to wait
    """
    yield from complete._inner(problem=lambda: unproven(standing()), timeout_s=timeout_s)
