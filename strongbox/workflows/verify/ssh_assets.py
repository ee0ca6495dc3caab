"""Lists a host's SSH connection and its two keys for the cryptographic inventory."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from pyinfra import inventory

from strongbox.compliance.crypto_assets import (
    Algorithm,
    Asset,
    KeyAsset,
    KeyExchange,
    KeyKind,
    ProtocolAsset,
)
from strongbox.workflows.verify.model import ExpectedHost


def add_weak_ssh_algorithms(hosts: Mapping[str, ExpectedHost]) -> dict[str, ExpectedHost]:
    """Add to each host's weaker settings the weak algorithms that this run offered on its route."""
    result = {}
    for name, expected in hosts.items():
        target = inventory.get_host(name)
        client = getattr(target.connector, "client", None) if target.connected else None
        lines: list[str] = getattr(client, "list_weak_algorithms", list)()  # none for @local
        result[name] = replace(expected, weaker=[*expected.weaker, *lines])
    return result


def list_ssh_assets(name: str) -> Iterator[Asset]:
    """Yield the protocol, host key and login key of this run's SSH connection.

    sshd may accept other algorithms from other clients.
    """
    client = getattr(inventory.get_host(name).connector, "client", None)
    transport = client.get_transport() if client else None
    if transport is None:  # @local
        return
    offered = transport.get_security_options().kex
    may_be_hybrid = any("mlkem" in kex or "sntrup" in kex for kex in offered)
    yield ProtocolAsset(
        id=f"ssh-{name}",
        name="SSH",
        purpose="deploys, which carry the keys of volumes and keystores",
        place="the connection of this verification",
        family="ssh",
        version="2",
        suites=(transport.local_cipher,),
        # paramiko does not expose the negotiated key exchange method.
        key_exchange=None if may_be_hybrid else KeyExchange.CLASSICAL,
    )
    key = transport.get_remote_server_key()
    yield KeyAsset(
        id=f"ssh-{key.fingerprint}",
        name="SSH host key",
        purpose="authenticates the host to operators",
        place="sshd",
        algorithm=Algorithm(key.get_name(), "signature"),
        bits=key.get_bits(),
        material="private-key",
        protection="not managed by strongbox",
        kind=KeyKind.SSH,
        rotation="create new host keys with ssh-keygen, restart sshd, and update known_hosts",
    )
    # Set by a login with a key, from a file or an agent.
    if login_key := getattr(transport.auth_handler, "private_key", None):
        yield KeyAsset(
            id=f"ssh-{login_key.fingerprint}",
            name="SSH login key",
            purpose="authenticates this verification to the hosts",
            place="the operator's machine or SSH agent",
            is_on_host=False,
            algorithm=Algorithm(login_key.get_name(), "signature"),
            material="private-key",
            protection="its holder",
            kind=KeyKind.SSH,
            rotation="create a new key with ssh-keygen, and replace it in authorized_keys",
        )
