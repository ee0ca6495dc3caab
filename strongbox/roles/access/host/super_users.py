"""The super users of a running broker or controller.

DescribeConfigs hides the value of ``super.users``, so it is read from the configuration file, and
counts only if the process was started with that file.
"""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass, field
from pathlib import Path

from strongbox.engine.host.path_probes import sha256_of_file
from strongbox.engine.host.text_file_probes import probe_properties_file
from strongbox.services.host.service_state import read_startup_digests, read_unit_properties

# What a unit hashes when it starts: see
# `services.java_service.ServiceFileRenderer.render_unit_and_startup_digests`. The units of earlier
# releases have no grep, and list their own file with the others.
_HASHED = re.compile(r"echo (unit [0-9a-f]{64}); sha256sum ([^;]+);(?: grep -av \^(\S+) )?")


@dataclass(frozen=True)
class SuperUsers:
    """The super users that a broker or controller is configured with.

    :param principals: with ``User:``; empty if *outdated*.
    :param outdated: the process was started with other files than those on disk.
    :param exempts_all: ACLs are not enforced, as while a takeover has plaintext ports open.
    """

    principals: list[str] = field(default_factory=list)
    outdated: bool = False
    exempts_all: bool = False


def probe_super_users(unit: str, unit_file: str, config_file: str) -> SuperUsers:
    """Return the principals that the service exempts from ACLs, or will at its next start."""
    config = probe_properties_file(config_file, ["super.users", "strongbox.refuses"])
    listed, exempts_all = config.get("super.users", ""), config.get("strongbox.refuses") == "false"
    stopped = read_unit_properties(unit, "ActiveState")["ActiveState"] in ("inactive", "failed")
    if not stopped and not _is_running_with_current_config(unit, unit_file):
        return SuperUsers(outdated=True, exempts_all=exempts_all)
    principals = [name.strip() for name in listed.split(";") if name.strip()]
    return SuperUsers(principals, exempts_all=exempts_all)


def _is_running_with_current_config(unit: str, unit_file: str) -> bool:
    """Return whether the unit was started with the configuration files that are now on disk."""
    text = Path(unit_file).read_text()
    found = _HASHED.search(text)
    if not found:
        return False
    files = "".join(f"{sha256_of_file(file)}  {file}\n" for file in found[2].split())
    kept = re.sub(f"(?m)^{re.escape(found[3])}.*\n", "", text) if found[3] else ""
    on_disk = hashlib.sha256(f"{found[1]}\n{files}{kept}".encode()).hexdigest()
    return read_startup_digests(unit).get("config") == on_disk
