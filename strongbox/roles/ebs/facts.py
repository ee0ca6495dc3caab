"""Builds the probe for a host's EBS volumes, and the commands that run this role's scripts."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from pyinfra.api.command import QuoteString, StringCommand

from strongbox.engine.fact_cache import HostQuery, make_probe_query
from strongbox.engine.facts import quote_shell_words
from strongbox.roles.ebs.host.disk_probe import ObservedHostDisks, probe_host_disks
from strongbox.roles.ebs.volume_request import VolumeRequest

ROOT = ""
_SCRIPTS = Path(__file__).parent / "scripts"


def ebs_script_command(name: str, *arguments: str) -> StringCommand:
    """Return a command, to be run as root, that passes one of this role's scripts to ``sh -c``."""
    text = (_SCRIPTS / name).read_text()
    return StringCommand(
        "sh -c", QuoteString(text), QuoteString(name), *quote_shell_words(arguments)
    )


def record_request_command(name: str, request: VolumeRequest | None) -> StringCommand:
    """Return the command that records the request for a volume on the host, or removes it."""
    record = f"{request.token} {request.time} {request.volume}".strip() if request else ""
    return ebs_script_command("request.sh", ROOT, name, record)


def make_host_disks_probe(unit: str, targets: Sequence[str]) -> HostQuery[ObservedHostDisks]:
    on_new_host = ObservedHostDisks((), {}, False, {}, blind=True)
    return make_probe_query(probe_host_disks, ROOT, unit, targets, on_new_host=on_new_host)
