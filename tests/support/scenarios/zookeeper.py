"""Runs an earlier release in a scenario's folder, and reads a migration's state from the hosts."""

import json
import re
import sys
from dataclasses import replace

from lab import fetch
from strongbox.custody import age_identity
from tests.fake.conftest import ended
from tests.support.releases.earlier_releases import extract_release
from tests.support.releases.upgrade_steps import edit_folder
from tests.support.scenarios.scenario import LEDGER

# As in tests/support/recorded/ready.py: scrypt would cost every later run a second for each CA key.
# It imports from the earlier release's tests.
_WITH_FAST_SCRYPT = """
import sys, pyrage, strongbox.cli
from tests.unit.tls_support import FastAge
pyrage.passphrase = FastAge
strongbox.cli.main(sys.argv[2:])
"""


def up_with_release(cluster, commit, *options):
    """Like `cluster.up`, but that release writes the cluster folder and the CAs.

    :return: the same cluster, with that release's commands. Its deploys are not recorded.
    """
    tree = cluster.lab.folder / "release"
    release = replace(cluster, ready=None, completed=set(), variables={"PYTHONPATH": str(tree)})
    tree.mkdir(parents=True)
    extract_release(commit, tree)
    release.resize(*options)
    cluster.info = release.info
    fetch.kafka(cluster.lab.archives, print)
    age_identity.create_age_identity(cluster.lab.identity)
    ended(release.python("-c", _WITH_FAST_SCRYPT, "strongbox", "ca", "init"), 0)
    return release


def upgrade_folder(cluster):
    """Take the steps of docs/upgrade-strongbox.md that come before the first run."""
    edit_folder(cluster.folder)
    cluster.strongbox("new", ".")
    cluster.strongbox("ca", "sign", "-y")


def observe_clients(cluster, commit=False):
    """Return the cluster ID, the ACLs, demo's offsets, and the clients that see the ledger."""
    words = ("tests.support.scenarios.zookeeper_client", str(cluster.lab.clients), LEDGER)
    result = cluster.within(sys.executable, "-m", *words, *["commit"] * commit)
    ended(result, 0)
    return json.loads(result.stdout)


def read_znode(cluster, path):
    """Return a znode's JSON; empty if it does not exist. This starts a JVM."""
    output = cluster.ssh("kafka1", f"echo get {path} | kafka-cli zookeeper-shell 2>&1", check=False)
    found = re.search(r'\{".*\}', output)
    assert found or "Node does not exist" in output, output
    return json.loads(found[0]) if found else {}


def list_clients_of_port(cluster, port):
    """Return the brokers and controllers that have a connection to that port."""
    hosts = cluster.brokers + cluster.controllers
    found = cluster.everywhere(f"ss -Htn state established dport = :{port}", hosts)
    return {host for host, connections in found.items() if connections}


def _proc(cluster, host):
    return f"/proc/$(systemctl show -p MainPID --value {cluster.service(host)})"


def read_heap(cluster, host):
    return re.findall(r"-Xmx(\w+)", cluster.ssh(host, f"cat {_proc(cluster, host)}/cmdline"))[-1]


def read_kafka_versions(cluster):
    """Return the Kafka versions whose jars the hosts' services have open."""
    files = (cluster.ssh(it, f"ls -l {_proc(cluster, it)}/fd", check=False) for it in cluster.hosts)
    return {re.findall(r"/kafka_2\.13-([\d.]+)\.jar", text)[0] for text in files}


def read_strongbox_version(cluster):
    """Return the version that last changed the hosts, which must be the same on all."""
    (version,) = {*cluster.everywhere("cat /etc/strongbox/version").values()}
    return version.strip()


def read_metadata_version(cluster):
    features = cluster.kafka("features", "describe")
    return re.findall(r"metadata\.version.*FinalizedVersionLevel: ([\d.]+)", features)[0]
