"""Reassign partitions to balance brokers, racks and disks.

Run it after adding brokers. move_off drains a broker and removes it from the cluster, whether or
not it still runs. move_cancel cancels the reassignments in progress. See `strongbox help scaling`.

Examples:
    pyinfra INVENTORY deploys/move_partitions.py
    pyinfra INVENTORY deploys/move_partitions.py --data move_off=kafka3
    pyinfra INVENTORY deploys/move_partitions.py --data move_cancel=True
"""

from strongbox.engine.operations import once
from strongbox.roles.moves.deploy import move
from strongbox.runtime.session import begin
from strongbox.wiring.access import questions
from strongbox.wiring.moves import wanted


def move_partitions() -> None:
    cluster = begin()
    move(
        once("wanted partitions", lambda: wanted(cluster)),
        questions(cluster),
        cluster.shared.move.cancel,
    )
