"""Lets one run install a new Java and switch to it, but never restart a service without Java."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.fact_cache import (
    HostQuery,
    get_cached_or_query,
    make_probe_query,
    query_uncached,
)
from strongbox.engine.host_role import HostRole
from strongbox.engine.operations import (
    Commands,
    host_error,
    make_prerequisites_query,
    report_change,
    require_fact,
)
from strongbox.services.host import java_switch_probe

_WHAT = "whether common_java exists"


class JavaChangeRole(HostRole):
    """Refuses a run if a service is running, the Java launcher set in ``common_java`` is missing,
    and no package is about to be installed that may provide it.
    """

    @property
    def host_queries(self) -> Iterable[HostQuery[Any]]:
        return (self._missing_java_probe,)

    @property
    def prechecks(self) -> Iterable[Callable[[], object]]:
        return (self._require_java_or_packages,)

    def install(self) -> None:
        if require_fact(get_cached_or_query(self._missing_java_probe), _WHAT):
            require_java_installed(
                name="Host: test the new Java", java=self.here.java, asked=self._missing_java_probe
            )

    @property
    def _missing_java_probe(self) -> HostQuery[bool]:
        """The probe for whether the service is running while the Java launcher set in
        ``common_java`` does not exist.
        """
        node = self.here.node
        return make_probe_query(
            java_switch_probe.is_running_but_java_missing, node.unit, node.common.java, blank=False
        )

    def _require_java_or_packages(self) -> None:
        """Raise OperationError if Java is missing and this run installs no package that may have
        it.
        """
        if require_fact(get_cached_or_query(self._missing_java_probe), _WHAT):
            base = make_prerequisites_query(
                self.here.host_prerequisites.packages, self.here.host_prerequisites.accounts
            )
            missing, _ = require_fact(get_cached_or_query(base), "installed packages")
            if not missing:
                raise OperationError(f"{self.here.name}: {_missing_java_message(self.here.java)}")


@operation()
def require_java_installed(java: str, asked: HostQuery[bool]) -> Commands:
    """Stop the run if the Java launcher is still missing after the packages were installed.

    + java: path of the launcher
    """
    report_change(f"test that {java} was installed")
    if state.is_executing and require_fact(query_uncached(asked, host.name), _WHAT):
        raise host_error(_missing_java_message(java))
    yield StringCommand(":")


def _missing_java_message(java: str) -> str:
    return (
        f"{java} (common_java) does not exist, so the service could not restart: correct the "
        "path, or add its package to common_packages"
    )
