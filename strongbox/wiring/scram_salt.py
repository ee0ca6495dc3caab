"""Gives a cluster's SCRAM passwords a random salt, also if its trust anchor has none yet.

Without one, clusters of one name would accept each other's salted passwords.
"""

from __future__ import annotations

import secrets
from pathlib import Path

from pyinfra import host, state
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.commands import Commands
from strongbox.engine.next_steps import add_next_step
from strongbox.engine.operations import once_per_run
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import trust_anchor


def _locate_anchor(cluster: Cluster) -> Path:
    return trust_anchor.locate_anchor(cluster.ca_folder, cluster.any_host.tls.trust_dir)


def get_scram_salt(cluster: Cluster) -> str:
    """Return the trust anchor's salt, or else the one that this run is going to save there."""
    stored = trust_anchor.read_scram_salt(_locate_anchor(cluster))
    return stored or once_per_run("new SCRAM salt", lambda: secrets.token_hex(16))


@operation()
def save_missing_scram_salt(cluster: Cluster) -> Commands:
    """Save the run's salt before a password is set with it, unless the trust anchor has one."""
    anchor = _locate_anchor(cluster)
    try:
        if state.is_executing and not trust_anchor.read_scram_salt(anchor):
            trust_anchor.write_list(anchor, "salts", "scram", [get_scram_salt(cluster)])
            add_next_step(f"commit {anchor}")
    except OperatorError as error:
        raise OperationError(str(error)) from None
    host.noop("nothing to do on the host")
    yield from ()
