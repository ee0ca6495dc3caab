"""The commands that messages suggest, and the options of ``strongbox run``.

A message names a deploy as ``strongbox run NAME``, and gives another command ``-i INVENTORY``. Only
the inventory is filled in when the message is printed, as a pasted command must not act on another
cluster. Stored reports and the files on hosts therefore do not depend on who made them.

An option to add to the operator's own command is written as ``--data KEY=VALUE``, which both
pyinfra and ``strongbox run`` take, or with `format_option`.

`strongbox --help` loads this module, so it must import nothing heavy.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

INVENTORY_VARIABLE = "STRONGBOX_INVENTORY"
#: Set by a ``strongbox`` command for the pyinfra process that it starts.
STARTED_BY_STRONGBOX = "STRONGBOX_STARTED_PYINFRA"
#: Set by ``strongbox run`` for that process: its own command.
TYPED_COMMAND = "STRONGBOX_TYPED_COMMAND"
#: pyinfra's own keys for passwords. strongbox's settings hold no secrets.
PASSWORD_KEY = re.compile(r"(ssh(_key)?|_sudo|_su)_password")

_PLACE_OF_INVENTORY = re.compile(
    r"(?P<run>\bstrongbox run [a-z][a-z-]*+)(?! -i (?!INVENTORY))(?: -i INVENTORY)?"
    r"| -i INVENTORY(?![\w/-]|\.\w)"
)
# The settings that are options of every deploy in `strongbox run`.
_FLAGS_OF_ALL = ("common_approve", "custody_stale_confirm", "skip_hosts")
# The other options of each deploy.
_FLAGS = {
    "access": ("access_delete_topics",),
    "adopt": (
        "adopt_finalise",
        "adopt_quiet_hours",
        "adopt_replace",
        "adopt_rollback",
        "kafka_allow_unsafe_restart",
    ),
    "connectors": ("connectors_offsets",),
    "ebs-reencrypt": ("ebs_delete_old", "kafka_allow_unsafe_restart"),
    "erase-volumes": ("volumes_decommission", "volumes_erase_confirm", "volumes_header_confirm"),
    "heap-dump": ("hardening_heap_dump", "kafka_allow_unsafe_restart"),
    "migrate-to-kraft": ("kafka_allow_unsafe_restart", "migrate_finalise", "migrate_rollback"),
    "move-partitions": ("move_cancel", "move_min_replicas", "move_off", "move_throughput_mib"),
    "patch-hosts": ("kafka_allow_unsafe_restart", "patch_reboot", "patch_within_days"),
    "prove": ("evidence_prove",),
    "reencrypt-volumes": ("volumes_reencrypt_confirm",),
    "restore-header": ("volumes_header_confirm", "volumes_restore"),
    "rotate-certs": (
        "rotate",
        "rotate_again_after_minutes",
        "rotate_ca",
        "rotate_cut_off",
        "rotate_lost_keys",
        "rotate_siem_trusts",
        "rotate_without",
        "rotate_without_chain",
    ),
    "rotate-volume-keys": ("volumes_header_confirm", "volumes_keyslot_confirm", "volumes_rotate"),
    "site": (
        "common_identity_confirm",
        "kafka_allow_unsafe_restart",
        "volumes_header_confirm",
        "volumes_wipe_confirm",
    ),
    "unlock": (
        "common_identity_confirm",
        "volumes_header_confirm",
        "volumes_snapshot_confirm",
        "volumes_wipe_confirm",
    ),
    "verify": ("audit_reset", "audit_reset_reason"),
}
#: The option of a deploy whose value may also be given as its argument.
ARGUMENTS = {"heap-dump": "hardening_heap_dump"}


def has_flag(deploy: str, key: str) -> bool:
    """Return whether a setting is an option of ``strongbox run DEPLOY``.

    :param deploy: any name but that of one of strongbox's deploys has the options of them all.
    """
    if deploy.replace("-", "_") in _list_deploy_names():
        return key in (*_FLAGS_OF_ALL, *_FLAGS.get(deploy, ()))
    return is_option_of_any_deploy(key)


def is_option_of_any_deploy(key: str) -> bool:
    return any(key in flags for flags in (_FLAGS_OF_ALL, *_FLAGS.values()))


def format_flag(key: str) -> str:
    return f"--{key.replace('_', '-')}"


def format_run_command(deploy: str) -> str:
    """Return the command that runs a deploy, given by the name of its module."""
    return f"strongbox run {deploy.replace('_', '-')}"


def format_inventory_option(inventory: str) -> str:
    """Return `` -i FILE``, or nothing if a ``strongbox`` command would choose that inventory, also
    in a shell that lacks this one's variable.
    """
    implied, named = list_inventories(), os.environ.get(INVENTORY_VARIABLE) or inventory
    # Links are not followed, as the file's name selects its group_data.
    paths = {os.path.abspath(it) for it in (*implied, named, inventory)}  # noqa: PTH100
    return "" if len(implied) == len(paths) == 1 else f" -i {shlex.quote(inventory)}"


@dataclass(frozen=True)
class CommandForm:
    """How the operator has started this process.

    :param inventory: its path, as typed.
    :param is_strongbox: False for a ``pyinfra`` command.
    :param chdir: pyinfra's option of that name.
    :param deploy: the one that is running, by its name in ``strongbox run``.
    :param words: the whole command, if it runs a deploy.
    :param has_yes: that command has ``-y``.
    """

    inventory: str
    is_strongbox: bool = False
    chdir: str = ""
    deploy: str = ""
    words: tuple[str, ...] = ()
    has_yes: bool = False

    @property
    def inventory_option(self) -> str:
        if self.chdir:  # the operator's shell is in another folder
            return f" -i {shlex.quote(str(Path(self.inventory).absolute()))}"
        return format_inventory_option(self.inventory)


def encode_data_value(value: object) -> str:
    """Return a value for ``--data``, which would turn a serial number such as 007 into 7."""
    is_plain = isinstance(value, str) and re.fullmatch(r"[a-zA-Z][\w./:-]*", value)
    if is_plain and str(value).lower() not in ("true", "false", "null", "nan", "infinity"):
        return str(value)
    return json.dumps(value)


def list_inventories() -> list[str]:
    """Return the inventories of the current folder. Those of editors and helpers are left out."""
    return [str(path) for path in sorted(Path("inventories").glob("[!_.]*.py")) if path.is_file()]


@cache
def _list_deploy_names() -> frozenset[str]:
    return frozenset(it.stem for it in (Path(__file__).parents[1] / "deploys").glob("[!_]*.py"))


# Not in click's context, which the hosts' greenlets cannot see.
_forms: list[CommandForm] = []


def set_command_form(form: CommandForm) -> None:
    """Make `rewrite_commands` use this form for the rest of the process."""
    _forms.append(form)


def get_command_form() -> CommandForm | None:
    return _forms[-1] if _forms else None


@contextmanager
def use_command_form(form: CommandForm) -> Iterator[None]:
    """Make `rewrite_commands` use this form during the block."""
    before = len(_forms)
    set_command_form(form)
    try:
        yield
    finally:
        del _forms[before:]


def format_option(key: str, value: str) -> str:
    """Return the option that gives a setting to the command that is running."""
    form = get_command_form()
    if form and form.is_strongbox and has_flag(form.deploy, key):
        return f"{format_flag(key)} {shlex.quote(value)}"
    return f"--data {shlex.quote(f'{key}={value}')}"


def rewrite_commands(message: str) -> str:
    """Return a message whose commands select this run's inventory; unchanged if that is unknown.

    Do not pass it the content of files, diffs or audit events.
    """
    form = get_command_form()
    if form is None:
        return message
    return _PLACE_OF_INVENTORY.sub(lambda it: (it["run"] or "") + form.inventory_option, message)
