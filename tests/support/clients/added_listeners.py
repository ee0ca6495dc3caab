"""Adds SCRAM and OIDC listeners to a running cluster, for several test files."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from lab import network
from lab.state import GATEWAY
from strongbox.protocol import kafka_api
from strongbox.protocol.codec import ProtocolError
from strongbox.protocol.connection import make_tls_client_context, open_transport
from strongbox.roles.clients.standalone.oauth import authenticate_with_token
from tests.support.clients.lab_clients import let_write
from tests.support.cluster.lab_cluster import SITE, Cluster, lab_with
from tests.support.execution.speed import HANGS_S, until
from tests.support.leaks.secret_search import _LEFT, assert_none, sshd_pids, traced
from tests.support.oidc.identity_provider import Provider
from tests.support.pki.signing_ca import Signer, pem
from tests.support.pki.tls import canary

_SEARCHED = f"""{_LEFT}
cd /srv/strongbox/kafka
find logs tmp /etc/strongbox /etc/systemd /run/strongbox-kafka -type f -exec cat {{}} + || :
"""


@dataclass
class Declared:
    """An inventory with more listeners, and the files that it names."""

    folder: Path
    settings: dict[str, Any]

    @property
    def inventory(self) -> Path:
        return self.folder / "lab.py"

    def write(self, **settings: Any) -> None:
        self.settings |= settings
        lab_with(self.folder, **self.settings)

    def password(self, name: str) -> str:
        """Write a new password to a file, and return its path."""
        path = self.folder / name
        path.touch(0o600)
        path.write_text(canary())
        return str(path)

    def trust(self, *authorities: Signer) -> None:
        (self.folder / "company.pem").write_bytes(pem(*(item.root for item in authorities)))


def bundle(
    cluster: Cluster,
    declared: Declared,
    out: str,
    name: str,
    listener: str,
    *options: str,
    verb="issue",
) -> Path:
    words = (
        "clients",
        verb,
        "-i",
        str(declared.inventory),
        "--out",
        str(declared.folder / out),
        name,
    )
    made = cluster.python("-m", "strongbox", *words, "--listener", listener, *options)
    assert made.returncode == 0, made.stderr
    assert "canary" not in made.stdout + made.stderr
    return let_write(declared.folder / out / name)  # the lab declares billing as a reader


def run(cluster: Cluster, inventory: Path, *options: str, deploy: str = SITE) -> str:
    result = cluster.python("-m", "pyinfra", str(inventory), deploy, "-y", *options)
    assert result.returncode == 0, (result.stdout + result.stderr)[-4000:]
    return result.stdout + result.stderr


def install_without_leaks(cluster: Cluster, declared: Declared, *runs: tuple[str, ...]) -> None:
    """Run site.py verbosely with each tuple of options. None may show the password of billing."""
    secret, trace = {(declared.folder / "billing").read_text()}, declared.folder / "execve"
    with traced(sshd_pids(cluster, cluster.hosts), trace):
        output = "".join(
            run(cluster, declared.inventory, "-vvv", "--debug", "--diff", *options)
            for options in runs or [()]
        )
    assert_none(output, secret, "pyinfra's output")
    assert "set the password of billing" in output
    assert "strongbox" in trace.read_text(), "the trace saw nothing"
    assert_none(trace.read_text(), secret, "argv or environment on a host")


def assert_no_password_in_files(cluster: Cluster, declared: Declared) -> None:
    secret = {(declared.folder / "billing").read_text()}
    for host, text in cluster.everywhere(_SEARCHED, cluster.brokers).items():
        assert "sasl.enabled.mechanisms" in text, "its files were not read"
        assert_none(text, secret, f"a log or file of {host}")


def assert_oidc_principals_lose_access(cluster: Cluster, folder: Path) -> None:
    """Revoke one principal and remove another. The third keeps its access.

    On Kafka 4, a removal takes effect only at the next login.
    """
    declared = Declared(folder, {})
    names = ("leaver", "mover", "stayer")  # used only here, as a revocation is permanent
    with ThreadPoolExecutor(1) as there, ExitStack() as ends:
        there.submit(network.enter, cluster.lab).result()
        provider = there.submit(Provider, folder, GATEWAY).result()
        there.submit(provider.start).result()
        ends.callback(provider.stop)
        proof = {"application_proof": {"sub": "service-{azp}"}}
        staff = {"port": 9098, "auth": "oidc", "provider": provider.declared() | proof}

        def let_in(*applications: str) -> None:
            listed = {"applications": {name: f"{name}-id" for name in applications}}
            declared.write(
                kafka_listeners={"STAFF": staff | listed},
                kafka_users={},
                access_topics={"tokens": {}},
                access_acls={name: {"consumes": ["tokens"]} for name in names},
            )
            run(cluster, declared.inventory)

        def connected(name: str) -> Any:
            """Return a function that sends requests over one authenticated connection."""
            opened = open_transport(
                cluster.address("kafka1"), 9098, make_tls_client_context(), HANGS_S
            )
            ask = there.submit(ends.enter_context, opened).result()
            authenticate_with_token(ask, provider.token(f"{name}-id", exp=int(time.time()) + 3000))
            return ask

        def may(ask: Any) -> bool:
            try:
                return (
                    "tokens"
                    in kafka_api.parse_metadata(
                        ask(kafka_api.metadata_request(["tokens"]))
                    ).operations
                )
            except ProtocolError:
                return False

        let_in(*names)
        run(cluster, declared.inventory, deploy="deploys/access.py")
        leaver, mover, stayer = map(connected, names)
        until(lambda: may(leaver) and may(mover) and may(stayer), "the ACLs")
        revoke = ("revoke", "-i", str(declared.inventory), "leaver")
        revoked = cluster.python("-m", "strongbox", *revoke)
        assert revoked.returncode == 0, revoked.stderr
        assert not may(leaver)
        assert may(mover) and may(stayer)
        let_in("leaver", "stayer")
        if cluster.zookeepers:
            with pytest.raises(OSError):
                until(lambda: not may(mover), "the end of its connection")
        with pytest.raises(OSError):  # the broker closes the connection at its first request
            may(connected("mover"))
        assert may(stayer) and may(connected("stayer"))
