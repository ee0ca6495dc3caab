"""What strongbox's SSH connections offer, as read by servers on loopback."""

import re
import shutil
import socket
import subprocess
from contextlib import suppress
from dataclasses import dataclass
from threading import Event, Thread
from types import SimpleNamespace

import paramiko
import pytest

from strongbox.engine.ssh import client as ssh_client
from strongbox.engine.ssh import known_hosts
from strongbox.engine.ssh.client import OpenSshClient
from strongbox.engine.ssh.connector import StrongboxConnector
from strongbox.engine.ssh.login_failures import advise_on_login_failure
from strongbox.engine.ssh.transport import LimitedTransport
from strongbox.operator_io.errors import OperatorError
from strongbox.workflows.new.ssh_aliases import render_ssh_entries
from strongbox.workflows.new.ssh_target import SshTarget
from strongbox.workflows.verify import ssh_assets

WEAK = re.compile(r"sha1|md5|cbc|ssh-rsa|ssh-dss")
# The login key is short, as paramiko tests its primes at each login.
RSA, ECDSA, LOGIN = (
    paramiko.RSAKey.generate(2048), paramiko.ECDSAKey.generate(), paramiko.RSAKey.generate(1024),
)  # fmt: skip
OLD = {
    "kex": ("diffie-hellman-group14-sha1",),
    "keys": ("ssh-rsa",),
    "ciphers": ("aes128-cbc",),
    "macs": ("hmac-md5", "hmac-sha1"),
    "pubkeys": ("ssh-rsa",),
}
NEEDED = [
    "KexAlgorithms +diffie-hellman-group14-sha1",
    "HostKeyAlgorithms +ssh-rsa",
    "Ciphers +aes128-cbc",
    "MACs +hmac-sha1",
    "PubkeyAcceptedAlgorithms +ssh-rsa",
]
ROUTES = [
    "ProxyJump outer",
    "ProxyJump outer,inner",
    "ProxyCommand ssh -q -W %h:%p outer",
    "ProxyCommand {ssh} -W %h:%p -F ~/.ssh/config inner",
    "ProxyCommand ssh -o 'ProxyCommand ssh -W %%h:%%p outer' -W %h:%p inner",
]
needs_sha1 = pytest.mark.skipif(
    "ssh-rsa" not in paramiko.RSAKey.HASHES, reason="paramiko 5 has no SHA-1"
)


class Server(paramiko.ServerInterface):
    """Accepts every key, forwards connections, and records what its clients offer and sign with."""

    def __init__(self):
        self.only, self.keys, self.offers, self.signatures = {}, [RSA, ECDSA], [], []
        self.version, self.transports = "SSH-2.0-test", []
        self.listening = socket.create_server(("127.0.0.1", 0))
        self.listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.port = self.listening.getsockname()[1]
        self.thread = Thread(target=self.serve, daemon=True)
        self.thread.start()

    def close(self):
        """End the thread first, or it could accept on a later socket with the same descriptor."""
        self.listening.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.listening.close()

    def serve(self):
        with suppress(OSError):
            while True:
                self.start(paramiko.Transport(self.listening.accept()[0]))

    def start(self, transport):
        parse = transport._really_parse_kex_init

        def record(message):
            self.offers.append(offer := parse(message))
            return offer

        transport._really_parse_kex_init, transport.local_version = record, self.version
        for kind, names in self.only.items():
            setattr(transport, f"_preferred_{kind}", names)
        for key in self.keys:
            transport.add_server_key(key)
        self.transports.append(transport)
        transport.start_server(Event(), self)
        Thread(target=self.forward, args=(transport,), daemon=True).start()

    def forward(self, transport):
        if channel := transport.accept(20):
            with socket.create_connection(self.destination) as there:
                there.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                Thread(target=self.copy, args=(there.recv, channel.sendall), daemon=True).start()
                self.copy(channel.recv, there.sendall)

    def copy(self, read, write):
        with suppress(OSError, EOFError):
            while data := read(65536):
                write(data)

    def get_allowed_auths(self, username):
        return "publickey"

    def check_auth_publickey(self, username, key):
        self.signatures.append(key.get_name())
        return paramiko.AUTH_SUCCESSFUL

    def check_channel_direct_tcpip_request(self, chanid, origin, destination):
        self.destination = destination
        return paramiko.OPEN_SUCCEEDED

    @property
    def weak_offers(self):
        assert self.offers
        lists = [it for offer in self.offers for it in offer.values() if isinstance(it, list)]
        return {name for names in lists for name in names if WEAK.search(name)}


class Site:
    """A host and two bastions. ``known_hosts`` has only their RSA keys, as ``ssh-rsa``."""

    def __init__(self, home):
        self.home, self.file = home, home / ".ssh/config"
        self.servers = {name: Server() for name in ("kafka1", "inner", "outer")}
        self.host, self.inner, self.outer = self.servers.values()
        self.file.parent.mkdir()
        LOGIN.write_private_key_file(home / "key")
        lines = [
            f"[127.0.0.1]:{it.port} ssh-rsa {RSA.get_base64()}\n" for it in self.servers.values()
        ]
        (home / "known").write_text("".join(lines))
        self.configure()

    def configure(self, *first, route=""):
        lines = [*first, "Host kafka1", route.format(ssh=shutil.which("ssh"))]
        lines += ["Host inner", "ProxyJump outer"]
        for name, server in self.servers.items():
            lines += [f"Host {name}", "HostName 127.0.0.1", f"Port {server.port}"]
        lines += ["Host *", "User me", f"IdentityFile {self.home}/key"]
        lines += ["IgnoreUnknown RequiredRSASize", "RequiredRSASize 1024"]
        self.file.write_text("\n".join([*lines, f"UserKnownHostsFile {self.home}/known\n"]))
        ssh_client.ssh_client.get_ssh_config.cache.clear()

    def connect(self, **more):
        """Log in, and return the lines for the report."""
        with OpenSshClient() as client:
            client.connect("kafka1", look_for_keys=False, allow_agent=False, timeout=30, **more)
            assert client.get_transport().is_authenticated()
            return client.list_weak_algorithms()

    def refusal(self, **more):
        with pytest.raises(paramiko.SSHException) as caught:
            self.connect(**more)
        assert advise_on_login_failure(str(caught.value)).endswith("the SSH configuration")
        return read_lines_to_add(caught.value)


def read_lines_to_add(error):
    assert "\n" not in str(error)
    return re.findall("`(.*?)`", str(error))


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    monkeypatch.setattr(OpenSshClient, "usual_agent", "")
    monkeypatch.setattr(ssh_client.ssh_client, "get_host_keys", known_hosts.load_known_hosts)
    yield (made := Site(tmp_path))
    for server in made.servers.values():
        server.close()
        for transport in server.transports:
            transport.close()


@pytest.mark.parametrize("route", ["", *ROUTES, "ProxyCommand sh -c 'ssh -W %h:%p inner'"])
def test_nothing_weak_is_offered_and_rsa_keys_still_work(site, route):
    site.configure(route=route)
    assert site.connect() == []
    assert not site.host.weak_offers
    assert not route or not site.outer.weak_offers
    assert "inner" not in route or not site.inner.weak_offers


def test_survey_offers_nothing_weak(site):
    site.configure(route="ProxyJump outer")
    SshTarget("kafka1").fetch_key()
    assert not site.host.weak_offers | site.outer.weak_offers


@pytest.mark.parametrize(
    ("line", "weak"),
    [
        ("MACs +hmac-md5", {"hmac-md5"}),
        ('macs="^hmac-sha1" # old', {"hmac-sha1"}),
        ("MACs -umac-64*", set()),
        ("MACs hmac-sha2-256,hmac-sha1-96", {"hmac-sha1-96"}),
        ("Ciphers ^aes256-cbc", {"aes256-cbc"}),
        pytest.param(
            "KexAlgorithms +diffie-hellman-group1-sha1",
            {"diffie-hellman-group1-sha1"},
            marks=needs_sha1,
        ),
        pytest.param("HostKeyAlgorithms +ssh-rsa", {"ssh-rsa"}, marks=needs_sha1),
    ],
)
def test_only_the_named_algorithms_are_offered_and_only_to_that_host(site, line, weak):
    site.configure("Host kafka1 outer", line, route="ProxyJump inner")
    reported = site.connect()
    assert site.host.weak_offers == site.outer.weak_offers == weak
    assert not site.inner.weak_offers
    assert [it.partition(":")[0] for it in reported] == [
        f"ssh_config for {whom} = {name}"
        for whom in ("the bastion outer", "the host")
        for name in weak
    ]


def test_strong_algorithms_can_be_removed_but_a_list_for_openssh_alone_is_ignored(site):
    site.configure("Ciphers -aes128*", "MACs umac-128@openssh.com")
    site.connect()
    assert not any("aes128" in it for it in site.host.offers[0]["client_encrypt_algo_list"])
    assert not site.host.weak_offers


def test_red_hats_policy_restricts_the_offer_but_enables_nothing_weak(site):
    (policy := site.home / "crypto-policies/openssh.config").parent.mkdir()
    policy.write_text("Ciphers aes256-ctr,aes256-cbc\nMACs hmac-sha2-512,hmac-sha1\n")
    site.configure("Match final all", f"Include {policy}", route="ProxyJump outer")
    assert site.connect() == []
    for server in (site.host, site.outer):
        assert server.offers[0]["client_encrypt_algo_list"] == ["aes256-ctr"]
        assert server.offers[0]["client_mac_algo_list"] == ["hmac-sha2-512"]


@pytest.mark.parametrize("route", ["", *ROUTES[:4]])
@needs_sha1
def test_old_server_is_refused_with_the_lines_that_make_it_work(site, route):
    name = "outer" if route else "kafka1"
    site.servers[name].only = OLD
    site.configure(route=route)
    lines = site.refusal()
    assert lines == [f"Host {name}", *NEEDED]
    assert not site.servers[name].signatures
    site.configure(*lines, route=route)
    (reported,) = site.connect()
    assert "diffie-hellman-group14-sha1,ssh-rsa,aes128-cbc,hmac-sha1:" in reported
    assert not route or not site.host.weak_offers


@pytest.mark.parametrize("name", ["kafka1", "inner", "outer"])
@needs_sha1
def test_survey_names_the_lines_for_an_old_server(site, name):
    site.servers[name].only = OLD
    site.configure(route="ProxyJump inner")
    with pytest.raises(OperatorError) as caught:
        SshTarget("kafka1").fetch_key()
    lines = read_lines_to_add(caught.value)
    assert lines == [f"Host {name}", *NEEDED]
    site.configure(*lines, route="ProxyJump inner")
    (target := SshTarget("kafka1")).fetch_key()
    entries = render_ssh_entries({target: target.resolve()})
    assert all(line in entries for line in NEEDED) == (name == "kafka1")


@needs_sha1
def test_known_rsa_key_that_needs_sha1_is_not_reported_as_changed(site):
    site.host.only = {"keys": ("ecdsa-sha2-nistp256", "ssh-rsa")}
    site.configure(*site.refusal())
    assert site.connect()


def test_known_rsa_key_is_asked_for_if_the_client_names_its_signature_algorithm():
    """As paramiko 5 does."""
    with socket.socket() as unconnected:
        transport = LimitedTransport(unconnected, alias="kafka1", configured={})
        transport._preferred_keys = ("rsa-sha2-512", "ssh-ed25519")
        assert transport.preferred_keys[:2] == ("rsa-sha2-512", "rsa-sha2-256")


@pytest.mark.parametrize("kind", ["kex", "keys"])
def test_paramiko_without_sha1_does_not_advise_enabling_it(site, monkeypatch, kind):
    for it in ("_preferred_kex", "_preferred_keys", "_preferred_pubkeys"):
        strong = tuple(name for name in getattr(LimitedTransport, it) if not WEAK.search(name))
        monkeypatch.setattr(LimitedTransport, it, strong)
    site.host.only = {kind: OLD[kind]}
    site.configure(*NEEDED)
    with pytest.raises(paramiko.SSHException, match=r"kafka1 needs .* paramiko 5 has removed"):
        site.connect()


def test_changed_host_key_is_still_reported(site):
    site.host.keys = [LOGIN, ECDSA]
    with pytest.raises(paramiko.BadHostKeyException):
        site.connect()


class SignsWithSha1(paramiko.RSAKey):
    """Ignores the requested algorithm, as an old ssh-agent does."""

    def sign_ssh_data(self, data, algorithm=None):
        return super().sign_ssh_data(data, "ssh-rsa")


@needs_sha1
def test_host_signature_with_sha1_is_refused_after_sha2_was_negotiated(site):
    site.host.keys = [SignsWithSha1(key=RSA.key)]
    assert "HostKeyAlgorithms +ssh-rsa" in site.refusal()
    assert not site.host.signatures


@needs_sha1
def test_login_signature_with_sha1_is_not_sent(site):
    key = SignsWithSha1(key=LOGIN.key)
    lines = site.refusal(pkey=key)
    assert lines == ["Host kafka1", NEEDED[-1]]
    assert not site.host.signatures
    site.configure(*lines)
    assert site.connect(pkey=key)


@needs_sha1
def test_rsa_login_that_needs_sha1_is_refused_and_the_next_key_is_tried(site):
    site.host.only = {"pubkeys": ("ssh-rsa", "ecdsa-sha2-nistp256")}
    lines = site.refusal()
    assert lines == ["Host kafka1", NEEDED[-1]]
    ECDSA.write_private_key_file(site.home / "second")
    assert site.connect(key_filename=[str(site.home / it) for it in ("key", "second")]) == []
    site.configure(*lines)
    assert site.connect()


@needs_sha1
def test_rsa_certificate_is_not_signed_with_sha1_for_an_old_openssh(site):
    ECDSA.write_private_key_file(site.home / "ca")
    (site.home / "key.pub").write_text(f"ssh-rsa {LOGIN.get_base64()}\n")
    subprocess.run(["ssh-keygen", "-qs", "ca", "-I", "x", "key.pub"], cwd=site.home, check=True)
    assert site.connect() == []
    site.host.version = "SSH-2.0-OpenSSH_7.4"
    lines = site.refusal()
    assert lines == ["Host kafka1", "PubkeyAcceptedAlgorithms +ssh-rsa-cert-v01@openssh.com"]
    site.configure(*lines)
    assert site.connect()


@needs_sha1
def test_the_same_holds_without_the_ssh_program(site, monkeypatch):
    monkeypatch.setenv("PATH", str(site.home))
    StrongboxConnector.install_client()
    site.outer.only = OLD
    site.configure(route="ProxyJump outer")
    more = {"_pyinfra_ssh_strict_host_key_checking": "yes"}
    lines = site.refusal(**more)
    assert lines == ["Host outer", *NEEDED]
    site.configure(*lines, route="ProxyJump outer")
    (reported,) = site.connect(**more)
    assert "the bastion outer" in reported
    assert not site.host.weak_offers


@dataclass
class Expected:
    weaker: list


def test_weak_algorithms_are_added_to_the_weaker_settings_of_connected_hosts(site, monkeypatch):
    site.configure("Host outer", "Ciphers +aes128-cbc", route="ProxyJump outer")
    with OpenSshClient() as client:
        client.connect("kafka1", look_for_keys=False, allow_agent=False, timeout=30)
        hosts = {
            name: SimpleNamespace(connector=SimpleNamespace(client=client), connected=name == "up")
            for name in ("up", "down")
        }
        monkeypatch.setattr(ssh_assets, "inventory", SimpleNamespace(get_host=hosts.get))
        result = ssh_assets.add_weak_ssh_algorithms(dict.fromkeys(hosts, Expected(["declared"])))
    assert result["down"].weaker == ["declared"]
    assert result["up"].weaker == [
        "declared",
        "ssh_config for the bastion outer = aes128-cbc: The operator's SSH configuration allows "
        "SHA-1, MD5 or CBC.",
    ]


def test_host_with_only_post_quantum_key_exchange_is_refused_with_the_cause(site):
    site.host.only = {"kex": ("mlkem768x25519-sha256",)}
    with pytest.raises(paramiko.SSHException, match=r"only post-quantum .* FUTURE") as caught:
        site.connect()
    assert "classical key exchange" in advise_on_login_failure(str(caught.value))
