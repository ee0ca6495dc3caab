"""A deploy's restrictions apply however it is run: by name, renamed or included."""

import shutil

import pytest

from tests.fake.conftest import PROJECT, ended


def named(deploy, _):
    return f"strongbox.deploys.{deploy}"


def named_file(deploy):
    return str(PROJECT / f"deploys/{deploy}.py")


def renamed(deploy, folder):
    return str(shutil.copy(named_file(deploy), folder / f"our_{deploy}.py"))


def refused(result, refusal):
    output = ended(result, 1, refusal)
    assert " on 6 hosts" not in output, "what a run says once it is connected"


@pytest.mark.parametrize("way", [named, renamed])
def test_limit_is_refused_for_rotate_certs_also_when_renamed(inventory, pyinfra, tmp_path, way):
    result = pyinfra(inventory, way("rotate_certs", tmp_path), "--limit", "@fake/kafka1")
    refused(result, "--limit and --exclude cannot be used")


def test_limit_is_refused_for_rotate_certs_included_from_another_deploy(
    inventory, pyinfra, tmp_path
):
    deploy = tmp_path / "ours.py"
    deploy.write_text(f"from pyinfra import local\nlocal.include({named_file('rotate_certs')!r})\n")
    result = pyinfra(inventory, str(deploy), "-y", "--limit", "@fake/kafka1")
    ended(result, 1, "--limit and --exclude cannot be used")


@pytest.mark.parametrize(
    ("deploy", "options", "refusal"),
    [
        ("erase_volumes", ("--data", "skip_hosts=@fake/zk1"), "needs all hosts"),
        ("rotate_volume_keys", ("--data", "rotate_without=@fake/zk1"), "needs all hosts"),
        ("site", ("--data", "move_off=@fake/kafka1"), "is for `strongbox run move-partitions"),
        ("site", ("deploys/prove.py", "-y"), "run it alone"),
        ("site", ("deploys/verify.py",), "run it alone"),
        ("migrate_to_kraft", ("--dry",), "needs hosts in both groups"),
        ("prove", ("--dry",), "has no dry run"),
        ("prove", ("-y",), "evidence_allow_crashes = True"),
    ],
)
def test_each_deploy_refuses_the_options_that_it_forbids(
    inventory, pyinfra, deploy, options, refusal
):
    refused(pyinfra(inventory, f"deploys/{deploy}.py", *options), refusal)


@pytest.mark.parametrize(
    ("deploy", "setting"), [("unlock", "skip_hosts"), ("rotate_certs", "rotate_without")]
)
def test_unlock_and_rotate_certs_can_leave_out_a_host(
    inventory, pyinfra, tmp_path, deploy, setting
):
    result = pyinfra(inventory, named(deploy, tmp_path), "-y", "--data", f"{setting}=@fake/zk1")
    # The run cannot finish on recorded hosts, but it starts without the host.
    assert " on 5 hosts" in result.stdout + result.stderr


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--exclude @fake/zk1,@fake/zk2", "write --exclude @fake/zk1 --exclude @fake/zk2"),
        ("--limit brokers,@fake/zk1", "write --limit brokers --limit @fake/zk1"),
        ("--exclude kafka1.fake.test", "matches no host"),
        ("--limit brokers --limit zookeeper", "--limit zookeeper matches no host"),
        ("--exclude=", "matches no host"),
        ("--limit brokers --exclude *kafka*", "leave no host"),
        ("--limit @fake/zk1 --data skip_hosts=@fake/zk1", "every selected host is skipped"),
        ("--data skip_hosts=@fake/zk1 --data skip_hosts=@fake/kafka1", "is given twice"),
    ],
)
def test_host_selection_that_would_be_ignored_is_refused(inventory, pyinfra, options, message):
    ended(pyinfra(inventory, "deploys/try_keys.py", "-y", *options.split()), 1, message)


def test_nothing_may_follow_a_deploy_that_is_given_by_its_module_name(inventory, pyinfra):
    result = pyinfra(inventory, "strongbox.deploys.site", "skip_hosts=kafka1")
    refused(result, "nothing may follow strongbox.deploys.site")
