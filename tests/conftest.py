"""Settings, hooks and fixtures for all tests."""

from __future__ import annotations

import gc
import os
import signal
import sys
import time
from collections.abc import Generator
from pathlib import Path

import pytest
from hypothesis import settings

# By default, pytest shows the values of a failed assertion only in test files. This must precede
# the first import from these packages.
pytest.register_assert_rewrite(
    "tests.fake", "tests.machine", "tests.scenarios", "tests.support", "tests.unit"
)

from lab.prerequisites import HOST_JAVA_BIN
from lab.state import LANE
from tests.support.execution.thorough import THOROUGH, examples, takes_long

# No deadline, as the machine may be busy. Only thorough runs use random examples.
settings.register_profile("strongbox", examples(100, most=100), derandomize=not THOROUGH)
settings.load_profile("strongbox")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--only-long", action="store_true", help="Leave out what `make test-scenarios` runs."
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.getoption("--only-long"):
        config.hook.pytest_deselected(items=[*filter(_runs_in_scenarios, items)])
        items[:] = [item for item in items if not _runs_in_scenarios(item)]


def _runs_in_scenarios(item: pytest.Item) -> bool:
    """Return whether it is a short test on real hosts, which a thorough run would only repeat."""
    if not item.nodeid.startswith(("tests/lab/", "tests/machine/")):
        return False
    is_varied = {"THOROUGH", "examples"} & vars(item.module).keys()
    return not is_varied and takes_long.mark not in item.iter_markers()


def pytest_configure() -> None:
    os.environ["PATH"] = ":".join([HOST_JAVA_BIN, *os.get_exec_path()])
    # A shell script's background jobs ignore SIGINT. Subprocesses would inherit that, and tests
    # could not interrupt them.
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Fail the import of pyinfra's CLI by a test module, so that the traceback shows the importer.

    The CLI monkey-patches threading, after which a worker of pytest-xdist crashes if it has to wait
    for its first test. Run such code in a subprocess.
    """
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "pyinfra_cli", None)
        return (yield)


def pytest_collectstart() -> None:
    gc.disable()


def pytest_collection_finish() -> None:
    """Keep the garbage collector from searching the modules and tests, which stay until the end."""
    gc.freeze()
    gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Start no test in the minute before midnight UTC, as some compare stored dates with today."""
    if (until_midnight := -time.time() % 86_400) < 60:
        time.sleep(until_midnight)


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """A job fails if all its tests were skipped, so that it cannot count as passed."""
    is_job = THOROUGH or LANE in os.environ
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if not is_job or exitstatus or not reporter or hasattr(session.config, "workerinput"):
        return
    if "skipped" in reporter.stats and "passed" not in reporter.stats:
        session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.failed and report.nodeid.startswith(("tests/lab", "tests/machine")):
        # These suites are slow, so show each failure at once instead of at the end.
        print(f"\n{report.longreprtext[-3000:]}")


@pytest.fixture(scope="session")
def libs() -> Path:
    """The folder with the jars of Kafka 3."""
    # Imported here, as this loads much of strongbox.
    from lab.dist.__main__ import KAFKA_3
    from tests.support.local.software import jars

    return jars(KAFKA_3)
