"""Keeps Kafka's cluster ID in the trust anchor, to tell the cluster from another of its name."""

from __future__ import annotations

import re
from contextlib import suppress
from itertools import islice

from pyinfra.api.exceptions import PyinfraError

from strongbox.engine.call_format import HostCallError
from strongbox.engine.fact_cache import get_cached_or_query, query_uncached
from strongbox.engine.next_steps import add_next_step
from strongbox.inventory.cluster import Cluster
from strongbox.operator_io.errors import OperatorError
from strongbox.pki import trust_anchor
from strongbox.roles.kafka.facts import make_broker_probe
from strongbox.wiring.former_hosts import locate_cluster_anchor
from strongbox.wiring.host_context import HostContext

_ENTRY = ("cluster", "id")
_ASKED_BROKERS = 3
_VALID_ID = re.compile(r"[\w-]{1,64}", re.ASCII)


def read_anchored_cluster_id(cluster: Cluster) -> str:
    """Return the ID; empty if the trust anchor has none, or several after a merge."""
    with suppress(OperatorError):  # it must not stop an unlock
        ids = trust_anchor.read_list(locate_cluster_anchor(cluster), *_ENTRY)
        if len(ids) == 1:
            return ids.pop()
    return ""


def anchor_cluster_id(here: HostContext) -> bool:
    """Record the ID on which the first brokers agree. Call it once they serve.

    Returns whether the ID is new to the trust anchor.

    :raises OperatorError: if the trust anchor cannot be written.
    """
    ids = set()
    for name, broker in islice(here.brokers.items(), _ASKED_BROKERS):
        probe = make_broker_probe(broker)
        with suppress(HostCallError, PyinfraError):
            found = get_cached_or_query(probe, name)
            if not (found and found.cluster_id):  # this run may have formatted it
                found = query_uncached(probe, name)
            if found and _VALID_ID.fullmatch(found.cluster_id):
                ids.add(found.cluster_id)
    if len(ids) != 1 or ids == {read_anchored_cluster_id(here.cluster)}:
        return False
    anchor = locate_cluster_anchor(here.cluster)
    trust_anchor.write_list(anchor, *_ENTRY, ids)
    add_next_step(f"commit {anchor}")
    return True
