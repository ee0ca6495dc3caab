"""Rewrites the commands that a message suggests into the form that the operator typed.

A message is written without knowing how the run was started. It names a deploy as
``pyinfra INVENTORY deploys/NAME.py``, as ``deploys/NAME.py``, or as ``strongbox run NAME`` in
backquotes, a setting as ``--data KEY=VALUE``, and gives other commands ``-i INVENTORY``. It is
rewritten when it is printed, so stored reports and the files on hosts do not depend on who made
them.

`strongbox --help` loads this module, so it must import nothing heavy.
"""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager, suppress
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

# A word of a command. Punctuation at its end belongs to the sentence.
_WORD = r"""(?:'[^'\n]*'|"[^"\n]*"|[^\s`'"])+?(?=[.,;:)]*(?:[\s`]|$))"""
_OPTIONS = rf"(?: (?:--(?:data|limit|exclude) {_WORD}|(?:--dry|--diff|-y|-v+)(?![\w-])))*"
# Not a part of a longer path, of a quoted name or of a source location.
_DEPLOY = re.compile(
    r"""(?P<whole>pyinfra INVENTORY )?(?<![\w/.'"=-])deploys/(?P<name>\w+)\.py"""
    rf"""(?![\w/'"-]|[.:]\w| line \d)(?P<options>{_OPTIONS})"""
)
_RUN = re.compile(r"`strongbox run (?P<name>[a-z-]+)(?P<options>(?: [^`\n]*)?)`")
_PLACEHOLDER = re.compile(
    r"(?P<command>\bstrongbox(?: [a-z][a-z-]*){1,2} -i|\bstrongbox (?:status|certs|drift|prove)"
    r"|\bpyinfra) INVENTORY(?![\w/-]|\.\w)"
)
# The options that `strongbox run` and pyinfra share. Each other one is a setting.
_SHARED_OPTIONS = re.compile(r"--(dry|diff|yes|json|data|limit|exclude)|-y|-v+")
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
# A key without an underscore, such as `rotate`, is an ordinary word unless it has a value.
_SETTING_IN_SENTENCE = re.compile(r"(?<![\w/.-])(?<!--data )([a-z]+(?:_[a-z]+)+\b|[a-z]+(?==))(=?)")
# Not a value in JSON, which only --data decodes.
_DATA = re.compile(
    r"--data\s(?P<quote>'?)(?P<key>\w+)=(?![\s\"\[{]|$)"
    r"(?P<switch>(?i:true|false)(?=[.,;:)]*(?:[\s`]|$)))?"
)
_COMMAND = re.compile(r"strongbox run ([a-z-]+)|deploys/(\w+)\.py")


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


def rewrite_data_as_flags(text: str, deploy: str = "") -> str:
    """Return a text with ``--move-off HOST`` for ``--data move_off=HOST``, wherever the deploy
    that the line has named last has such an option.

    :param deploy: the one that is meant if the line has named none.
    """

    def rewrite(found: re.Match[str]) -> str:
        line = text[: found.start()].rpartition("\n")[2]
        named = ["".join(names).replace("_", "-") for names in _COMMAND.findall(line)]
        is_of_pyinfra = re.search(r"\bpyinfra [^`]*\.py[^`]*$", line)
        key = found["key"]
        if is_of_pyinfra or not has_flag(named[-1] if named else deploy, key):
            return found[0]
        if switch := found["switch"]:
            return format_flag(key if switch.lower() == "true" else f"no_{key}")
        return f"{format_flag(key)} {found['quote']}"

    return _DATA.sub(rewrite, text)


def rewrite_help(text: str, deploy: str = "") -> str:
    """Return a help text with its pyinfra commands and settings as ``strongbox run`` takes them.

    :param deploy: the one whose help it is. Its options are also named as such in sentences.
    """
    text = re.sub(
        r"(?:pyinfra INVENTORY |(?=\S+ --data ))deploys/(\w+)\.py",
        lambda found: f"strongbox run {found[1].replace('_', '-')}",
        text,
    )
    text = rewrite_data_as_flags(text, deploy)
    for name, key in ARGUMENTS.items():
        text = text.replace(f"run {name} {format_flag(key)} ", f"run {name} ")

    def name_option(found: re.Match[str]) -> str:
        key, equals = found.groups()
        return format_flag(key) + (" " if equals else "") if has_flag(deploy, key) else found[0]

    return _SETTING_IN_SENTENCE.sub(name_option, text) if deploy else text


@dataclass(frozen=True)
class CommandForm:
    """How the operator has started this process.

    :param inventory: its path, as typed.
    :param is_strongbox: False for a ``pyinfra`` command.
    :param chdir: pyinfra's option of that name.
    :param deploy: the one that is running, by its name in ``strongbox run``.
    :param keeps_data: ``--data`` stays, as programs read the output.
    :param words: the whole command, if it runs a deploy.
    :param has_yes: that command has ``-y``.
    """

    inventory: str
    is_strongbox: bool = False
    chdir: str = ""
    deploy: str = ""
    keeps_data: bool = False
    words: tuple[str, ...] = ()
    has_yes: bool = False

    def rewrite(self, text: str) -> str:
        """Return a message with its commands in this form."""
        if self.is_strongbox and "strongbox run " in text:
            text = _RUN.sub(self._add_inventory, text)
        elif "strongbox run " in text:
            text = _RUN.sub(self._run_as_pyinfra, text)
        if self.is_strongbox and "deploys/" in text:
            text = _DEPLOY.sub(self._deploy_as_run, text)
        if self.is_strongbox and not self.keeps_data:
            text = rewrite_data_as_flags(text, self.deploy)
        return _PLACEHOLDER.sub(self._fill_in, text) if "INVENTORY" in text else text

    def _is_inventory_implied(self) -> bool:
        """Return whether a ``strongbox`` command without ``-i`` would use this inventory, also in
        a shell that lacks this one's variable.
        """
        implied, named = list_inventories(), os.environ.get(INVENTORY_VARIABLE) or self.inventory
        # Links are not followed, as the file's name selects its group_data.
        paths = {os.path.abspath(it) for it in (*implied, named, self.inventory)}  # noqa: PTH100
        return self.is_strongbox and len(implied) == len(paths) == 1

    def _format_option(self) -> str:
        return "" if self._is_inventory_implied() else f" -i {shlex.quote(self.inventory)}"

    def _fill_in(self, found: re.Match[str]) -> str:
        command = found["command"]
        if command == "pyinfra" and self.chdir:
            command += f" --chdir {shlex.quote(self.chdir)}"
        elif command != "pyinfra" and self._is_inventory_implied():
            return command.removesuffix(" -i")
        return f"{command} {shlex.quote(self.inventory)}"

    def _deploy_as_run(self, found: re.Match[str]) -> str:
        if found["name"] not in _list_deploy_names():
            return found[0]
        before, after = found.string[: found.start()], found.string[found.end() :]
        line = before.rpartition("\n")[2]
        if not found["whole"] and re.search(r"\b(pyinfra|strongbox drift) (\S+ )?$", line):
            return found[0]  # an argument of a command that is complete
        name = found["name"].replace("_", "-")
        command = f"strongbox run {name}{self._format_option()}{found['options']}"
        is_in_prose = not found["whole"] or line.lower().endswith("run ")
        is_delimited = line.count("`") % 2 or after.startswith((" &&", " --"))
        return f"`{command}`" if is_in_prose and not is_delimited else command

    def _add_inventory(self, found: re.Match[str]) -> str:
        options = found["options"]
        if named := re.match(rf" -i ({_WORD})", options):
            if named[1] not in ("INVENTORY", shlex.quote(self.inventory)):
                return found[0]
            options = options[named.end() :]
        return f"`strongbox run {found['name']}{self._format_option()}{options}`"

    def _run_as_pyinfra(self, found: re.Match[str]) -> str:
        name = found["name"].replace("-", "_")
        with suppress(ValueError):
            words = shlex.split(found["options"])
            if words[:2] in (["-i", "INVENTORY"], ["-i", self.inventory]):
                del words[:2]
            if name in _list_deploy_names():
                command = shlex.join([f"deploys/{name}.py", *_translate_options(words)])
                return f"`pyinfra INVENTORY {command}`"
        return found[0]


def _translate_options(words: list[str]) -> Iterator[str]:
    """Yield pyinfra's options for those of ``strongbox run``.

    :raises ValueError: if there is no such translation.
    """
    while words:
        option = words.pop(0)
        value = [words.pop(0)] if words and not words[0].startswith("-") else []
        is_list = option in ("--limit", "--exclude") and "," in "".join(value)
        if _SHARED_OPTIONS.fullmatch(option) and not is_list:
            yield from (option, *value)
        elif is_list or not option.startswith("--") or option in ("--help", "--full-diff"):
            raise ValueError(option)
        else:
            key = (option[2:] if value else option[2:].removeprefix("no-")).replace("-", "_")
            data = value[0] if value else not option.startswith("--no-")
            yield from ("--data", f"{key}={encode_data_value(data)}")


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


def rewrite_commands(message: str) -> str:
    """Return a message with its commands in the operator's form; unchanged if that is unknown.

    Do not pass it the content of files, diffs or audit events.
    """
    return _forms[-1].rewrite(message) if _forms else message
