"""The folder in which an operator keeps a cluster: to be committed, and small, as all code is here.

config.py and the deploys are links to the clone's. Inventories and settings are copies, as an
operator who works in a clone edits those.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from importlib.metadata import distribution
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from strongbox.engine.settings import CLUSTER_NAME
from strongbox.inventory.service_catalog import GROUPS
from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.version import DISTRIBUTION, get_running_version

#: The example to begin with and its first step, by where the hosts are.
EXAMPLES = {
    "premises": (
        "onprem",
        "Put your hosts, their addresses and disks into `inventories/CLUSTER.py`.",
    ),
    "aws": (
        "aws",
        "Tag your instances, and edit the region, SSH user, IAM roles and volume sizes in\n"
        "   `inventories/CLUSTER.py`: see `strongbox help aws`. Then run\n"
        "   `strongbox run ebs --dry`, which stops and prints the tagged instances. Check them,\n"
        "   and put that line into the inventory. Skip step 3 unless you choose LUKS. After step\n"
        "   5, create the volumes: `strongbox run ebs`.",
    ),
}
#: The tested versions of strongbox's dependencies, with their hashes.
LOCK = "requirements.lock"
_HERE = Path(__file__).parent
_EXAMPLE_CLUSTER = "payments"  # as the examples call it
_SECRET_RULES = ("/clients/", "/secrets/", "*.hprof")
_TAKEN = ("all", *GROUPS)


class ProjectError(OperatorError, ValueError):
    """One line that says why there can be no such folder."""


def validate_cluster_name(name: str) -> None:
    if not CLUSTER_NAME.fullmatch(name) or name in _TAKEN:
        raise ProjectError(
            f"{name!r} cannot be a cluster's name: use 1 to 30 of a-z, 0-9 and '-', a letter "
            f"first, and none of {', '.join(_TAKEN)}"
        )


def has_cluster(folder: Path) -> bool:
    """Return whether the folder is a cluster's already. Its inventory may be anywhere."""
    config = folder / "config.py"
    has_strongbox_config = config.is_file() and b"strongbox" in read_file(config)
    return has_strongbox_config or any(folder.glob("inventories/*.py"))


def write(folder: Path, place: str, replaced: Mapping[str, str] | None = None) -> list[Path]:
    """Writes the files that are missing, and changes none.

    :param folder: its name is the cluster's, unless it has clusters of other names.
    :param place: one of `EXAMPLES`.
    :param replaced: texts that take the place of the example's, by path.
    :return: what was added.
    :raises ProjectError:
    """
    name, texts = folder.name, [*_shared()]
    inventory = folder / f"inventories/{name}.py"
    if inventory.exists() or not any(inventory.parent.glob("*.py")):
        validate_cluster_name(name)
        texts += _of_cluster(name, *EXAMPLES[place])
    added = []
    for path, text in {**dict(texts), **(replaced or {})}.items():
        target = folder / path
        if not target.exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            atomic_write.write_atomically(target, text.encode(), 0o644)
            added.append(target)
    return added


def list_missing_ignore_rules(folder: Path) -> list[str]:
    """Return the lines to append to the folder's ``.gitignore``, if it has one of its own.

    An existing cluster gets only those for secrets, as it may commit reports on purpose.

    :raises OperatorError: if Git would not read that file.
    """
    file, template = folder / git.IGNORE_FILE, _text("gitignore").splitlines()
    lines = git.read_rules(file).decode(errors="replace").splitlines()
    if not file.exists():
        return []
    if has_cluster(folder) or {*template} <= {*lines}:
        return [rule for rule in _SECRET_RULES if not git.has_rule(file, rule)]
    return template


def has_current_lock(folder: Path) -> bool:
    """Return whether the folder pins the dependencies that this version was tested with."""
    lines = read_file(folder / LOCK).decode(errors="replace").splitlines()
    return lines == _text(f"templates/{LOCK}").splitlines()


def names_a_package(folder: Path) -> bool:
    """Return whether the folder's requirements.txt has more than comments."""
    path = folder / "requirements.txt"
    lines = read_file(path).decode(errors="replace").splitlines() if path.is_file() else []
    return any(line.partition("#")[0].strip() for line in lines)


def _shared() -> Iterator[tuple[str, str]]:
    yield ".gitignore", _text("gitignore")
    yield "requirements.txt", f"{requirement()}\n"
    yield LOCK, _text(f"templates/{LOCK}")
    deploys = sorted(f"deploys/{path.name}" for path in (_HERE / "deploys").glob("*.py"))
    for path in ("config.py", *deploys, "group_data/all.py", "group_data/brokers.py"):
        yield path, _text(path)


def _of_cluster(name: str, example: str, first: str) -> Iterator[tuple[str, str]]:
    yield "README.md", _text("README.md").replace("HOSTS", first).replace("CLUSTER", name)
    for folder, source in (("inventories", example), ("group_data", "onprem")):
        text = _text(f"{folder}/{source}.py")
        text = text.replace(f"{source}.py", f"{name}.py").replace(_EXAMPLE_CLUSTER, name)
        yield f"{folder}/{name}.py", text


def _text(path: str) -> str:
    return (_HERE / path).read_text(encoding="utf-8")


def requirement() -> str:
    """Return what installs this version from its source: another package may have its name."""
    installed = distribution(DISTRIBUTION)
    origin = json.loads(installed.read_text("direct_url.json") or "{}")
    if vcs := origin.get("vcs_info"):
        # Debian's pip takes no name before the address of a repository on this machine.
        return f"{vcs['vcs']}+{origin['url']}@{vcs['commit_id']}"
    if "archive_info" in origin:
        url, _, named = origin["url"].partition("#sha256=")  # uv keeps what it was told
        digest = named or _digest(url, origin["archive_info"])
        return f"{DISTRIBUTION} @ {url}{f'#sha256={digest}' if digest else ''}"
    if origin:
        return (
            f"# {DISTRIBUTION} {get_running_version()} was installed from a folder: name its wheel "
            "here"
        )
    return f"{DISTRIBUTION}=={installed.version}"


def _digest(url: str, archive: Mapping[str, Any]) -> str:
    """SHA-256 of the archive, as far as it is known."""
    former = str(archive.get("hash", "")).partition("sha256=")[2]
    if found := archive.get("hashes", {}).get("sha256", former):
        return str(found)
    # pip before 23.1, as in Debian 12, and uv write down none of a file.
    file = Path(unquote(urlsplit(url).path))
    if url.startswith("file:") and file.is_file():
        with file.open("rb") as archive_file:
            return hashlib.file_digest(archive_file, "sha256").hexdigest()
    return ""
