"""Machines behind SSH servers on loopback, and an operator whose runs they must prove to."""

import os
import re
import shutil
import socket
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Thread

import paramiko
import pytest

from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.hosts import ssh_host
from tests.support.hosts.swtpm import WRAPPED, WRAPPER
from tests.support.local.tpm import wait_for_tpm

CONFIRM = "common_identity_confirm"
REFUSED = "it did not prove its identity"
# Each host has an /etc, a /run, a console and a TPM of its own. Its open volume is on /mnt.
SUDO = """#!/bin/sh
shift 2; [ -e no-tpm ] || export SYSTEMD_TPM2_DEVICE=swtpm:path=$PWD/tpm/sock
exec unshare --mount sh -ec 'mount --bind etc /etc; mount --bind run /run; mount --bind opt /opt
[ ! -e /dev/console ] || mount --bind console /dev/console
[ ! -e /dev/tpmrm0 ] || { mkdir -p /run/systemd; : >/run/systemd/container; }
[ ! -e run/open ] || mount "$(cat run/open)" /mnt
exec "$@"' sudo "$@"
"""
DELIVER = """
from pyinfra.operations import server
from strongbox.engine.run_session import connect_and_lock_hosts
connect_and_lock_hosts()
server.shell("cat >/run/secret", _stdin="secret")
"""


class Machine(ssh_host.SshHost):
    """An SSH server for any number of connections. All machines have the same host key."""

    def __init__(self, folder):
        self.folder, self.login, self.commands, self.tpm = folder, "", [], ExitStack()
        self.is_agent_forwarded = False
        for name in ("etc", "run", "opt"):
            (folder / name).mkdir(parents=True)
        for name in ("os-release", "passwd", "group", "ld.so.cache"):
            shutil.copy(f"/etc/{name}", folder / "etc")
        self.install("sudo", SUDO)
        for name in WRAPPED:
            self.install(name, WRAPPER)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        Thread(target=self.serve, daemon=True).start()
        self.boot()

    def install(self, name, script):
        (self.folder / name).write_text(script)
        (self.folder / name).chmod(0o755)

    def serve(self):
        with suppress(OSError):
            while True:
                connection, _ = self.listener.accept()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                transport = paramiko.Transport(connection)
                transport.add_server_key(ssh_host.KEY)
                Thread(target=transport.start_server, args=(None, self), daemon=True).start()

    def boot(self, new_tpm=False):
        self.tpm.close()
        state, sock = self.folder / "tpm", self.folder / "tpm/sock"
        for folder in (self.folder / "run", *([state] if new_tpm else [])):
            shutil.rmtree(folder)
        for folder in (self.folder / "run", state):
            folder.mkdir(exist_ok=True)
        (self.folder / "console").write_text("")
        Path(f"{sock}.ctrl").unlink(missing_ok=True)
        server = subprocess.Popen(
            ["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={state}",
             "--server", f"type=unixio,path={sock}", "--ctrl", f"type=unixio,path={sock}.ctrl",
             "--flags", "not-need-init,startup-clear"],
            stdout=subprocess.DEVNULL,
        )  # fmt: skip
        self.tpm.enter_context(server)
        self.tpm.callback(server.kill)
        wait_for_tpm(Path(f"{sock}.ctrl"))

    def run_on_console(self, command):
        tcti = {"TPM2TOOLS_TCTI": f"swtpm:path={self.folder}/tpm/sock"}
        for line in ("tpm2_flushcontext --loaded-session", command.removeprefix("sudo ")):
            subprocess.run(line.split(), env=os.environ | tcti, check=True, capture_output=True)

    def copy_tpm_of(self, template):
        self.tpm.close()
        shutil.copy(template.folder / "tpm/tpm2-00.permall", self.folder / "tpm")
        self.boot()

    def take_secret(self):
        secret = self.read("run/secret")
        (self.folder / "run/secret").unlink(missing_ok=True)
        return secret

    def get_allowed_auths(self, _username):
        return "publickey"

    def check_channel_forward_agent_request(self, _channel):
        self.is_agent_forwarded = True
        return True

    def check_channel_exec_request(self, channel, command):
        self.commands.append(command.decode())
        return super().check_channel_exec_request(channel, command)

    def close(self):
        self.tpm.close()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Operator:
    """A cluster folder in which kafka1 and kafka2 are machines, and all other hosts recorded."""

    def __init__(self, folder, ready, inventory):
        self.folder, self.ready, self.inventory = folder, ready, inventory
        self.machines = {name: Machine(folder / name) for name in ("kafka1", "kafka2")}
        self.one, self.two = self.machines.values()
        self.pin = folder / "ca-trust/fake/hosts/kafka1.fake.test.pem"
        key = f"{ssh_host.KEY.get_name()} {ssh_host.KEY.get_base64()}"
        lines = [f"[127.0.0.1]:{it.port} {key}\n" for it in self.machines.values()]
        (folder / "known_hosts").write_text("".join(lines))
        (folder / "ssh_config").write_text("ForwardAgent no\nIdentityAgent none\n")
        ssh_host.KEY.write_private_key_file(folder / "key")
        shutil.copy(PROJECT / "config.py", folder)
        inventory.all |= {
            "ssh_hostname": "127.0.0.1", "ssh_user": "deploy", "ssh_key": "key",
            "ssh_known_hosts_file": "known_hosts", "ssh_config_file": "ssh_config",
            "ssh_strict_host_key_checking": "yes",
        }  # fmt: skip
        for name, machine in self.machines.items():
            inventory.move(name, ssh_port=machine.port)

    def run(self, *words, answer=""):
        self.inventory.write(self.folder)
        variables = {"HOME": str(self.folder), "XDG_STATE_HOME": ""}
        return forked_run(self.ready, self.folder, [*words], variables, answer, self.folder)

    def deploy(self, *options, code=DELIVER, answer=""):
        (self.folder / "own.py").write_text(code)
        options = options if answer or "--dry" in options else ("-y", *options)
        return self.run("pyinfra", "cluster.py", "own.py", *options, answer=answer)

    def enroll(self, names="kafka1,kafka2", **options):
        output = ended(self.deploy("--data", f"{CONFIRM}={names}", **options), 0)
        assert self.one.take_secret() and self.two.take_secret()
        return output

    def refuses(self, *messages, options=(), **code):
        output = ended(self.deploy(*options, **code), 1, *messages)
        assert not self.one.take_secret()
        return output

    def read_identities(self):
        """Return the pins, and all that runs have stored on the machines."""
        paths = (*self.folder.glob("ca-trust/*/*/*"), *self.folder.glob("*/etc/strongbox/*"))
        return {path: path.read_bytes() for path in paths}

    def use_single_roles(self):
        (self.folder / "config.py").unlink()
        hosts = [it for it in self.inventory.groups["brokers"] if it[0] in self.machines]
        self.inventory.groups = {"servers": hosts}


@pytest.fixture
def operator(tmp_path_factory, ready, inventory):
    folder = tmp_path_factory.mktemp("tpm")  # a socket's path must be short
    inventory.all["tls_ca_dir"] = "ca"
    made = Operator(folder, ready, inventory)
    yield made
    for machine in made.machines.values():
        machine.close()


def printed_option(output):
    (option,) = {*re.findall(rf"--data {CONFIRM}=[\w,:]+", output)}
    return option.split()
