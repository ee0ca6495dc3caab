"""A cluster with brokers in three racks, which restart in batches."""

import json
from contextlib import contextmanager

from bench.batches import in_racks
from tests.support.cluster.lab_cluster import INVENTORY, SITE, Cluster
from tests.support.cluster.run_results import changed
from tests.support.cluster.topologies import lab_beside


@contextmanager
def racked(kind, ready, folder, *options, release, settings=()):
    """A lab with brokers in three racks, and a function that runs deploys on it.

    :param settings: for every run, as ``NAME=VALUE``.
    """
    data = [word for it in ("kafka_restart_batch=100", *settings) for word in ("--data", it)]
    inventory, cluster = in_racks(folder), Cluster(lab_beside(kind), ready=ready)

    def run(deploy, *more):
        result = cluster.python("-m", "pyinfra", inventory, deploy, "--json", *data, *more)
        print(result.stderr)
        assert result.returncode == 0
        return json.loads(result.stdout)

    try:
        cluster.up(*options, release=release)
        run(SITE, "-y")
        client = (
            "strongbox",
            "clients",
            "issue",
            "-i",
            INVENTORY,
            "--out",
            str(cluster.lab.clients),
        )
        for who in (("admin", "--operator"), ("demo",)):
            issued = cluster.python("-m", *client, *who)
            assert issued.returncode == 0, issued.stderr
        yield cluster, run
    finally:
        cluster.down()


def batches(results):
    return [hosts for name, hosts in changed(results).items() if "batch" in name]
