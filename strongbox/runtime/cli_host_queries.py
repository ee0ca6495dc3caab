"""Queries hosts from a CLI command, outside a deploy.

It connects as pyinfra does, but locks no host, and an unreachable host does not stop the others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

# Import first: it monkey-patches the standard library for gevent, which must precede any module
# that opens connections.
import pyinfra_cli.util as pyinfra_cli
from gevent.pool import Pool
from paramiko import SSHException
from pyinfra.api.config import Config
from pyinfra.api.exceptions import PyinfraError
from pyinfra.api.state import State
from pyinfra.context import ctx_config, ctx_state

from strongbox.engine.call_format import HostCallError, NoResponseError
from strongbox.engine.host_calls import RefusedHostError
from strongbox.engine.host_identity import BY_UNLOCKING, HostIdentityError, prepare_pinned_hosts
from strongbox.engine.path_queries import make_properties_probe
from strongbox.engine.run_session import tune_ssh_connection
from strongbox.engine.settings import SettingsError
from strongbox.inventory.cluster import Cluster, DeclaredHost, with_takeover_phase
from strongbox.inventory.loader import WRONG_FOLDER_HINT, read_cluster_and_inventory
from strongbox.operator_io.progress import waiting_for
from strongbox.roles.adoption.plan import PROPERTIES, broker_adoption_phase
from strongbox.runtime import run_output_lines
from strongbox.runtime.preflight import find_lax_host_key_checking
from strongbox.runtime.process_secrets import remove_passphrase_from_env
from strongbox.wiring.access import list_kafka_servers
from strongbox.wiring.phases.migration_status import server_properties_path
from strongbox.wiring.phases.takeover_status import infer_adoption_phase


@dataclass(frozen=True)
class HostConnections:
    """SSH connections to the hosts of an inventory, each opened on first use.

    :param cluster: during a takeover, in the phase of the most advanced broker.
    :param lagging_cluster: the same in the phase of the least advanced broker, if that differs.
    :param unread_brokers: during a takeover, the brokers whose phase could not be read.
    """

    cluster: Cluster
    state: Any
    lagging_cluster: Cluster | None = None
    unread_brokers: Sequence[str] = ()

    def query[T](self, name: str, query: Callable[[Any], T]) -> T:
        """Connect to the host `name` if necessary, and return the result of calling `query` on
        it.

        :param query: receives pyinfra's host object.
        :raises NoResponseError: if the connection or the query fails.
        """
        host = self.state.inventory.get_host(name)
        try:
            with waiting_for(f"{name} to answer"):
                if not host.connected:
                    host.connect(show_errors=False, raise_exceptions=True)
                    tune_ssh_connection(host)
                return query(host)
        except HostCallError as error:
            raise HostCallError(error.reason, error.kind) from None
        except HostIdentityError as error:
            raise RefusedHostError(error.format_line(name)) from None
        except PyinfraError as error:
            raise NoResponseError(str(error).removeprefix(f"{name}: ")) from None
        except (SSHException, EOFError, OSError) as error:
            reason = str(error) or "closed by the host or the network"
            raise NoResponseError(f"{run_output_lines.CONNECTION_LOST} ({reason})") from None

    def query_first_available[T](
        self, names: Iterable[str], query: Callable[[Any], T]
    ) -> tuple[str, T]:
        """Query the hosts `names` in order, and return the name and result of the first that
        responds.

        :raises NoResponseError: if none responds, with one line for each host.
        """
        reasons = []
        for name in names:
            try:
                return name, self.query(name, query)
            except NoResponseError as reason:
                reasons.append(f"{name}: {reason}")
        raise NoResponseError("\n".join(reasons))

    def query_all[T](
        self, names: Iterable[str], query: Callable[[Any], T]
    ) -> dict[str, T | NoResponseError]:
        """Query the hosts `names` concurrently, and return each host's result or error by name."""
        greenlets = {
            name: self.state.pool.spawn(self._query_or_return_error, name, query) for name in names
        }
        return {name: greenlet.get() for name, greenlet in greenlets.items()}

    def query_kafka_servers[T](
        self, query: Callable[[Any, str], T]
    ) -> dict[str, T | NoResponseError]:
        """Query each of `list_kafka_servers` on its host; return each result or error by name.

        :param query: receives pyinfra's host object and the server's name.
        """
        hosts = {name: item.name for name, item in list_kafka_servers(self.cluster).items()}
        replies = self.query_all(
            {*hosts.values()},
            lambda host: {name: query(host, name) for name in hosts if hosts[name] == host.name},
        )
        return {
            name: reply[name] if isinstance(reply := replies[host], dict) else reply
            for name, host in hosts.items()
        }

    def read_server_properties(
        self, nodes: Mapping[str, DeclaredHost], keys: Sequence[str], limit_s: int = 900
    ) -> dict[str, dict[str, str]]:
        """Return some configured properties of these brokers or controllers, where readable."""

        def read(host: Any) -> Any:
            path = server_properties_path(self.cluster, host.name, nodes[host.name].unit)
            return make_properties_probe(path, keys).call.within(limit_s).run_on(host)

        replies = self.query_all(nodes, read)
        return {name: item for name, item in replies.items() if isinstance(item, dict)}

    def _query_or_return_error[T](self, name: str, read: Callable[[Any], T]) -> T | NoResponseError:
        try:
            return self.query(name, read)
        except NoResponseError as reason:
            return reason


class RunConnections(HostConnections):
    """The connections of a deploy, for use within one of its operations."""

    def query[T](self, name: str, query: Callable[[Any], T]) -> T:
        if name in self.cluster.excluded_down_hosts:
            raise NoResponseError("it is skipped")
        return super().query(name, query)

    def query_all[T](
        self, names: Iterable[str], query: Callable[[Any], T]
    ) -> dict[str, T | NoResponseError]:
        pool = Pool(self.state.config.PARALLEL or None)  # the operation may fill pyinfra's
        return dict(pool.map(lambda it: (it, self._query_or_return_error(it, query)), names))


def _with_detected_takeover_phase(hosts: HostConnections) -> HostConnections:
    """Return `hosts`, updated with how far the takeover of an existing Kafka cluster has got
    according to the servers, if one is declared.
    """
    cluster = hosts.cluster
    if not cluster.joins:
        return hosts
    brokers, controllers = (
        hosts.read_server_properties(group, PROPERTIES)
        for group in (cluster.brokers, cluster.controllers)
    )
    try:
        phase = infer_adoption_phase(cluster, brokers, controllers)
    except PyinfraError as error:
        raise SettingsError(str(error)) from None
    earliest = min(map(broker_adoption_phase, filter(None, brokers.values())), default=phase)
    lagging = with_takeover_phase(cluster, earliest) if earliest < phase else None
    unread = [name for name in cluster.brokers if name not in brokers]
    return HostConnections(with_takeover_phase(cluster, phase), hosts.state, lagging, unread)


@contextmanager
def open_inventory_connections(
    path: str, connect_s: int | None = None, *, is_essential: bool = False
) -> Iterator[HostConnections]:
    """Yield connections to the hosts of an inventory file, with the SSH settings of the folder's
    config.py.

    :param connect_s: how long a host may take to accept a connection, in place of config.py's.
    :param is_essential: as for `cluster_from_inventory`.
    :raises SettingsError: if the inventory is refused.
    """
    if not Path("config.py").is_file():
        raise SettingsError(WRONG_FOLDER_HINT)
    state, config = State(), Config()  # type: ignore[no-untyped-call]
    with ctx_state.use(state), ctx_config.use(config):
        pyinfra_cli.exec_file("config.py")
        config.CONNECT_TIMEOUT = connect_s or config.CONNECT_TIMEOUT
        cluster, inventory = read_cluster_and_inventory(path, config, is_essential=is_essential)
        remove_passphrase_from_env(cluster)
        state.init(inventory, config)
        problems = find_lax_host_key_checking(inventory)
        problems += prepare_pinned_hosts(inventory, BY_UNLOCKING)
        if problems:
            raise SettingsError("\n".join(problems))
        try:
            hosts = HostConnections(replace(cluster, skips_hosts=False), state)
            yield _with_detected_takeover_phase(hosts)
        finally:
            for host in inventory:
                if host.connected:
                    host.disconnect()
