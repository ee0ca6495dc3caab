"""``KnownHostsCommand`` and ``RevokedHostKeys`` decide as they do for ssh, on a loopback server."""

import socket
import subprocess
from contextlib import suppress
from threading import Event, Thread

import paramiko
import pytest

from strongbox.engine.ssh import client as ssh_client
from strongbox.engine.ssh import known_hosts
from strongbox.engine.ssh.login_failures import advise_on_login_failure
from strongbox.workflows.new.ssh_target import SshTarget, UnknownHostKeyError

KEY, SECOND_KEY, OTHER_KEY = (paramiko.ECDSAKey.generate(bits=it) for it in (256, 384, 256))


def public(key):
    return f"{key.get_name()} {key.get_base64()}"


class Host(paramiko.ServerInterface):
    """A server with two host keys, which counts and refuses every attempt to log in."""

    def __init__(self, home):
        self.home, self.logins, self.transports = home, 0, []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.name = f"[127.0.0.1]:{self.port}"
        self.thread = Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self):
        with suppress(OSError):
            while True:
                transport = paramiko.Transport(self.listener.accept()[0])
                self.transports.append(transport)
                transport.add_server_key(KEY)
                transport.add_server_key(SECOND_KEY)
                transport.start_server(Event(), self)

    def get_allowed_auths(self, username):
        self.logins += 1
        return "password"

    def write(self, name, text):
        path = self.home / name
        path.parent.mkdir(exist_ok=True)
        path.touch(0o700)
        path.write_text(f"{text}\n")
        return path

    def configure(self, *lines):
        usual = f"HostName 127.0.0.1\nPort {self.port}\nUserKnownHostsFile {self.home}/known"
        self.write(".ssh/config", "\n".join([*lines, usual]))

    def look_up_with(self, script, arguments="%H", *lines):
        program = self.write("look up", f"#!/bin/sh\n{script}")
        self.configure(f'KnownHostsCommand "{program}" {arguments}', *lines)

    def is_trusted_by_ssh(self):
        before = self.logins
        command = ["ssh", "-F", self.home / ".ssh/config", "-oBatchMode=yes", "kafka1", "true"]
        subprocess.run(command, capture_output=True, check=False)
        return self.logins > before

    def get_refusal(self, **options):
        """Return why the host's key is refused, or "" if a login was tried."""
        before = self.logins
        with ssh_client.OpenSshClient() as client, pytest.raises(paramiko.SSHException) as error:
            client.connect(
                "kafka1", password="x", look_for_keys=False, allow_agent=False, **options
            )
        return "" if self.logins > before else str(error.value)

    def assert_decision(self, refusal=""):
        assert self.is_trusted_by_ssh() is not bool(refusal)
        reason = self.get_refusal()
        assert refusal in reason and bool(reason) is bool(refusal)
        assert not reason or advise_on_login_failure(reason)


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(ssh_client.ssh_client, "get_host_keys", known_hosts.load_known_hosts)
    server = Host(tmp_path)
    yield server
    server.listener.shutdown(socket.SHUT_RDWR)
    server.thread.join()
    server.listener.close()
    for transport in server.transports:
        transport.close()


@pytest.mark.parametrize(
    ("script", "known", "refusal"),
    [
        ('echo "$1 {key}"', "", ""),
        ('echo "$1 {second}"', "", ""),
        ('echo "$1 {key}"', "other", ""),
        ('[ "$2" = ORDER ] || echo "$1 {key}"', "", ""),
        ("true", "key", ""),
        ("true", "second", ""),
        ("true", "", ", KnownHostsCommand)"),
        ('[ "$2" != ORDER ] || echo "$1 {key}"', "", "No host key for"),
        ('echo "elsewhere {key}"', "", "No host key for"),
        ('echo "$1 {other}"', "", "does not match"),
        ('echo "@revoked * {key}"', "key", "KnownHostsCommand:1 revokes the key"),
        ('echo "$1 {key}"; echo offline >&2; exit 3', "key", "exited with 3 (offline)"),
    ],
)  # fmt: skip
def test_known_hosts_command_adds_to_the_files(host, script, known, refusal):
    keys = {"key": public(KEY), "second": public(SECOND_KEY), "other": public(OTHER_KEY)}
    host.write("known", f"{host.name} {keys[known]}" if known else "")
    host.look_up_with(script.format(**keys), "%H %I")
    host.assert_decision(refusal)


@pytest.mark.parametrize("option", ["", "HostKeyAlias alias", "FingerprintHash md5"])
def test_known_hosts_command_gets_the_arguments_that_ssh_gives_it(host, option, monkeypatch):
    monkeypatch.setenv("REALM", "a b%h")
    log = host.home / "arguments"
    script = f'printf "%s|" "$@" >>{log}; echo >>{log}; echo "$1 {public(KEY)}"'
    tokens = "%H %I %t %K %f %% %C %h %i %k %L %l %n %p %r %u 'a %h' ${REALM} $REALM"
    host.look_up_with(script, tokens, option)
    host.assert_decision()
    ssh_order, ssh_hostname, order, hostname = log.read_text().splitlines()
    assert hostname == ssh_hostname
    # With ORDER, OpenSSH 9.2 gives %H without the port or alias, against its manual.
    assert order.partition("|")[2] == ssh_order.partition("|")[2]


@pytest.mark.parametrize("program", ["/missing/program", "cat"])
def test_known_hosts_command_that_is_not_found_leaves_the_files(host, program):
    keys = host.write("keys", f"{host.name} {public(KEY)}")
    host.configure(f"KnownHostsCommand {program} {keys}")
    host.assert_decision(f"{program} is not the full path of a program")
    keys.rename(host.home / "known")
    known_hosts.load_known_hosts.cache_clear()
    host.assert_decision()


def test_known_hosts_command_with_an_unknown_token_is_refused(host):
    host.look_up_with(f'echo "* {public(KEY)}"', "%z")
    host.assert_decision("%z has no value")


def test_own_known_hosts_file_replaces_the_command_in_runs_and_in_new(host):
    host.look_up_with(f'echo "$1 {public(KEY)}"')
    file = host.write("own", "")
    assert "No host key for" in host.get_refusal(_pyinfra_ssh_known_hosts_file=str(file))
    target = SshTarget("kafka1", known_hosts=file)
    with pytest.raises(UnknownHostKeyError):
        target.run_script("true")
    assert target.fetch_key().line.split()[2] == KEY.get_base64()


@pytest.mark.parametrize("is_krl", [False, True])
@pytest.mark.parametrize(("revoked", "refusal"), [(KEY, "revokes the key"), (OTHER_KEY, "")])
def test_revoked_host_keys_are_refused(host, revoked, refusal, is_krl):
    known = host.write("known", f"{host.name} {public(KEY)}")
    file = host.write("revoked", f"# {public(KEY)}\n{public(revoked)} retired")
    if is_krl:
        keys, file = file, host.home / "krl"
        subprocess.run(["ssh-keygen", "-qkf", file, keys], check=True)
    host.configure(f"RevokedHostKeys {file}")
    host.assert_decision(refusal)
    assert host.get_refusal(_pyinfra_ssh_known_hosts_file=str(known)) == host.get_refusal()
    file.unlink()
    host.assert_decision("(RevokedHostKeys) cannot be read")


def test_known_hosts_file_may_have_blanks_in_its_path(host):
    file = host.write("My Keys/known hosts", f"{host.name} {public(KEY)}")
    host.configure(f'UserKnownHostsFile {host.home}/missing "{file}" {host.home}/last')
    host.assert_decision()


def test_unknown_host_names_the_unsupported_lookup_in_dns(host):
    host.configure("VerifyHostKeyDNS yes")
    assert "does not support VerifyHostKeyDNS" in host.get_refusal()
