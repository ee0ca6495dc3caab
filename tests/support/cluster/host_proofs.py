"""Does for a lab's guests what an operator does for hosts that cannot prove their pin."""

import re

from lab import lifecycle
from lab.consoles import read_fingerprint
from strongbox.engine.host.identity_files import compute_fingerprint

_SETTING = re.compile("common[-_]identity[-_]confirm")
_PRINTED_OPTION = re.compile(
    r"repeat the command with (--data common_identity_confirm=|--common-identity-confirm )(\S+)"
)


def locate_operator_state(lab):
    """Return the environment with which the lab's commands remember fingerprints."""
    return {"XDG_STATE_HOME": str(lab.folder / "state")}


def remember_consoles(lab, *folders):
    """Leave the operator's machine as if each console's fingerprint had been pasted once.

    :param folders: the cluster folders, whose trust anchors have the pins.
    """
    anchors = [it for folder in (lab.folder, *folders) for it in folder.glob("ca-trust/*/hosts")]
    anchors += lab.folder.glob("*/ca-trust/*/hosts")
    if not any(anchors) or not any(lab.folder.glob("hosts.d/*/console.log")):
        return
    for host in lab.hosts():
        fingerprint = read_fingerprint(lifecycle.driver(lab).console(host))
        pins = [pin for anchor in anchors for pin in anchor.glob(f"{host.name}.*pem")]
        for pin in pins if fingerprint else ():
            remembered = lab.folder / "state/strongbox/consoles"
            remembered.mkdir(parents=True, exist_ok=True)
            path = remembered / compute_fingerprint(pin.read_bytes())
            if not path.exists() or path.read_text() != fingerprint:
                path.write_text(fingerprint)


def run_confirming_replacements(run, *words):
    """Call ``run(*words)``. If it refuses a replaced host, repeat it with the printed option."""
    result = run(*words)
    if not result.returncode or any(_SETTING.search(str(word)) for word in words):
        return result
    printed = _PRINTED_OPTION.search(result.stderr)
    if not printed or "FINGERPRINT" in printed[2] or "--dry" in words:
        return result
    return run(*words, "--data", f"common_identity_confirm={printed[2]}")
