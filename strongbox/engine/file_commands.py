"""Shell commands that write files atomically, create folders, and set owners and modes."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Callable, Iterable, Sequence
from pathlib import PurePosixPath

from pyinfra.api.command import (
    QuoteString,
    StringCommand,
)

from strongbox.engine.commands import Commands
from strongbox.engine.file_plan import (
    ManagedDirectory,
    ManagedFile,
)

# An audit event has the first 300 characters of a command, which begins with the operator's name.
_MOST_PATH_CHARACTERS = 170


def write_file_command(
    file: ManagedFile, convert: Callable[[str, str], Sequence[str]] | None = None
) -> StringCommand:
    """Return a command that writes a file atomically, without ever exposing its content to other
    users.

    The content travels on the command's stdin. The new file has its owner and mode before it
    replaces the old one. If the disk is full or the connection ends early, the old file stays as it
    was.

    A service's file is in a folder that the service can write to, so it is written as the service's
    user: root would follow any link placed there.

    :param convert: given both paths, returns a command that turns the received content into the
        file. For content that needs something only the host knows.
    """
    temporary = f"{file.path}.strongbox-new"
    converted = f"{temporary}.converted"
    new = QuoteString(temporary)
    steps = [
        StringCommand("base64 -d >", new),
        StringCommand('[ "$(stat -c %s', new, f')" = {len(file.content)} ]'),
    ]
    if convert:
        steps += [
            StringCommand("rm -f", QuoteString(converted)),
            StringCommand(*map(QuoteString, convert(temporary, converted))),
            StringCommand("mv -fT", QuoteString(converted), new),
        ]
    if file.owner == "root":
        steps.append(StringCommand("chown", QuoteString(f"{file.owner}:{file.group}"), new))
    steps += [
        StringCommand("chmod", file.mode, new),
        StringCommand("sync -d", new),
        StringCommand("mv -fT", new, QuoteString(file.path)),
    ]
    write = StringCommand(*steps, _separator=" && ")
    clean_up = StringCommand("rm -f", new, QuoteString(converted))
    script = StringCommand(
        "umask 077 && rm -f", new, "&& {", write, "|| {", clean_up, "; exit 1; }; }"
    )
    sent = base64.b64encode(file.content).decode()
    if file.owner == "root":
        return StringCommand(script, _stdin=sent)
    user = QuoteString(f"--reuid={file.owner}"), QuoteString(f"--regid={file.group}")
    return StringCommand(
        "setpriv", *user, "--clear-groups -- sh -c", QuoteString(script), _stdin=sent
    )


def create_directory_command(directory: ManagedDirectory) -> StringCommand:
    """Return a command that creates a folder. Missing parents are created for root, with
    mode 755.
    """
    parent = QuoteString(str(PurePosixPath(directory.path).parent))
    return StringCommand(
        StringCommand("umask 022 && mkdir -p", parent),
        StringCommand("&& umask 077 && mkdir", QuoteString(directory.path)),
        StringCommand("&&", set_owner_and_mode_command(directory)),
    )


def set_owner_and_mode_command(item: ManagedFile | ManagedDirectory) -> StringCommand:
    """Return a command that sets a path's owner and mode. Its folder must be root's: see
    `write_file_command`.
    """
    path = QuoteString(item.path)
    owner = QuoteString(f"{item.owner}:{item.group}")
    return StringCommand("chown -h", owner, path, "&& chmod", f"0{item.mode}", path)


def merge_file_writes(writes: Iterable[tuple[str, StringCommand]]) -> Commands:
    """Join commands of `write_file_command`, as each also costs a start of Python.

    :param writes: each file's path and command. The joined command begins with the paths, and has
        only as many as its audit event can name.
    """
    batches: list[dict[str, StringCommand]] = []
    for path, command in writes:
        if not batches or len(shlex.join([*batches[-1], path])) > _MOST_PATH_CHARACTERS:
            batches.append({})
        batches[-1][path] = command
    for batch in batches:
        # `set` and `printf` are built into the shell, so no process has a content as its argument.
        steps = [StringCommand(": write", shlex.join(batch), "&& set -- $(cat)")]
        contents = []
        for command in batch.values():
            contents.append(f":{command.connector_arguments['_stdin']}")  # a word even if empty
            steps.append(StringCommand('printf %s "${1#:}" | (', command, ") && shift"))
        yield StringCommand(*steps, _separator=" && ", _stdin=" ".join(contents))
