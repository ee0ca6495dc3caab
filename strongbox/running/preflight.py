"""Hooks into pyinfra, installed by the project's config.py.

pyinfra has no place of its own for a check of the whole inventory before it connects, so its
`connect_all` is wrapped. Inventories without our groups are left alone by others' deploys.
"""

from __future__ import annotations

import logging
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from inspect import getframeinfo, stack
from pathlib import Path
from typing import Any

import click
import gevent
import pyinfra_cli.cli as pyinfra_cli
from pyinfra.api import arguments, connectors, util
from pyinfra.api.exceptions import PyinfraError
from pyinfra.connectors.ssh import SSHConnector
from pyinfra.connectors.sshuserclient import client as ssh_client

from strongbox.declared import python_files
from strongbox.declared.cluster import Cluster
from strongbox.declared.inventory import declared_cluster
from strongbox.declared.services import GROUPS
from strongbox.roles.common.run_name import named_run
from strongbox.roles.common.session import RunOptions
from strongbox.roles.common.settings import SettingsError
from strongbox.running import asked, known_hosts, lines, openssh, output
from strongbox.running.process import no_core_dumps, take_passphrase
from strongbox.running.terminal import say
from strongbox.site import (
    archive_problems,
    audit_problems,
    plugin_problems,
    rule_problems,
    user_problems,
)
from strongbox.site.evidence import crash_problems

INTERRUPTED = 130
# Deploys whose run ends with an exit code of its own, which pyinfra would make 0 or 1. The first
# tells how hosts are, so it goes on without those that it cannot reach.
_VERIFICATION, _PROOF = "verify", "prove"
_ROTATION, _MIGRATION, _MOVES = "rotate_certs", "migrate_to_kraft", "move_partitions"
# By the setting that names hosts which are down, or leave.
_MAY_LEAVE_OUT = {"rotate_without": _ROTATION, "volumes_without": "unlock", "move_off": _MOVES}


class PreflightError(PyinfraError):
    """The run was refused before anything was changed."""


def install() -> None:
    """Checks settings and options before connecting, and makes Ctrl-C exit with 130, not 0."""
    no_core_dumps()
    ssh_client.get_host_keys = known_hosts.read
    openssh.install()
    # Its errors reach pyinfra too; without a handler they would be printed with a traceback.
    logging.getLogger("paramiko").addHandler(logging.NullHandler())
    python_files.install()
    # It also asks for its connectors a dozen times, each from the files of every package, and for
    # the types of its arguments at each operation and fact.
    connectors.entry_points = cache(connectors.entry_points)
    arguments.all_global_arguments = cache(arguments.all_global_arguments)
    # pyinfra orders operations by the lines that call them. It would read the source around each
    # frame of each call, which took a third of the time of a run without changes.
    util.stack, util.getframeinfo = partial(stack, 0), partial(getframeinfo, context=0)
    # pyinfra prints the message of its own errors; gevent would print a traceback before that.
    hub = gevent.get_hub()
    if PyinfraError not in hub.NOT_ERROR:
        hub.NOT_ERROR = (*hub.NOT_ERROR, PyinfraError)
    if getattr(pyinfra_cli.connect_all, "strongbox", False):
        return
    connect_all, handle_commands = pyinfra_cli.connect_all, pyinfra_cli._handle_commands
    told = output.install()
    signal.signal(signal.SIGINT, partial(_interrupted, told))

    def checked(state: Any) -> None:
        if told:
            state.add_callback_handler(told)
        context = click.get_current_context()
        operations = context.params["operations"]
        context.with_resource(named_run(Path(operations[0]).name if operations else ""))
        deploys = asked.deploys(operations)
        if any(deploys) or any(group in state.inventory.groups for group in GROUPS):
            _check(state)
        if told and state.should_raise_failed_hosts:
            state.should_raise_failed_hosts = told.before(state.should_raise_failed_hosts)
        try:
            connect_all(state)
        except PyinfraError:
            if not state.failed_hosts:
                raise
            raise PreflightError(_unreachable(state, told)) from None

    def handled(state: Any, *arguments: Any, **options: Any) -> Any:
        if told:
            told.begin()
        can_diff, *rest = handle_commands(state, *arguments, **options)
        if (verdict := getattr(state, "strongbox_verdict", None)) is not None:
            sys.exit(verdict)
        return told.plan(can_diff) if told else can_diff, *rest

    checked.strongbox = True  # type: ignore[attr-defined]
    pyinfra_cli.connect_all, pyinfra_cli._handle_commands = checked, handled


def _interrupted(told: output.Output | None, _signal: int, _frame: Any) -> None:
    if told:
        told.failures()
    openssh.stop()
    say("interrupted: run the same command again to finish")
    with suppress(OSError):  # Ctrl-C has ended the reader of a pipe too
        sys.stdout.flush()
    # Not sys.exit: it is caught by whichever greenlet happens to run, and pyinfra then exits with
    # 0. Closing the connections ends the locks on the hosts.
    os._exit(INTERRUPTED)


def _check(state: Any) -> None:
    params = click.get_current_context().params
    for option, reason in (
        ("no_wait", "it exits with 0 even when every host failed"),
        ("serial", "the deploys order hosts themselves and make them wait for each other"),
    ):
        if params.get(option):
            raise PreflightError(
                f"--{option.replace('_', '-')} cannot be used here: {reason}; leave it out"
            )
    deploys = asked.deploys(params["operations"])
    if asked.named(params["operations"]) and len(params["operations"]) > 1:
        raise PreflightError(
            f"nothing may follow {params['operations'][0]}, a deploy given by its module name: "
            "run one deploy at a time, and pass settings with --data KEY=VALUE"
        )
    for verdict in {_VERIFICATION, _PROOF}.intersection(deploys):
        if len(deploys) > 1:
            raise PreflightError(
                f"deploys/{verdict}.py sets the exit code of the run: run it alone"
            )
    if _PROOF in deploys and params.get("dry"):
        raise PreflightError(
            "deploys/prove.py crashes brokers and has no dry run: leave out --dry, and run it "
            "only in a lab or in staging"
        )
    # Without -y pyinfra asks whether to go on without a host that failed. A single command can; in
    # a deploy the next barrier would not. A verification does, and tells it.
    if _VERIFICATION in deploys:
        state.should_raise_failed_hosts = lambda _: False
    elif asked.is_deploy(params["operations"]):
        state.should_raise_failed_hosts = None
    cluster, problems = None, []
    try:
        cluster = declared_cluster(state.inventory, params["inventory"])
    except SettingsError as error:
        problems += str(error).splitlines()
    problems += host_key_problems(state.inventory)
    if cluster is not None:
        take_passphrase(cluster)
        found = archive_problems(cluster) + plugin_problems(cluster) + rule_problems(cluster)
        found += user_problems(cluster) + audit_problems(cluster)
        problems += map(cluster.as_written, found)
        problems += _left_out(cluster, state, deploys)
        problems += crash_problems(cluster) if _PROOF in deploys else []
        if _MIGRATION in deploys and not cluster.leaves_zookeeper:
            problems.append(
                f"deploys/{_MIGRATION}.py needs hosts in both groups, zookeepers and controllers "
                "(or kafka_joins in place of the first): see `strongbox help migration`"
            )
    if cluster is None or problems:
        raise PreflightError(
            "the inventory was refused, no host was contacted:\n"
            + "\n".join(f"    {line}" for line in problems)
        )
    if _MOVES in deploys:
        cluster = replace(cluster, lost=_lost(state, cluster.shared.move.off))
    state.strongbox_cluster = cluster
    state.strongbox_options = RunOptions(
        dry=bool(params.get("dry")), json=bool(params.get("json_output")), absent=cluster.absent
    )
    if cluster.absent:
        state.limit_hosts = [
            item
            for item in state.inventory
            if item.name not in cluster.absent and state.is_host_in_limit(item)
        ]


def _lost(state: Any, leaving: Sequence[str]) -> frozenset[str]:
    """Hosts that leave the cluster, and need not be there for that."""
    found = set()
    for host in map(state.inventory.get_host, leaving):
        host.connect(show_errors=False)
        if not host.connected:
            say(f"{host.name} cannot be reached: its partitions will be copied from other brokers")
            found.add(host.name)
    return frozenset(found)


def _unreachable(state: Any, told: output.Output | None) -> str:
    """Who it is, where pyinfra says a percentage, and how to go on without where that can be."""
    names = sorted(host.name for host in state.failed_hosts)
    causes = {name: told.causes.get(name, ()) if told else () for name in names}
    deploys = asked.deploys(click.get_current_context().params["operations"])
    remedy = "".join(
        f". To skip hosts that stay down: --data {setting}={','.join(names)}"
        for setting, deploy in _MAY_LEAVE_OUT.items()
        if deploys == [deploy]
    )
    return f"{lines.ended(causes, 'cannot be reached', False)}{remedy}"


def _left_out(cluster: Cluster, state: Any, deploys: Sequence[str]) -> list[str]:
    """Who may be left out, by which deploy: for any other, all hosts have to be there."""
    problems = [
        f"{setting} is for deploys/{deploy}.py only: other deploys need all hosts"
        for setting, deploy in _MAY_LEAVE_OUT.items()
        if cluster.named[setting] and {*deploys} != {deploy}
    ]
    if _ROTATION in deploys and state.limit_hosts is not None:
        problems.append(
            "deploys/rotate_certs.py works on all hosts, so --limit and --exclude cannot be used: "
            "skip a host that is down with --data rotate_without=HOST"
        )
    return problems


def host_key_problems(inventory: Any) -> list[str]:
    """pyinfra's default believes whoever answers first, and beats what ~/.ssh/config says."""
    weaker: dict[str, list[str]] = {}
    for host in inventory:
        if isinstance(host.connector, SSHConnector):
            checking = host.connector.data["ssh_strict_host_key_checking"]
            if checking != "yes":
                weaker.setdefault(checking, []).append(host.name)
    return [
        f"{', '.join(sorted(names))}: ssh_strict_host_key_checking is {checking!r}, so another "
        'machine could impersonate the host: set it to "yes" in group_data/all.py, and put the '
        "host's key into known_hosts: get it with ssh-keyscan, and compare its fingerprint "
        "(ssh-keygen -lf) with the one on the host's console"
        for checking, names in weaker.items()
    ]
