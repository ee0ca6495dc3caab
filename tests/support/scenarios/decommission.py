"""Runs the commands of "Decommission a cluster", and of the pages that it links to, as printed."""

import json
import os
import re
import shlex
import subprocess
from textwrap import dedent

from lab.state import PROJECT
from tests.support.execution.speed import HANGS_S

#: Prints each boot entry, enabled or running unit, and file of unlocking at boot.
LEFT_BEHIND = """
    grep -sh strongbox /etc/crypttab /etc/fstab
    find /etc/systemd/system -path '*.wants/*' | grep -E 'kafka|host-(audit|metrics)|strongbox'
    find /etc /usr/local -name '*key-service*' -o -name 'strongbox-key*' -o -name '*-custody.zip'
    systemctl -q list-units 'kafka*' 'host-audit*' 'host-metrics*' 'strongbox*' '*cryptsetup@*'
"""


def _find_block(page, words):
    blocks = re.findall(r"(?s)```sh\n(.*?) *```", (PROJECT / "docs" / page).read_text())
    (found,) = (block for block in blocks if words in block)
    return dedent(found)


def _shell(script, folder, **variables):
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script], cwd=folder, env=os.environ | variables,
        stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=HANGS_S, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run_as_printed(cluster, words, serial=""):
    """Run the command of operations.md that has these words, and return all its output."""
    command = shlex.split(_find_block("operations.md", words).replace("SERIAL", serial))
    result = cluster.python("-m", *command, *(["-y"] if command[1] == "run" else []))
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout + result.stderr


def set_up_signing(cluster):
    home = cluster.lab.folder
    (home / ".ssh").mkdir(exist_ok=True)
    if not (cluster.folder / "report_signers").exists():
        _shell(_find_block("verify.md", "-t ed25519"), cluster.folder, HOME=str(home))
    cluster.declare(evidence_signing_key=str(home / ".ssh/strongbox-reports"))


def save_audit_log(cluster, host, folder):
    copy, check = _find_block("audit.md", "audit-HOST").strip().rsplit("\n", 1)
    ssh = shlex.join(cluster.connected(host))
    _shell(copy.replace("ssh HOST", ssh).replace("HOST", host), folder)
    *words, name = check.replace("HOST", host).split()
    checked = cluster.strongbox(*words[1:], str(folder / name))
    logs = 1 + len(cluster.lab.host(host).groups)  # the host's, and each service's
    assert checked.count("hash chain intact") == logs, checked
    return folder / name


def close_volumes(cluster, host):
    printed = _find_block("volumes.md", "sudo umount /srv/strongbox ")
    for disk in cluster.lab.disks(cluster.lab.host(host)):
        other = printed.replace("/strongbox ", f"/strongbox-{disk.name} ")
        script = printed if disk.name == "main" else other.replace("-main ", f"-{disk.name} ")
        cluster.ssh(host, f"set -e\n{script}")


def erase_disks(cluster):
    """Return the serial number of each erased volume, and the printed revocations."""
    serials, revocations = {}, set()
    for host in cluster.lab.hosts():
        for disk in cluster.lab.disks(host):
            serials[f"{host.fqdn}/{disk.name}"] = disk.serial
            # The confirmation takes a UUID as well as a serial number.
            uuid = cluster.ssh(host.name, f"cryptsetup luksUUID {disk.link}").strip()
            name = uuid if disk.name == "main" else disk.serial
            output = run_as_printed(cluster, "erase-volumes", name)
            assert "snapshots of the disk then no longer open" in output
            (command,) = re.findall("`(export VAULT_ADDR.*)`", output)
            revocations.add(command)
    return serials, revocations


def verify_records(cluster):
    """Verify each erasure record as an auditor does. Return its serial number, by volume."""
    serials = {}
    for folder in (cluster.lab.evidence / "lab.erasures").iterdir():
        script = _find_block("verify.md", "-Y verify")
        _shell(script, folder, SIGNERS=str(cluster.folder / "report_signers"))
        record = json.loads((folder / "erasure.json").read_text())
        assert record["host_decommissioned"] and record["deleted_key_backups"]
        serials[record["volume"]] = record["serial"]
    return serials
