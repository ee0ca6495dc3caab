"""Detects drift from the declaration by running a deploy as a dry run, for CI and cron."""

from __future__ import annotations

import json
import os
import signal
import sys
import traceback
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from tempfile import TemporaryFile
from typing import NoReturn

from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import Cluster
from strongbox.inventory.loader import read_cluster
from strongbox.operator_io.progress import show_progress
from strongbox.operator_io.suggested_commands import STARTED_BY_STRONGBOX
from strongbox.runtime.process_secrets import (
    exit_forked_process,
    remove_passphrase_from_env,
)

# A fork saves importing the same modules again, but macOS's system libraries can crash in one, as
# when boto3 looks up the proxy.
_IS_FORK_SAFE = sys.platform != "darwin"
# pyinfra prints this before it loads config.py, which replaces its output.
_PYINFRA_BANNER = "--> Loading config...\n"


class DriftUnknownError(Exception):
    """The dry run did not complete, so it is unknown whether the hosts have drifted."""


@dataclass(frozen=True)
class Drift:
    """An operation that would change something, and the hosts that it would change."""

    operation: str
    hosts: tuple[str, ...]


def parse_dry_run_changes(text: str) -> list[Drift]:
    """Return the operations that would change something, from pyinfra's ``--dry --json`` output.

    :raises DriftUnknownError: if `text` is not a complete plan. The exit code does not show that,
        as an interrupted pyinfra can exit with 0.
    """
    try:
        plan = json.loads(text)["plan"]
        return [
            Drift(item["name"], tuple(sorted(item["hosts_with_change"])))
            for item in plan
            if item["hosts_with_change"]
        ]
    except ValueError, KeyError, TypeError:
        raise DriftUnknownError(
            "pyinfra's dry run printed no complete plan and may have been interrupted: run "
            "again, or run the deploy with --dry to see why"
        ) from None


def dry_run_cluster(
    inventory: str, deploys: Mapping[str, str], skip_hosts: str = ""
) -> tuple[list[Drift], str]:
    """Do what `dry_run_deploy` does for the deploys that together apply the whole declaration.

    Drift that was found is returned even if a later deploy fails, as that may be its result.

    :param deploys: pyinfra's argument for each deploy, by its name.
    """
    cluster = _read_inventory(inventory)
    names = ["site"]
    if cluster.brokers:
        names.append("access")
    if cluster.connect_workers:
        names.append("connectors")
    drifts: list[Drift] = []
    messages = ""
    for name in names:
        try:
            found, output = _dry_run(inventory, deploys[name], skip_hosts)
        except DriftUnknownError as error:
            if drifts:
                messages += f"{name} could not be compared: {error}\n"
                break
            sys.stderr.write(messages)
            hint = "" if name == "site" else ". To check one deploy alone, name it, such as site"
            raise DriftUnknownError(f"{name}: {error}{hint}") from None
        drifts += found
        messages += output
    _require_drift_or_all_hosts(cluster, skip_hosts, drifts, messages)
    return drifts, messages


def dry_run_deploy(inventory: str, deploy: str, skip_hosts: str = "") -> tuple[list[Drift], str]:
    """Run `deploy` as a dry run against the inventory, in the current directory.

    :param skip_hosts: the value of that setting for this run.
    :return: the operations that would change something, and the dry run's messages.
    :raises DriftUnknownError: if a host could not be read, the declaration was refused, or hosts
        were skipped and the others have no drift. Any messages of the dry run are then written to
        standard error.
    """
    cluster = _read_inventory(inventory)
    drifts, messages = _dry_run(inventory, deploy, skip_hosts)
    _require_drift_or_all_hosts(cluster, skip_hosts, drifts, messages)
    return drifts, messages


def _read_inventory(inventory: str) -> Cluster:
    try:
        # A dry run decrypts no key, so none of its child processes needs the passphrase.
        remove_passphrase_from_env(cluster := read_cluster(inventory))
    except SettingsError as error:
        raise DriftUnknownError(f"the inventory was refused:\n{error}") from None
    return cluster


def _require_drift_or_all_hosts(
    cluster: Cluster, skip_hosts: str, drifts: Sequence[Drift], messages: str
) -> None:
    if not drifts and (skipped := skip_hosts or ",".join(sorted(cluster.excluded_down_hosts))):
        sys.stderr.write(messages)
        raise DriftUnknownError(f"{skipped} was skipped; the other hosts are as declared")


def _dry_run(inventory: str, deploy: str, skip_hosts: str) -> tuple[list[Drift], str]:
    options = ["--dry", "--json", *(["--data", f"skip_hosts={skip_hosts}"] if skip_hosts else [])]
    code, plan, messages = _run_pyinfra([inventory, deploy, *options])
    messages = messages.removeprefix(_PYINFRA_BANNER)
    try:
        if code != 0:
            raise DriftUnknownError(
                f"the dry run failed with exit code {code}, see above for the cause; fix that, "
                "then run again"
            )
        return parse_dry_run_changes(plan), messages
    except DriftUnknownError:
        sys.stderr.write(messages)
        raise


def _run_pyinfra(words: Sequence[str]) -> tuple[int, str, str]:
    """Run pyinfra with these arguments, and return its exit code, standard output and error."""
    show_progress("comparing hosts with their declaration")
    with TemporaryFile("w+") as stdout_file, TemporaryFile("w+") as stderr_file:
        sys.stdout.flush()
        sys.stderr.flush()
        pid = _start_pyinfra(words, {1: stdout_file.fileno(), 2: stderr_file.fileno()})
        try:
            _, status = os.waitpid(pid, 0)
        except BaseException:  # a signal may have reached only this process
            os.kill(pid, signal.SIGTERM)
            os.waitpid(pid, 0)
            raise
        code = os.waitstatus_to_exitcode(status)
        for file in (stdout_file, stderr_file):
            file.seek(0)
        return code, stdout_file.read(), stderr_file.read()


def _start_pyinfra(words: Sequence[str], outputs: dict[int, int]) -> int:
    """Start pyinfra with its file descriptors redirected to `outputs`, and return its PID."""
    variables = os.environ | {"PYINFRA_PROGRESS": "off", STARTED_BY_STRONGBOX: "1"}
    # With PYINFRA_YES set pyinfra would skip change detection and report "no change".
    variables.pop("PYINFRA_YES", None)
    if not _IS_FORK_SAFE:
        argv = [sys.executable, "-P", "-m", "pyinfra", *words]
        actions = [(os.POSIX_SPAWN_DUP2, file, number) for number, file in outputs.items()]
        return os.posix_spawn(sys.executable, argv, variables, file_actions=actions)
    if pid := os.fork():
        return pid
    for number, file in outputs.items():
        os.dup2(file, number)
    os.environ.clear()
    os.environ.update(variables)
    _run_pyinfra_and_exit(words)


def _run_pyinfra_and_exit(words: Sequence[str]) -> NoReturn:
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
    exit_forked_process(code)
