"""Keeps a scenario's folder in Git, with further clones. They share the lab's CAs and keys."""

import shlex
import time
from contextlib import contextmanager

from lab.state import PROJECT
from strongbox.roles.tls.host.keystore_probe import MISSED_RENEWALS
from tests.fake.conftest import ended
from tests.support.cluster.git_clones import commit_all, git
from tests.support.cluster.lab_cluster import INVENTORY


def share_folder(cluster):
    """Commit the folder, and clone it for a colleague and, as the manual says, for the timer."""
    git(cluster.folder, "init")
    commit_all(cluster.folder)
    for name in ("colleague", "timer"):
        git(cluster.lab.folder, "clone", cluster.folder, name)
    with (cluster.lab.folder / "timer/group_data/lab.py").open("a") as settings:
        settings.write("del tls_passphrase_file\n")


@contextmanager
def in_clone(cluster, name):
    own, cluster.folder = cluster.folder, cluster.lab.folder / name
    try:
        yield
    finally:
        cluster.folder = own


def renew_by_timer(cluster, host):
    """Make the client port's certificate due, run the shipped unit's command, and return it."""
    command = (PROJECT / "docs/examples/strongbox-renew.service").read_text().split("ExecStart=")[1]
    command = command.replace("inventories/prod.py", INVENTORY)
    command = command.replace("systemd-creds cat ca-passphrase", f"cat {cluster.lab.passphrase}")
    old, fqdn = cluster.served_certificate(host, 9094), cluster.lab.host(host).fqdn
    cluster.ssh(host, f"echo {fqdn} clients {int(time.time())} >{MISSED_RENEWALS}")
    with in_clone(cluster, "timer"):
        ended(cluster.python("-m", "pyinfra", *shlex.split(command)[1:]), 0)
    cluster.ssh(host, f"rm {MISSED_RENEWALS}")
    new = cluster.served_certificate(host, 9094)
    assert new.not_valid_after_utc > old.not_valid_after_utc
    return new
