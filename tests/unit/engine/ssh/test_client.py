"""The SSH client follows the configuration that OpenSSH resolves, including jump hosts."""

import os
import pwd
import select
import shutil
import socket
import subprocess
import sys
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event, Thread

import paramiko
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import dsa

from strongbox.engine.ssh import client as ssh_client
from strongbox.engine.ssh import known_hosts
from strongbox.engine.ssh.client import OpenSshClient
from strongbox.engine.ssh.connector import StrongboxConnector


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    """Yield a temporary home directory, in which the test can write its own `.ssh/config`."""
    (tmp_path / ".ssh").mkdir()
    for name in ("SSH_AUTH_SOCK", "SHELL"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(OpenSshClient, "usual_agent", "")
    known_hosts.load_known_hosts.cache_clear()
    # With this umask, files need explicit modes: OpenSSH refuses those that others can write.
    umask = os.umask(0)
    yield tmp_path
    os.umask(umask)


def configure(home, text, name="config", encoding="utf-8"):
    path = home / ".ssh" / name
    path.parent.mkdir(exist_ok=True)
    path.write_text(text, encoding)
    return path


def found(host="kafka1", **arguments):
    """Return the connection settings. pyinfra's arguments override the SSH config."""
    name, config, *others = OpenSshClient().parse_config(host, arguments, None, "yes")
    return name, config | arguments, *others


def new_key(home, name, kind="ed25519"):
    path = home / ".ssh" / name
    size = ["-b", "1024"] if kind == "rsa" else []
    subprocess.run(["ssh-keygen", "-q", "-t", kind, *size, "-N", "", "-f", path], check=True)
    return str(path)


def sign(home, name):
    """Sign a user's key with a new SSH CA, and return the certificate's path."""
    key = home / ".ssh" / name
    authority = new_key(home, "authority")
    subprocess.run(["ssh-keygen", "-q", "-s", authority, "-I", "x", f"{key}.pub"], check=True)
    return home / ".ssh" / f"{name}-cert.pub"


def test_ssh_config_is_resolved_as_openssh_does_with_include_and_match(home):
    configure(
        home,
        "Include one two # more\nMatch originalhost kafka1\n  Port 2222\nHost *\n  User late\n",
    )
    configure(home, "# Büro\nHost kafka1\n  HostName %h.corp.test\n", "one", "latin-1")
    configure(home, "Match host *.corp.test\n  User deploy\n  UserKnownHostsFile ~/known\n", "two")
    name, config, forwards, _, files, *_ = found()
    assert (name, config["username"], config["port"]) == ("kafka1.corp.test", "deploy", 2222)
    assert files[0] == f"{home}/known"
    assert not forwards
    assert "sock" not in config


def test_tilde_in_known_hosts_paths_from_an_older_openssh_is_expanded(home, monkeypatch):
    configure(home, "UserKnownHostsFile ~/.ssh/known_hosts ~/more\n")
    program = home / "ssh"
    program.write_text(f"#!/bin/sh\n{shutil.which('ssh')} \"$@\" | sed 's|{home}/|~/|g'\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", f"{home}:{os.environ['PATH']}")
    assert found()[4][:2] == (f"{home}/.ssh/known_hosts", f"{home}/more")


def test_inventory_data_overrides_ssh_config(home):
    configure(home, "Host *\n  Port 2222\n  User other\nMatch user deploy\n  HostName found.test\n")
    name, config, *_ = found(username="deploy", port=22)
    assert (name, config["username"], config["port"]) == ("found.test", "deploy", 22)


def test_ssh_config_file_from_the_inventory_replaces_the_users(home):
    configure(home, "Port 2222\n")
    named = configure(home, "Include more\n", "project/ssh_config")
    configure(home, "User deploy\n", "project/more")
    config = OpenSshClient().parse_config("kafka1", {}, str(named), "yes")[1]
    assert (config["username"], config["port"]) == ("deploy", 22)


def test_all_identity_files_in_ssh_config_are_tried(home, monkeypatch):
    """The default key files are left to paramiko, because `look_for_keys` may be turned off."""
    usual, first, second = (new_key(home, name) for name in ("id_ed25519", "first", "kafka1"))
    for name in ("id_dsa", "id_ecdsa_sk"):
        configure(home, "not for paramiko", name)
    account = pwd.struct_passwd(("x", "x", 0, 0, "", str(home), ""))
    monkeypatch.setattr(pwd, "getpwuid", lambda _: account)
    assert "key_filename" not in found()[1]
    configure(
        home, "IdentityFile ~/.ssh/first\nIdentityFile %d/.ssh/%h\nIdentityFile ~/.ssh/gone\n"
    )
    assert found()[1]["key_filename"][:2] == [first, second]
    own = paramiko.Ed25519Key.from_private_key_file(usual)
    assert "key_filename" not in found(pkey=own)[1]


def test_certificate_file_is_paired_with_its_private_key(home):
    new_key(home, "first")
    second = new_key(home, "second")
    sign(home, "second").rename(home / ".ssh/signed")
    named = "IdentityFile ~/.ssh/first\nIdentityFile ~/.ssh/second\n"
    configure(home, f"{named}CertificateFile ~/.ssh/signed\n")
    key = found()[1]["pkey"]
    assert key == paramiko.Ed25519Key.from_private_key_file(second)
    assert key.public_blob.key_type == "ssh-ed25519-cert-v01@openssh.com"


def offered(home, count):
    """Return the names of the keys that the client offers from the agent, in order."""
    client = OpenSshClient()
    client.parse_config("kafka1", {"allow_agent": True}, None, "yes")
    keys = client._agent.get_keys()
    client.close()
    assert len(keys) == count
    files = {path.read_text().split()[1]: path.stem for path in (home / ".ssh").glob("*.pub")}
    return [files[b64encode(key.blob).decode()] for key in keys]


def test_configured_identity_is_offered_first_from_the_agent(home, monkeypatch):
    agent = subprocess.run(
        ["ssh-agent", "-a", home / "agent"], capture_output=True, text=True, check=True
    )
    process = int(agent.stdout.partition("SSH_AGENT_PID=")[2].partition(";")[0])
    try:
        monkeypatch.setenv("SSH_AUTH_SOCK", str(home / "agent"))
        StrongboxConnector.install_client()
        keys = [new_key(home, "a"), new_key(home, "b"), new_key(home, "c", "rsa")]
        certificate = sign(home, "c")
        subprocess.run(["ssh-add", "-q", *keys], check=True)
        # pyinfra changes this variable while it connects to a host that has its own agent.
        monkeypatch.setenv("SSH_AUTH_SOCK", str(home / "another"))
        for only, count in (("no", 4), ("yes", 2)):
            configure(home, f"IdentityFile ~/.ssh/c.pub\nIdentitiesOnly {only}\n")
            assert offered(home, count)[:2] == ["c", "c-cert"]
        certificate.rename(home / ".ssh/signed.pub")
        configure(home, "CertificateFile ~/.ssh/signed.pub\nIdentitiesOnly yes\n")
        assert offered(home, 1) == ["signed"]
        configure(home, "IdentityFile ~/.ssh/c\n")
        assert offered(home, 4)[0] == "c"
    finally:
        os.kill(process, 15)
    configure(home, "IdentityAgent none\n")
    assert found(allow_agent=True)[1]["allow_agent"] is False


def test_without_the_ssh_program_pyinfra_parses_ssh_config(home, monkeypatch):
    configure(home, "Host kafka1\n  HostName 192.0.2.1\n  Port 2222\n")
    monkeypatch.setenv("PATH", str(home))
    name, config, *_ = found()
    assert (name, config["port"]) == ("192.0.2.1", 2222)
    endless = configure(home, "Host bastion\n  ProxyJump none\nHost *\n  ProxyJump bastion\n", "b")
    with pytest.raises(paramiko.SSHException, match="as ssh is not installed on this machine"):
        OpenSshClient().parse_config("kafka1", {}, str(endless), "yes")


class Server(paramiko.ServerInterface):
    """An SSH server that accepts every login, and forwards connections like a jump host."""

    def __init__(self):
        self.key, self.asked, self.transports = paramiko.ECDSAKey.generate(), [], []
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
        for transport in self.transports:  # their threads would poll until the last test ends
            transport.close()

    def serve(self):
        while True:
            try:
                transport = paramiko.Transport(self.listening.accept()[0])
            except OSError:
                return
            self.transports.append(transport)
            transport.add_server_key(self.key)
            transport.start_server(Event(), self)
            Thread(target=self.lead, args=(transport,), daemon=True).start()

    def lead(self, transport):
        if channel := transport.accept(20):
            there = socket.create_connection(self.asked[-1])
            there.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            Thread(target=self.copy, args=(there.recv, channel.sendall), daemon=True).start()
            self.copy(channel.recv, there.sendall)

    def copy(self, read, write):
        with suppress(OSError, EOFError):
            while data := read(65536):
                write(data)

    def get_allowed_auths(self, username):
        return "publickey,password"

    def check_auth_publickey(self, username, key):
        return paramiko.AUTH_SUCCESSFUL

    def check_auth_password(self, username, password):
        return paramiko.AUTH_SUCCESSFUL

    def check_channel_direct_tcpip_request(self, chanid, origin, destination):
        self.asked.append(destination)
        return paramiko.OPEN_SUCCEEDED

    @property
    def known(self):
        return f"{self.key.get_name()} {self.key.get_base64()}\n"


@pytest.fixture
def servers():
    made = [Server() for _ in range(3)]
    yield made
    for server in made:
        server.close()


_LOGIN_WITHOUT_MD5 = """
import hashlib, sys
def md5(*data, usedforsecurity=True, real=hashlib.md5):
    if usedforsecurity:
        raise ValueError("disabled for FIPS")
    return real(*data)
hashlib.md5 = md5
exec(sys.argv[1])
import paramiko
with paramiko.SSHClient() as client:
    client.load_host_keys("known")
    client.connect("127.0.0.1", int(sys.argv[2]), key_filename=sys.argv[3])
"""


@pytest.mark.parametrize(
    "start",
    [
        "",
        "from strongbox.engine.ssh import connector; connector.StrongboxConnector.install_client()",
        "import pyinfra_cli.main, strongbox",
    ],
    ids=["paramiko alone fails", "cluster", "another project"],
)
def test_login_works_where_python_refuses_md5_as_in_fips_mode(home, servers, start):
    port, key = str(servers[0].port), new_key(home, "key", "ecdsa")
    (home / "known").write_text(f"[127.0.0.1]:{port} {servers[0].known}")
    command = [sys.executable, "-c", _LOGIN_WITHOUT_MD5, start, port, key]
    result = subprocess.run(command, cwd=home, capture_output=True, text=True, check=False)
    assert result.returncode == 0 if start else "disabled for FIPS" in result.stderr, result.stderr


def connect(home, port, **arguments):
    client = OpenSshClient()
    try:
        client.connect(
            "127.0.0.1", port=port, username="x", password="x", look_for_keys=False,
            allow_agent=False, timeout=20, _pyinfra_ssh_known_hosts_file=str(home / "known"),
            _pyinfra_ssh_strict_host_key_checking="yes", **arguments,
        )  # fmt: skip
        return client.get_transport().is_authenticated()
    finally:
        client.close()


def test_host_is_reached_through_two_jump_hosts(home, servers):
    """Their host keys are in the inventory's known_hosts file. `Host *` also matches jump hosts."""
    host, inner, outer = servers
    new_key(home, "id_ed25519")
    (home / "known").write_text("".join(f"[127.0.0.1]:{s.port} {s.known}" for s in servers))
    configure(
        home,
        f"Host outer\n HostName 127.0.0.1\n Port {outer.port}\n ProxyJump none\n"
        f"Host inner-*\n HostName 127.0.0.1\n Port {inner.port}\n ProxyJump outer\n"
        "Host *\n ProxyJump inner-%h\n",
    )
    assert connect(home, host.port)
    assert outer.asked == [("127.0.0.1", inner.port)]
    assert inner.asked == [("127.0.0.1", host.port)]


def test_an_unknown_host_key_is_refused_with_the_file_that_was_read(home, servers, monkeypatch):
    monkeypatch.setattr(ssh_client.ssh_client, "get_host_keys", known_hosts.load_known_hosts)
    configure(home, "")
    with pytest.raises(paramiko.SSHException, match="No host key for") as caught:
        connect(home, servers[0].port)
    assert str(home / "known") in str(caught.value)


def test_jump_host_with_an_unknown_key_is_refused(home, servers):
    host, jump, _ = servers
    new_key(home, "id_ed25519")
    (home / "known").write_text(f"[127.0.0.1]:{host.port} {host.known}")
    way = "Host jump\n HostName 127.0.0.1\n ProxyJump none\n {}\n"
    way += f"Host *\n ProxyJump me@jump:{jump.port}\n"
    configure(home, way.format(""))
    with pytest.raises(paramiko.SSHException) as caught:
        connect(home, host.port)
    assert str(caught.value) == (
        f"through the jump host or proxy: No host key for [127.0.0.1]:{jump.port} found in "
        "known_hosts; Host key verification failed"
    )
    assert not jump.asked


@pytest.mark.parametrize(
    "lax",
    [
        "StrictHostKeyChecking accept-new",
        "StrictHostKeyChecking no",
        "NoHostAuthenticationForLocalhost yes",
    ],
)
@pytest.mark.parametrize(
    "route",
    [
        "ProxyJump outer",
        "ProxyJump outer,inner",
        "ProxyJump inner",
        "ProxyCommand ssh -F {file} -o StrictHostKeyChecking=no -W %h:%p outer",
        "ProxyCommand {ssh} -F {file} -W %h:%p inner",
        "ProxyCommand sh -c 'ssh -F {file} -J outer -W %h:%p inner'",
    ],
)
def test_lax_ssh_config_does_not_make_any_jump_host_trusted(home, servers, route, lax):
    host, inner, outer = servers
    route = route.format(file=home / ".ssh/config", ssh=shutil.which("ssh"))
    configure(
        home,
        f"{lax}\nUserKnownHostsFile {home}/learned\nIdentityFile {new_key(home, 'key')}\n"
        f"HostName 127.0.0.1\nHost outer\n Port {outer.port}\n"
        f"Host inner\n Port {inner.port}\n ProxyJump outer\nHost 127.0.0.1\n {route}\n",
    )
    known = [f"[127.0.0.1]:{it.port} {it.known}" for it in servers]
    (home / "known").write_text("".join(known[:2]))
    with pytest.raises(paramiko.SSHException, match=rf"No host key for \S+:{outer.port} "):
        connect(home, host.port)
    assert not outer.asked and not (home / "learned").exists()
    (home / "known").write_text("".join(known))
    assert connect(home, host.port)


def test_unknown_jump_host_is_refused_without_the_ssh_program_too(home, servers, monkeypatch):
    host, jump, _ = servers
    new_key(home, "id_ed25519")
    text = f"StrictHostKeyChecking no\nHost jump\n HostName 127.0.0.1\n Port {jump.port}\n"
    file = configure(home, f"{text}Host 127.0.0.1\n ProxyJump jump\n")
    (home / "known").write_text(f"[127.0.0.1]:{host.port} {host.known}")
    monkeypatch.setenv("PATH", str(home))
    StrongboxConnector.install_client()
    with pytest.raises(paramiko.SSHException, match="No host key for"):
        connect(home, host.port, _pyinfra_ssh_config_file=str(file))


def test_proxy_jump_loop_is_refused_with_the_fix(home):
    configure(home, "Host bastion\n HostName 127.0.0.1\nHost *\n ProxyJump me@bastion:1\n")
    with pytest.raises(paramiko.SSHException, match="put `ProxyJump none` under `Host bastion`"):
        found()


def test_host_is_reached_through_proxy_command_with_a_host_key_alias(home, servers):
    """The command is run by a shell, as in OpenSSH."""
    host = servers[0]
    (home / "known").write_text(f"alias {host.known}")
    pipe = "import os,socket,sys,threading as t;s=socket.create_connection(sys.argv[1:3])"
    pipe += ";f=lambda r,w:[w(d) for d in iter(r,b'')]"
    pipe += ";t.Thread(target=f,args=(lambda:os.read(0,9999),s.sendall),daemon=True).start()"
    pipe += ";f(lambda:s.recv(9999),lambda d:os.write(1,d))"
    configure(home, f'HostKeyAlias alias\nProxyCommand python3 -c "{pipe}" %h %p 2>/dev/null\n')
    assert connect(home, host.port)
    configure(home, "HostKeyAlias alias\n")
    assert connect(home, host.port)


def test_failing_proxy_command_is_reported_with_its_stderr(home):
    """The command also runs in its own session, so it has no terminal to prompt on."""
    configure(home, "ProxyCommand sh -c 'ps -o sid= -p $$; echo no way' >&2\n")
    session = rf"(?!{os.getsid(0)};)\d+"
    with pytest.raises(
        paramiko.SSHException, match=f"^through the jump host or proxy: {session}; no way$"
    ):
        connect(home, 1)


@pytest.mark.parametrize("interrupted", [False, True])
def test_children_of_a_proxy_command_are_terminated_with_it(home, interrupted):
    os.mkfifo(home / "open")
    rest = "sleep 60 & wait" if interrupted else "sleep 60 <&- >&- &"
    configure(home, f"ProxyCommand sh -c 'exec 3>{home}/open; echo >&3; {rest}'\n")
    with ThreadPoolExecutor() as threads:
        connecting = threads.submit(found)
        with (home / "open").open("rb", buffering=0) as reader:
            assert reader.read(1)
            while interrupted and not select.select([reader], [], [], 0.1)[0]:
                ssh_client.kill_pending_proxies()
            assert select.select([reader], [], [], 20)[0]
            assert not reader.read(1)  # EOF: all processes that had the FIFO open have ended
        with pytest.raises(
            paramiko.SSHException,
            match="through the jump host or proxy: the proxy command exited without a",
        ):
            connecting.result()


@pytest.mark.filterwarnings("ignore:SSH DSA key support")
def test_private_key_that_paramiko_cannot_read_is_skipped(home, servers):
    host = servers[0]
    (home / "known").write_text(f"[127.0.0.1]:{host.port} {host.known}")
    form = serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH
    old = dsa.generate_private_key(1024).private_bytes(*form, serialization.NoEncryption())
    configure(home, old.decode(), "old")
    configure(home, "IdentityFile ~/.ssh/old\n")
    assert connect(home, host.port)
