"""Refuses a Java that is missing or unsuitable, but lets one run install one and switch to it."""

from __future__ import annotations

import re

from pyinfra import host, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import OperationError
from pyinfra.api.operation import operation

from strongbox.engine.changes import report_change
from strongbox.engine.commands import Commands
from strongbox.engine.current_host import host_error, require_fact
from strongbox.engine.fact_cache import (
    HostQuery,
    get_cached_or_query,
    make_probe_query,
    query_uncached,
)
from strongbox.engine.package_operations import make_prerequisites_query
from strongbox.pki.keystores import StoreType
from strongbox.roles.common.deploy import HostPrerequisites
from strongbox.services.host import java_switch_probe
from strongbox.services.host.java_switch_probe import JavaState
from strongbox.wiring.host_inputs import HostInputs

#: What the compilation of strongbox's classes, Kafka, ZooKeeper and log4j need from Java.
JAVA_MODULES = (
    "java.desktop", "java.logging", "java.management", "java.naming", "java.security.jgss",
    "java.security.sasl", "jdk.compiler", "jdk.unsupported", "jdk.zipfs",
)  # fmt: skip
_WORKER_MODULES = ("java.net.http", "java.sql")
_WHAT = "whether common_java exists"
_MODULES_WHAT = "the modules of common_java"
_JAVA_PACKAGE = re.compile("java|jdk|jre")
# The launchers that the installation of a package can point to another Java.
_ALTERNATIVES = ("/usr/bin/java", "/bin/java", "/etc/alternatives/java")


def make_missing_java_probe(unit: str, java: str) -> HostQuery[bool]:
    """Return the probe for whether a service is running while the Java launcher does not exist."""
    return make_probe_query(
        java_switch_probe.is_running_but_java_missing, unit, java, on_new_host=False
    )


def is_java_missing(unit: str, java: str) -> bool:
    return require_fact(get_cached_or_query(make_missing_java_probe(unit, java)), _WHAT)


def require_java_or_packages(name: str, unit: str, java: str, needs: HostPrerequisites) -> None:
    """Raise OperationError if Java is missing and this run installs no package that may have it."""
    if is_java_missing(unit, java) and not _list_missing_packages(needs):
        raise OperationError(f"{name}: {_missing_java_message(java)}")


def _list_missing_packages(needs: HostPrerequisites) -> list[str]:
    base = make_prerequisites_query(needs.packages, needs.accounts)
    missing, _ = require_fact(get_cached_or_query(base), "installed packages")
    return [*missing]


def make_java_state_probe(here: HostInputs) -> HostQuery[JavaState]:
    """Return the probe for what the host's Java lacks."""
    modules = [*JAVA_MODULES, *(_WORKER_MODULES if here.worker else ())]
    stores = here.certificates
    has_pkcs12 = any(stores.get_store_type(base) is StoreType.PKCS12 for base in stores.stores)
    return make_probe_query(
        java_switch_probe.inspect_java, here.java, modules, has_pkcs12, on_new_host=JavaState()
    )


def _read_lasting_java_state(context: HostInputs) -> JavaState | None:
    """Return the state of the host's Java; None if it is known only after the run's packages."""
    state = require_fact(get_cached_or_query(make_java_state_probe(context)), _MODULES_WHAT)
    packages = _list_missing_packages(context.host_prerequisites)
    may_change = context.java in _ALTERNATIVES and any(map(_JAVA_PACKAGE.search, packages))
    return state if state.runs and not may_change else None


def refuse_unsuitable_java(here: HostInputs) -> None:
    """Raise OperationError if the host's Java is too old, or lacks a module or keytool."""
    if state := _read_lasting_java_state(here):
        _raise_java_defects(here.java, state)


def inspect_java_after_packages(here: HostInputs) -> None:
    """Add the step that inspects a Java which the run's packages install or may replace."""
    if _read_lasting_java_state(here) is None:
        probe = make_java_state_probe(here)
        require_suitable_java(name="Host: check Java's modules", java=here.java, asked=probe)


@operation()
def require_suitable_java(java: str, asked: HostQuery[JavaState]) -> Commands:
    """Stop the run if Java does not run or is unsuitable, now that the packages are installed.

    + java: path of the launcher
    """
    report_change(f"check the version, modules and tools of {java}")
    if state.is_executing:
        java_state = require_fact(query_uncached(asked, host.name), _MODULES_WHAT)
        if not java_state.runs:
            raise host_error(
                f"{java} (common_java) does not exist or does not run: correct the path, or add "
                "its package to common_packages"
            )
        _raise_java_defects(java, java_state)
    yield StringCommand(":")


def _raise_java_defects(java: str, state: JavaState) -> None:
    if state.defects:
        raise host_error(f"{java} (common_java) {'. It also '.join(state.defects)}")


def try_new_java(unit: str, java: str) -> None:
    """Add the step that tests a Java which the run's packages were to install."""
    if is_java_missing(unit, java):
        probe = make_missing_java_probe(unit, java)
        require_java_installed(name="Host: test the new Java", java=java, asked=probe)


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
