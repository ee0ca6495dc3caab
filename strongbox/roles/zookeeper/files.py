"""Renders a ZooKeeper server's files and the shell commands that query it. Pure.

The tls role writes the keystores and truststores; this module only knows their paths.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from strongbox.engine.file_plan import ManagedDirectory, ManagedFile
from strongbox.roles.zookeeper.settings import ZookeeperSettings
from strongbox.services.java_service import (
    JavaServiceHost,
    ServiceFileRenderer,
    ServiceFolders,
    StoreFilePaths,
    load_role_templates,
    store_type,
)
from strongbox.services.jvm_option_validation import port_listening_command

USER = "zookeeper"
UNIT = "/etc/systemd/system/zookeeper.service"
# The name of the host's only store; its files are `<tls>/server.pem` and so on.
STORE = "server"

_TEMPLATES = load_role_templates(Path(__file__).parent / "templates")
# A healthy server answers well within this time.
_ANSWER_S = 5
_STATUS_LINES = (
    "^(Zookeeper version|Mode|This ZooKeeper"
    "|zk_(server_state|peer_state|synced_|quorum_size|pending_syncs))"
)


class ZookeeperLayout(ServiceFolders):
    """The directories of the ZooKeeper service."""

    service = USER


@dataclass(frozen=True, kw_only=True)
class ZookeeperHost(JavaServiceHost):
    """Everything that is needed to configure one ZooKeeper server.

    ``members`` maps the ID of every server in the ensemble, this one included, to its host name.
    """

    folders = ZookeeperLayout
    settings: ZookeeperSettings
    members: Mapping[int, str]
    store: StoreFilePaths

    @property
    def keystore_and_truststore_files(self) -> Sequence[str]:
        return self.store.keystore, self.store.truststore


def render_zookeeper_files(host: ZookeeperHost) -> list[ManagedDirectory | ManagedFile]:
    """Return a server's directories and files, in the order in which they must be written."""
    return [*host.layout.directories(), *_render_service_files(host)[0]]


def expected_start_digests(host: ZookeeperHost) -> dict[str, str]:
    """Return the configuration file digests that a server has recorded at its start if it needs no
    restart; see `ServiceFileRenderer.render_unit_and_startup_digests`.
    """
    return _render_service_files(host)[1]


def _render_service_files(host: ZookeeperHost) -> tuple[list[ManagedFile], dict[str, str]]:
    """Return the files whose change needs a restart, and their digests, which the server records
    when it starts.
    """
    template_vars = {"store_type": store_type(host.store), "writable": [host.layout.root]}
    rendered = ServiceFileRenderer(host, _TEMPLATES, template_vars)
    myid = f"{host.settings.id}\n".encode()
    return rendered.render_unit_and_startup_digests(
        ManagedFile(f"{host.layout.data}/myid", myid, USER, USER, "600"),
        *rendered.render_config_files("log4j.properties", "zoo.cfg"),
    )


def four_letter_command(host: ZookeeperHost, *words: str) -> str:
    """Return a root shell command that sends four-letter words, by default ``srvr`` and ``mntr``.

    It connects over TLS 1.3 with the server's own certificate, and verifies the server's name. It
    takes at most 5 seconds per word, and prints only the lines that
    `restart_safety.parse_server_state` reads: nothing if there is no valid response.
    """
    name, port, store = host.common.hostname, host.settings.client_port, host.store
    words = words or ("srvr", "mntr")
    s_client = (
        f"timeout {_ANSWER_S} openssl s_client -connect {name}:{port} -servername {name} -tls1_3 "
        f"-verify_return_error -verify_hostname {name} -verify_quiet -quiet"
    )
    # mntr prints hundreds of counters; these show the leader and the synced followers.
    keep = f"grep -aE '{_STATUS_LINES}'"
    s_client += f" -cert {store.keystore} -key {store.keystore}"
    query = f"echo $w | {s_client} -CAfile {store.truststore} 2>/dev/null"
    if store.password:
        # s_client cannot read a PKCS#12 truststore, so the CAs are piped in, never written to a
        # file. openssl reads the password file itself.
        secret = f"file:{store.password}"
        trusted = f"openssl pkcs12 -in {store.truststore} -nokeys -passin {secret} 2>/dev/null"
        query = f"echo $w | {s_client} -pass {secret} -CAfile /dev/fd/3 2>/dev/null"
        query = f"{trusted} | {{ exec 3<&0; {query}; }}"
    return f"for w in {' '.join(words)}; do {query}; done | {keep}"


def readiness_check_command(host: ZookeeperHost) -> str:
    """Return a root shell command that succeeds once the server serves as a member of the
    quorum.
    """
    serving = "grep -qE '^Mode: (leader|follower|standalone)$'"
    listens = port_listening_command(host.settings.client_port)
    return f"{listens} && {{ {four_letter_command(host, 'srvr')}; }} | {serving}"
