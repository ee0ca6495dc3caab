"""Which real changes run with ``-y`` and no token: named targets, renewal and key rotation."""

import re
import shlex

import pytest

from strongbox.engine.call_format import NEW_HOST
from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.aws.simulated import SimulatedAws
from tests.support.recorded.destructive import DestructiveSite
from tests.support.recorded.unapproved import READING_SCRIPTS, select_changing

REFUSAL = "need their own approval"
# Of the real deploy, only the steps that recorded hosts can complete.
AS_RENEWAL = """\
from strongbox.engine.run_state import get_run_state
get_run_state().options = replace(get_run_state().options, is_essential=True)
cluster = begin_deploy()"""
NEWER = """\
from pyinfra import host, state
from dataclasses import replace
from pyinfra.operations import server
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.engine.run_state import get_connection_state, get_run_state
for it in state.inventory:
    get_connection_state(it).last_version = "2999.1.1.1+gaaaaaaaa"
get_run_state().options = replace(get_run_state().options, is_essential=host.data.x_essential)
connect_and_lock_hosts()
server.shell("do-the-work")
"""


@pytest.fixture
def cloud():
    with SimulatedAws().serve(speed=500) as made:
        yield made


@pytest.fixture
def site(inventory, tmp_path, request):
    return DestructiveSite(inventory, tmp_path / "folder", request)


@pytest.fixture
def run(site, pyinfra):
    def run(*words):
        site.reply({"python3 -I": [NEW_HOST]} | READING_SCRIPTS)
        return pyinfra(site.inventory, *words, cwd=site.folder, variables=site.variables)

    return run


def assert_not_refused(result):
    assert not re.search("To approve them|Traceback", result.stderr), result.stderr
    assert "(destructive)" in result.stderr, result.stderr


@pytest.mark.parametrize(
    "kind",
    [
        "wiped_disk", "removed_keyslot", "deleted_key_backups", "erased_volume", "replaced_header",
        "deleted_ebs_volume", "replaced_expired_ca", "finalised_migration", "finalised_takeover",
        "discarded_volume_key", "deleted_metadata_copy",
    ],
)  # fmt: skip
def test_confirmed_target_needs_no_token(site, run, kind):
    assert_not_refused(run(*getattr(site, kind)(), "-y"))


@pytest.mark.parametrize(
    ("kind", "option", "other"),
    [
        ("deleted_topic", "access_delete_topics=orders", "access_delete_topics=order"),
        ("retired_ca", "rotate=ca", "rotate=leaf"),
    ],
)
def test_option_must_name_the_target(site, run, kind, option, other):
    words = [it for it in getattr(site, kind)() if not it.startswith("--data")]
    ended(run(*words, "-y", "--data", other), 1, REFUSAL)
    assert_not_refused(run(*words, "-y", "--data", option))


@pytest.mark.parametrize(
    "kind",
    [
        "deleted_acl", "deleted_departed_service", "unregistered_broker", "emptied_controller",
        "upgraded_kraft_version", "removed_voters", "retired_zookeeper_ca", "readmitted_host",
    ],
)  # fmt: skip
def test_y_alone_changes_nothing(site, run, kind):
    words = getattr(site, kind)()
    ended(run(*words, "-y"), 1, REFUSAL)
    assert select_changing(site.list_commands()) == []


def test_rotation_of_recovery_keys_counts_only_on_the_command_line(site, run):
    words = site.removed_keyslot()
    site.inventory.everywhere(volumes_rotate="all")
    ended(run(*words, "-y"), 1, REFUSAL)
    assert_not_refused(run(*words, "-y", "--data", "volumes_rotate=all"))


def test_rotation_of_one_ca_does_not_approve_retiring_another(site, run):
    options = "--data", "rotate=ca", "--data", "rotate_ca=cluster"
    ended(run(*site.retired_ca(), "-y", *options), 1, REFUSAL, "retires CA clients g1")


def test_cas_that_the_files_select_limit_what_rotate_ca_approves(site, run):
    words = site.retired_ca()
    site.inventory.everywhere(rotate_ca="cluster")
    ended(run(*words, "-y", "--data", "rotate=ca"), 1, REFUSAL, "retires CA clients g1")


@pytest.mark.parametrize(
    ("kind", "retired"),
    [
        ("retired_ca", "clients-g1.retired.crt"),
        ("retired_zookeeper_ca", "zookeeper-g1.retired.crt"),
    ],
)
def test_unattended_renewal_leaves_a_retirement_to_the_printed_command(
    site, run, ready, tmp_path, kind, retired
):
    words = getattr(site, kind)()
    deploy = site.folder.with_name("steps.py")
    deploy.write_text(deploy.read_text().replace("cluster = begin_deploy()", AS_RENEWAL) + "work()")
    output = ended(run(*words, "-y"), 1, "incomplete:", "the renewal left these changes undone")
    assert any("do-the-work" in it for it in site.list_commands())
    assert not [*site.folder.rglob(retired)]
    command = shlex.split(re.search("To approve them, run: (.*)", output)[1])
    ended(forked_run(ready, tmp_path, command, site.variables, cwd=site.folder), 0)
    assert [*site.folder.rglob(retired)]


def test_downgrade_needs_approval_except_to_unlock_or_renew(inventory, pyinfra, tmp_path):
    (tmp_path / "older.py").write_text(NEWER)
    words = str(tmp_path / "older.py"), "-y"
    inventory.everywhere(x_essential=False)
    ended(pyinfra(inventory, *words), 1, REFUSAL, "this run downgrades @fake/kafka1")
    ended(pyinfra(inventory, *words, approve=True), 0, "1 destructive")
    inventory.everywhere(x_essential=True)
    ended(pyinfra(inventory, *words), 0, "older than 2999.1.1.1", "0 destructive")


@pytest.mark.parametrize("value", ["", " ", "a,", "[]", '[""]', "null"])
@pytest.mark.parametrize(
    ("deploy", "setting"), [("rotate_certs", "rotate_ca"), ("move_partitions", "move_off")]
)
def test_empty_target_is_refused(inventory, pyinfra, deploy, setting, value):
    result = pyinfra(inventory, f"deploys/{deploy}.py", "--dry", "--data", f"{setting}={value}")
    ended(result, 1, f"{setting} has an empty value, so nothing was changed")


@pytest.mark.parametrize(
    "line",
    [
        "rotate-certs --rotate leaf --rotate-ca ''", "move-partitions --move-off kafka4,",
        "erase-volumes --volumes-erase-confirm ''", "heap-dump ''",
    ],
)  # fmt: skip
def test_empty_option_of_strongbox_run_is_refused(inventory, ready, tmp_path, line):
    words = ["strongbox", "run", *shlex.split(line), "-i", str(inventory.write(tmp_path))]
    ended(forked_run(ready, tmp_path, words, cwd=PROJECT), 1, "has an empty value")
