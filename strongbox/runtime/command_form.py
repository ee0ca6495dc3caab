"""Makes the messages of a pyinfra process suggest commands for its inventory."""

from __future__ import annotations

import logging
import os
import re
import shlex
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click
import pyinfra
from pyinfra import logger

from strongbox.engine.changes import show_diff
from strongbox.operator_io.suggested_commands import (
    STARTED_BY_STRONGBOX,
    TYPED_COMMAND,
    CommandForm,
    rewrite_commands,
    set_command_form,
)

# A listed change to a topic, ACL or connector, which quotes the declaration.
_CHANGE = re.compile(r"(\[.*?\] +)?[-+~] ")
_PYINFRA_DIRS = str(Path(pyinfra.__file__).parent)  # also the start of pyinfra_cli's path


def follow_command_line(options: Mapping[str, Any]) -> None:
    """Add the inventory to the commands in all log messages and errors from now on.

    :param options: pyinfra's parsed command line. Those of any other command are ignored.
    """
    if not (options.get("operations") and options.get("inventory")) or _rewrite in logger.filters:
        return
    is_strongbox = bool(os.environ.pop(STARTED_BY_STRONGBOX, ""))
    # Either deploys/NAME.py, or strongbox.deploys.NAME.
    name = re.split(r"[/.]", options["operations"][0].removesuffix(".py"))[-1].replace("_", "-")
    chdir = options.get("chdir") or ""
    typed = os.environ.pop(TYPED_COMMAND, "")
    words = tuple(shlex.split(typed)) if is_strongbox else ("pyinfra", *sys.argv[1:])
    has_yes = bool(options.get("yes"))
    set_command_form(
        CommandForm(options["inventory"], is_strongbox, chdir, name, words=words, has_yes=has_yes)
    )
    logger.addFilter(_rewrite)


def _rewrite(record: logging.LogRecord) -> bool:
    if record.levelno >= logging.WARNING or (record.levelno == logging.INFO and _is_advice(record)):
        record.msg, record.args = rewrite_commands(record.getMessage()), ()
    return True


def _is_advice(record: logging.LogRecord) -> bool:
    """Return whether a message is neither pyinfra's own progress nor a part of a diff."""
    if record.funcName != "log" and record.pathname.startswith(_PYINFRA_DIRS):
        return False
    is_change = _CHANGE.match(click.unstyle(record.getMessage()))
    return record.funcName != show_diff.__name__ and not is_change
