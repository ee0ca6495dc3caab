"""Asks hosts from a command, without a deploy: as pyinfra connects, but one that is down stops
nobody else, and none is locked."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

# Patches the standard library for gevent, so it comes before what opens connections.
import pyinfra_cli.util as pyinfra_cli
from paramiko import SSHException
from pyinfra.api.config import Config
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.state import State
from pyinfra.context import ctx_config, ctx_state

from strongbox.declared.cluster import Cluster, in_phase
from strongbox.declared.inventory import ELSEWHERE, read
from strongbox.roles.adoption.plan import PROPERTIES
from strongbox.roles.common.operations import Unanswered as Unanswered
from strongbox.roles.common.operations import properties_question
from strongbox.roles.common.session import tune
from strongbox.roles.common.settings import SettingsError
from strongbox.running import lines
from strongbox.running.preflight import host_key_problems
from strongbox.running.process import take_passphrase
from strongbox.site.adoption import phase_of
from strongbox.site.migration import configuration

T = TypeVar("T")


@dataclass(frozen=True)
class Hosts:
    """The hosts of an inventory; each is connected to when it is first asked."""

    cluster: Cluster
    state: Any

    def ask(self, name: str, question: Callable[[Any], T]) -> T:
        """:param question: is given pyinfra's host."""
        host = self.state.inventory.get_host(name)
        try:
            if not host.connected:
                host.connect(show_errors=False, raise_exceptions=True)
                tune(host)
            return question(host)
        except PyinfraError as error:
            raise Unanswered(str(error)) from None
        except (SSHException, EOFError, OSError) as error:
            why = str(error) or "closed by the host or the network"
            raise Unanswered(f"{lines.LOST} ({why})") from None

    def ask_first(self, names: Iterable[str], question: Callable[[Any], T]) -> tuple[str, T]:
        """The first of these that answers, and what it says.

        :raises Unanswered: when none does, with a line for each.
        """
        reasons = []
        for name in names:
            try:
                return name, self.ask(name, question)
            except Unanswered as reason:
                reasons.append(f"{name}: {reason}")
        raise Unanswered("\n".join(reasons))

    def ask_all(
        self, names: Iterable[str], question: Callable[[Any], T]
    ) -> dict[str, T | Unanswered]:
        """Asks all of these at the same time."""
        asked = {name: self.state.pool.spawn(self._answer, name, question) for name in names}
        return {name: answer.get() for name, answer in asked.items()}

    def _answer(self, name: str, question: Callable[[Any], T]) -> T | Unanswered:
        try:
            return self.ask(name, question)
        except Unanswered as reason:
            return reason


def _as_joined(hosts: Hosts) -> Hosts:
    """With the phase of a cluster whose brokers have joined one of somebody else."""
    cluster = hosts.cluster
    if not cluster.joins:
        return hosts
    files = {
        name: configuration(cluster, name) for name in (*cluster.brokers, *cluster.controllers)
    }
    told = hosts.ask_all(
        files, lambda host: properties_question(files[host.name], PROPERTIES).of(host)
    )
    seen = {name: item for name, item in told.items() if isinstance(item, dict)}
    try:
        return replace(hosts, cluster=in_phase(cluster, phase_of(cluster, seen)))
    except PyinfraError as error:
        raise SettingsError(str(error)) from None


@contextmanager
def opened(path: str) -> Iterator[Hosts]:
    """The hosts of an inventory file, with the connection settings of the project's config.py.

    :raises SettingsError: when the inventory is refused.
    """
    if not Path("config.py").is_file():
        raise SettingsError(ELSEWHERE)
    state, config = State(), Config()  # type: ignore[no-untyped-call]
    with ctx_state.use(state), ctx_config.use(config):
        pyinfra_cli.exec_file("config.py")
        cluster, inventory = read(path, config)
        take_passphrase(cluster)
        state.init(inventory, config)
        if problems := host_key_problems(inventory):
            raise SettingsError("\n".join(problems))
        try:
            yield _as_joined(Hosts(cluster, state))
        finally:
            for host in inventory:
                if host.connected:
                    host.disconnect()
