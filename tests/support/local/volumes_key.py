"""Running the deploys for volume keys on this machine, for several test files."""

from __future__ import annotations

import os
import shlex
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from strongbox.custody.age import AgeCustody
from strongbox.custody.age_identity import create_age_identity
from strongbox.operator_io.secret_source import SecretSource
from strongbox.roles.volumes.keys.step_executor import fetch_luks_header
from tests.fake.conftest import ended, forked_run
from tests.support.local.disks import CHEAP_ARGON2, MakeDisk, etc_of
from tests.support.local.local_keys import LocalVolume, formatted, local

VOLUME = "zk1/main"

_COMPLETE = """\
from pyinfra import host
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.roles.volumes.keys.deploy import ensure_recovery_keys_and_backups
from strongbox.wiring.host_context import volumes_by_host

connect_and_lock_hosts()
ensure_recovery_keys_and_backups(volumes_by_host(get_run_state().cluster)[host.name], {})
"""

# A fake sudo that redirects /etc/strongbox, both in arguments and in code on stdin, and applies
# CHEAP_ARGON2. The tests already run as root, and this machine may have no sudo.
_SUDO = """\
#!/bin/bash
etc=ETC
while case $1 in -*) ;; *) false ;; esac; do shift; done
# A verification refuses a report on other paths than it asked for.
[[ $* != *collect_state.inspect_host* ]] || exec "$@"
edits=(-e "s,/etc/strongbox,$etc,g" -e 'CHEAP_ARGON2')
exec "${@//\\/etc\\/strongbox/$etc}" < <(exec sed -u "${edits[@]}" 2>/dev/null)
""".replace("CHEAP_ARGON2", CHEAP_ARGON2)


def convert_to_data(options: list[str]) -> list[str]:
    """Return pyinfra's form of the options of `strongbox run`, without the inventory."""
    data = []
    for flag, value in zip(options[::2], options[1::2], strict=True):
        if flag == "--data":
            data += [flag, value]
        elif flag != "-i":
            data += ["--data", f"{flag[2:].replace('-', '_')}={value}"]
    return data


@dataclass
class Controller:
    inventory: Path
    complete: Path
    volume: LocalVolume
    tools: Path
    ready: subprocess.Popen[str]
    variables: dict[str, str] = field(default_factory=dict)

    def pyinfra(self, deploy: str | Path, *options: str, status: int = 0) -> str:
        # With -y, a dry run would not detect changes. Without -v, completed steps are not printed.
        answer = ("-v",) if "--dry" in options else ("-v", "-y")
        words = ["pyinfra", *answer, str(self.inventory), str(deploy), *options]
        path = {"PATH": f"{self.tools}:{os.environ['PATH']}"}
        done = forked_run(self.ready, self.inventory.parent, words, path | self.variables)
        output = done.stdout + done.stderr
        assert done.returncode == status, output
        return output

    def run_printed(self, command: str, status: int = 0) -> str:
        """Run a strongbox command as a message has printed it."""
        words = shlex.split(command.replace("INVENTORY", str(self.inventory)))
        if words[1] != "run":
            return ended(forked_run(self.ready, self.inventory.parent, words), status)
        # `strongbox run` needs a config.py, which this folder lacks.
        deploy, *options = words[2:]
        file = f"deploys/{deploy.replace('-', '_')}.py"
        return self.pyinfra(file, *convert_to_data(options), status=status)

    def header(self) -> object:
        return fetch_luks_header(local, self.volume.keys)


@pytest.fixture
def controller(
    tmp_path: Path, disk: MakeDisk, ready: subprocess.Popen[str], request: pytest.FixtureRequest
) -> Controller:
    """An operator's machine with one host, zk1. An indirect parameter renames the host."""
    identity = tmp_path / "age"
    custody = AgeCustody([create_age_identity(identity)], SecretSource(str(identity), ()))
    volume = formatted(disk(20), custody, tmp_path / "records", getattr(request, "param", "zk1"))
    (tmp_path / "archive.tgz").write_bytes(b"")
    data = {
        "zookeeper_id": 1,
        "zookeeper_archive": str(tmp_path / "archive.tgz"),
        "zookeeper_archive_sha512": "0" * 128,
        "common_cluster": volume.keys.cluster,
        "common_hostname": volume.keys.host,
        "common_addresses": ["10.0.0.1"],
        "tls_ca_dir": str(tmp_path / "ca"),
        "custody_recipients": [create_age_identity(tmp_path / "second"), *custody._recipients],
        "custody_identity_file": str(identity),
        "custody_records_dir": str(tmp_path / "records"),
        "volumes_layout": {
            "main": {"device": volume.device, "min_gib": 0.001, "max_gib": 1.0},
        },
    }
    inventory = tmp_path / "cluster.py"
    inventory.write_text(f"zookeepers = [('@local', {data!r})]\n")
    deploy = tmp_path / "complete.py"
    deploy.write_text(_COMPLETE)
    tools = tmp_path / "tools"
    tools.mkdir()
    (tools / "sudo").write_text(_SUDO.replace("ETC", str(etc_of(volume.device))))
    (tools / "sudo").chmod(0o755)
    return Controller(inventory, deploy, volume, tools, ready)
