"""A run on hosts that already have a user or group with a service's name."""

from strongbox.engine.host.probe_dispatcher import END
from tests.fake.conftest import ended

DEPLOY = """
from pyinfra import host
from strongbox.engine.run_state import get_run_state
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.roles.common.service_accounts import refuse_unfit_accounts
from strongbox.roles.common.deploy import install_packages_and_accounts
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
context = get_host_context(get_run_state().cluster, host.name)
if {precheck}:
    refuse_unfit_accounts(host.name, context.host_prerequisites.accounts)
install_packages_and_accounts(context.host_prerequisites)
"""


def run(inventory, pyinfra, tmp_path, accounts, missing=(), precheck=True):
    inventory.everywhere(fake_responses={"getent passwd": [END]})
    inventory.data("kafka2")["fake_responses"] = {
        "dpkg-query": [*missing, END],
        "getent passwd": [*accounts, END],
    }
    (tmp_path / "step.py").write_text(DEPLOY.format(precheck=precheck))
    return pyinfra(inventory, str(tmp_path / "step.py"), "-y", "-vv")


def test_existing_service_user_with_a_login_shell_gives_a_warning(inventory, pyinfra, tmp_path):
    account = ["kafka user 4242:4242:/bin/bash", "kafka group 4242:", "kafka local"]
    result = run(inventory, pyinfra, tmp_path, account)
    ended(result, 0, "kafka2: the user kafka has the login shell /bin/bash", "usermod --shell")


def test_existing_service_user_with_another_primary_group_is_refused(inventory, pyinfra, tmp_path):
    account = ["kafka user 4242:100:/bin/false", "kafka group 4242:"]
    ended(run(inventory, pyinfra, tmp_path, account), 1, "kafka2: the primary group of the")


def test_a_missing_group_is_refused_before_packages_are_installed(inventory, pyinfra, tmp_path):
    missing = ["missing curl", "absent kafka"]
    result = run(inventory, pyinfra, tmp_path, ["kafka user 1:1:"], missing, precheck=False)
    output = ended(result, 1, "kafka2: the directory service's user kafka has no group kafka")
    assert "install curl" not in output


def test_missing_service_user_is_created_in_the_existing_group_of_its_name(
    inventory, pyinfra, tmp_path
):
    result = run(inventory, pyinfra, tmp_path, ["kafka group 4242:"], ["absent kafka"])
    ended(result, 0, "useradd --system --gid kafka ")
