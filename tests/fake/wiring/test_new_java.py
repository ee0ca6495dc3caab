"""One run may install a new Java and switch to it, but restarts no service if it is missing."""

import sys

import pytest

from strongbox.engine.host.probe_dispatcher import END
from strongbox.services.host.java_switch_probe import JavaState, is_running_but_java_missing
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

DEPLOY = """
from pyinfra import host
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring.prechecks import java_change_precheck
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
context = get_host_context(get_run_state().cluster, host.name)
unit, java = context.node.unit, context.java
java_change_precheck.require_java_or_packages(host.name, unit, java, context.host_prerequisites)
java_change_precheck.try_new_java(unit, java)
"""
OPENJDK = "openjdk-21-jre-headless|openjdk-17-jre-headless"
MISSING = "zk2: /usr/bin/java (common_java) does not exist"


def run(inventory, pyinfra, tmp_path, option, *missing):
    for name in (f"{kind}{number}" for kind in ("zk", "kafka") for number in (1, 2, 3)):
        inventory.data(name)["fake_responses"] = {
            "java_switch_probe.is_running_but_java_missing": answer(name == "zk2"),
            "dpkg-query": [*missing, END],
        }
    (tmp_path / "step.py").write_text(DEPLOY)
    return pyinfra(inventory, str(tmp_path / "step.py"), option)


def test_a_java_that_no_package_installs_is_refused(inventory, pyinfra, tmp_path):
    ended(run(inventory, pyinfra, tmp_path, "--dry"), 1, MISSING)


def test_run_fails_if_java_is_still_missing_after_packages_are_installed(
    inventory, pyinfra, tmp_path
):
    package = "missing openssl"
    ended(run(inventory, pyinfra, tmp_path, "--dry", package), 0, "test that /usr/bin/java was")
    ended(run(inventory, pyinfra, tmp_path, "-y", package), 1, MISSING)


def test_missing_java_matters_only_for_a_running_service(tmp_path):
    assert not is_running_but_java_missing("kafka", "/nonexistent/java", str(tmp_path))
    (tmp_path / "strongbox-kafka").mkdir()
    assert is_running_but_java_missing("kafka", "/nonexistent/java", str(tmp_path))
    assert not is_running_but_java_missing("kafka", sys.executable, str(tmp_path))


@pytest.mark.parametrize(
    ("java", "package", "is_refused"),
    [
        ("/opt/jre/bin/java", OPENJDK, True),
        ("/usr/bin/java", "curl", True),
        ("/usr/bin/java", OPENJDK, False),
    ],
)
def test_unsuitable_java_is_refused_before_any_change_unless_a_package_may_replace_it(
    inventory, pyinfra, java, package, is_refused
):
    responses = {
        "java_switch_probe.inspect_java": answer(JavaState(True, ("lacks the module x",))),
        "dpkg-query": [f"missing {package}", END],
        "--print-uris": [END],
        "path_probes.probe_paths": answer({}),
    }
    inventory.everywhere(common_java=java, fake_responses=responses)
    # Other prechecks fail too, as these hosts answer nothing else.
    output = ended(pyinfra(inventory, "deploys/site.py", "-y"), 1, "Nothing was changed.")
    assert (f"kafka2: {java} (common_java) lacks the module x" in output) is is_refused
