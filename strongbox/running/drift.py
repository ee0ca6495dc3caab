"""The dry run as a check for CI and cron: what is not as declared?"""

from __future__ import annotations

import json
import os
import select
import sys
import time
import traceback
from collections.abc import Sequence
from dataclasses import dataclass
from tempfile import TemporaryFile
from typing import NoReturn

from strongbox.declared.inventory import read_cluster
from strongbox.roles.common.settings import SettingsError
from strongbox.running.lines import duration
from strongbox.running.process import end, take_passphrase
from strongbox.running.terminal import progress

_TICK_S = 1.0
# pyinfra says so before it reads the file by which its output is replaced.
_FIRST = "--> Loading config...\n"


class DriftUnknown(Exception):
    """The dry run did not come to an answer."""


@dataclass(frozen=True)
class Drift:
    operation: str
    hosts: tuple[str, ...]


def parse_plan(text: str) -> list[Drift]:
    """Operations that would change something, from pyinfra's ``--dry --json`` output.

    :raises DriftUnknown: when it is not a complete plan, whatever pyinfra's exit code was: an
        interrupted pyinfra can exit with 0.
    """
    try:
        plan = json.loads(text)["plan"]
        return [
            Drift(item["name"], tuple(sorted(item["hosts_with_change"])))
            for item in plan
            if item["hosts_with_change"]
        ]
    except (ValueError, KeyError, TypeError):
        raise DriftUnknown(
            "pyinfra's dry run printed no complete plan and may have been interrupted: run "
            "again, or run the deploy with pyinfra --dry to see why"
        ) from None


def detect(inventory: str, deploy: str, quiet: bool = False) -> list[Drift]:
    """What would change. The dry run's own words go to standard error, unless *quiet*."""
    found, said = compare(inventory, deploy)
    if not quiet:
        sys.stderr.write(said)
    return found


def compare(inventory: str, deploy: str) -> tuple[list[Drift], str]:
    """Runs the deploy dry against the inventory, in the present folder.

    :return: what would change, and what the dry run said about it.
    :raises DriftUnknown: when a host could not be read or the declaration was refused; what the dry
        run said is on standard error then.
    """
    try:
        # A dry run opens no key, so nothing that it starts needs the passphrase.
        take_passphrase(read_cluster(inventory))
    except SettingsError as error:
        raise DriftUnknown(f"the inventory was refused:\n{error}") from None
    code, plan, said = _run([inventory, deploy, "--dry", "--json"])
    sys.stderr.flush()  # wipes the progress, as what follows may go to standard output
    said = said.removeprefix(_FIRST)
    try:
        if code != 0:
            raise DriftUnknown(
                f"the dry run failed with exit code {code}, see above for the cause; fix that, "
                "then run again"
            )
        return parse_plan(plan), said
    except DriftUnknown:
        sys.stderr.write(said)
        raise


def _run(words: Sequence[str]) -> tuple[int, str, str]:
    """The exit code of pyinfra with these words, and what it prints to each output.

    It runs in a fork, as this process has imported by now what another would import again.
    """
    began = time.monotonic()
    with TemporaryFile("w+") as out, TemporaryFile("w+") as said:
        sys.stdout.flush()
        sys.stderr.flush()
        ends, held = os.pipe()
        if (pid := os.fork()) == 0:
            os.dup2(out.fileno(), 1)
            os.dup2(said.fileno(), 2)
            _become_pyinfra(words)
        os.close(held)
        while True:
            seconds = time.monotonic() - began
            progress(f"comparing hosts with their declaration, {duration(seconds)}")
            if select.select([ends], [], [], _TICK_S)[0]:
                break
        os.close(ends)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        for file in (out, said):
            file.seek(0)
        return code, out.read(), said.read()


def _become_pyinfra(words: Sequence[str]) -> NoReturn:
    # With PYINFRA_YES set pyinfra would skip change detection and report "no change".
    os.environ.pop("PYINFRA_YES", None)
    os.environ["PYINFRA_PROGRESS"] = "off"
    sys.argv = ["pyinfra", *words]
    code: object = None
    try:
        from pyinfra_cli.main import main

        main()
    except SystemExit as ended:
        code = ended.code
    except BaseException:
        traceback.print_exc()
        code = 1
    end(code)
