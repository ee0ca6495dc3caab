"""Queries hosts from a CLI command, outside a deploy.

It connects as pyinfra does, but locks no host, and an unreachable host does not stop the others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli.util as pyinfra_cli
from paramiko import SSHException
from pyinfra.api.config import Config
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.state import State
from pyinfra.context import ctx_config, ctx_state

from strongbox.engine.operations import Unanswered as Unanswered
from strongbox.engine.operations import properties_question
from strongbox.engine.session import tune
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import Cluster, in_phase
from strongbox.inventory.loader import ELSEWHERE, read
from strongbox.roles.adoption.plan import PROPERTIES
from strongbox.runtime import output_format
from strongbox.runtime.preflight import host_key_problems
from strongbox.runtime.process_security import take_passphrase
from strongbox.wiring.adoption import phase_of
from strongbox.wiring.migration import configuration

T = TypeVar("T")


@dataclass(frozen=True)
class Hosts:
    """SSH connections to the hosts of an inventory, each opened on first use."""

    cluster: Cluster
    state: Any

    def ask(self, name: str, question: Callable[[Any], T]) -> T:
        """Connect to the host `name` if necessary, and return the result of calling `question` on
        it.

        :param question: receives pyinfra's host object.
        :raises Unanswered: if the connection or the query fails.
        """
        host = self.state.inventory.get_host(name)
        try:
            if not host.connected:
                host.connect(show_errors=False, raise_exceptions=True)
                tune(host)
            return question(host)
        except PyinfraError as error:
            raise Unanswered(str(error)) from None
        except (SSHException, EOFError, OSError) as error:
            reason = str(error) or "closed by the host or the network"
            raise Unanswered(f"{output_format.LOST} ({reason})") from None

    def ask_first(self, names: Iterable[str], question: Callable[[Any], T]) -> tuple[str, T]:
        """Query the hosts `names` in order, and return the name and result of the first that
        responds.

        :raises Unanswered: if none responds, with one line for each host.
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
        """Query the hosts `names` concurrently, and return each host's result or error by name."""
        greenlets = {name: self.state.pool.spawn(self._answer, name, question) for name in names}
        return {name: greenlet.get() for name, greenlet in greenlets.items()}

    def _answer(self, name: str, question: Callable[[Any], T]) -> T | Unanswered:
        try:
            return self.ask(name, question)
        except Unanswered as reason:
            return reason


def _as_joined(hosts: Hosts) -> Hosts:
    """Return `hosts` with the cluster's takeover phase read from the servers, if it joins an
    existing one.
    """
    cluster = hosts.cluster
    if not cluster.joins:
        return hosts
    files = {
        name: configuration(cluster, name) for name in (*cluster.brokers, *cluster.controllers)
    }
    responses = hosts.ask_all(
        files, lambda host: properties_question(files[host.name], PROPERTIES).of(host)
    )
    properties = {name: item for name, item in responses.items() if isinstance(item, dict)}
    try:
        return replace(hosts, cluster=in_phase(cluster, phase_of(cluster, properties)))
    except PyinfraError as error:
        raise SettingsError(str(error)) from None


@contextmanager
def opened(path: str) -> Iterator[Hosts]:
    """Yield connections to the hosts of an inventory file, with the SSH settings of the folder's
    config.py.

    :raises SettingsError: if the inventory is refused.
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
