"""Two operators with their own clones of a bare repository, and a loop device as a host's disk."""

import os
import shutil
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

import pyrage
import pytest

from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.custody.age import AgeCustody
from strongbox.custody.age_identity import create_age_identity
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import CustodyError
from strongbox.operator_io import atomic_write
from strongbox.operator_io.secret_source import SecretSource
from strongbox.pki.ca_lifecycle import create_initial_cas
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.volumes.keys import plan
from strongbox.roles.volumes.keys.missing_backups import describe_missing_backup, list_wrapped_keys
from strongbox.roles.volumes.keys.step_executor import fetch_luks_header
from strongbox.roles.volumes.token import Purpose
from strongbox.workflows.new import folder_template
from tests.fake.conftest import ended, forked_run
from tests.support.execution.thorough import takes_long
from tests.support.hosts.call_replies import answer
from tests.support.local.disks import etc_of
from tests.support.local.local_keys import formatted, local, opens
from tests.support.local.volumes_key import _SUDO
from tests.support.pki.ca_directory import NOW, PASSPHRASE, WORDS
from tests.support.pki.tls import FastAge

pytestmark = [takes_long, pytest.mark.skipif(os.geteuid() != 0, reason="loop devices need root")]
PULL = "this folder is out of date: run `git pull`"
CONFIRM = ("--data", "custody_stale_confirm=payments")
ROTATE_ALL = ("rotate_volume_keys", "--data", "volumes_rotate=all")
# Inventories with the same host, plus the recorded brokers and controllers that some deploys need.
WITH_BROKERS, MIGRATING = "inventories/brokers.py", "inventories/migrating.py"
OWN_PROJECT = (
    "from strongbox.entry_points.volumes import rotate_volume_keys\nrotate_volume_keys()\n"
)
OWN_DEPLOY = """\
from pyinfra.operations import server
from strongbox.runtime.deploy_startup import begin_deploy
begin_deploy()
server.shell(commands={})
"""
AS_SITE = """\
from dataclasses import replace
from strongbox.engine.run_state import get_run_state
from strongbox.engine.deploy_needs import DeployNeeds
get_run_state().options = replace(get_run_state().options, deploys=(DeployNeeds(name="site"),))
"""


def git(folder, *words):
    identity = ("-c", "user.name=Operator", "-c", "user.email=operator@example.com")
    done = subprocess.run(
        ["git", "-C", folder, *identity, *words], capture_output=True, errors="replace"
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@dataclass
class Clone:
    folder: Path
    home: Path
    tools: Path
    ready: subprocess.Popen

    def command(self, *words):
        variables = {"PATH": f"{self.tools}:{os.environ['PATH']}", "HOME": str(self.home)}
        variables["STRONGBOX_CA_PASSPHRASE"] = WORDS
        return forked_run(self.ready, self.home, words, variables, cwd=self.folder)

    def deploy(self, name, *options, inventory="inventories/prod.py"):
        return self.command("pyinfra", "-y", inventory, f"deploys/{name}.py", *options)

    def strongbox(self, *words):
        return ended(self.command("strongbox", *words, "-i", WITH_BROKERS), 0)

    def rotate_as_own_project(self, volume):
        data = {
            "common_cluster": "payments",
            "common_hostname": "zk1",
            "custody_recipients": [*volume.custody.holders()],
            "custody_records_dir": str(self.folder / "custody"),
            "volumes_layout": {"main": {"device": volume.device, "min_gib": 0.001, "max_gib": 1.0}},
        }
        (self.home / "hosts.py").write_text(f"own = [('@local', {data!r})]\n")
        (self.home / "own.py").write_text(OWN_PROJECT)
        return replace(self, folder=self.home).command("pyinfra", "-y", "hosts.py", "own.py")

    def declare(self, *recipients):
        (self.folder / "group_data/all.py").write_text(f"custody_recipients = {[*recipients]}\n")

    def commit(self):
        git(self.folder, "add", "-A")
        git(self.folder, "commit", "-qm", "Change", "--allow-empty")

    def push(self):
        self.commit()
        git(self.folder, "push", "-q", "origin", "HEAD:main")

    def pull(self):
        git(self.folder, "pull", "-q", "--rebase", "origin", "main")


def custody_of(home, *recipients):
    return AgeCustody(recipients, SecretSource(str(home / "age"), ()))


def write_larger_inventories(folder, zookeeper, own):
    common = {
        "common_cluster": "payments",
        "custody_identity_file": "~/age",
        "messages_age_recipients": {"a": [own]},
        "messages_age_identity_file": "/etc/reader.age",
        "messages_topics": {
            "orders": {"keys": ["age:a"], "writers": ["shop", "till"], "readers": ["billing"]}
        },
    }

    def recorded(role, identifier, first):
        data = common | {
            "volumes_unencrypted": True,
            "fake_responses": {"text_file_probes.probe_properties_file": answer({})},
            "fake_delay": 0.0,
            "fake_delay_jitter": 0.0,
            "kafka_archive": zookeeper["zookeeper_archive"],
            "kafka_archive_sha512": "0" * 128,
        }
        return [
            (
                f"@fake/{role}{number}",
                data
                | {identifier: number, "common_hostname": f"{role}{number}.test"}
                | {"common_addresses": [f"127.0.1.{number}"]},
            )
            for number in range(first, first + 3)
        ]

    text = f"zookeepers = [('@local', {zookeeper | common!r})]\n"
    text += f"brokers = {recorded('kafka', 'kafka_broker_id', 1)!r}\n"
    (folder / WITH_BROKERS).write_text(text)
    controllers = recorded("controller", "controller_id", 101)
    (folder / MIGRATING).write_text(f"{text}controllers = {controllers!r}\n")


@pytest.fixture
def team(tmp_path, disk, ready, monkeypatch):
    """Return the volume, two clones, and the recipients of their operators and of a third."""
    homes = [tmp_path / name for name in ("first", "second", "leaver")]
    for home in homes:
        home.mkdir()
    recipients = [create_age_identity(home / "age") for home in homes]
    git(tmp_path, "init", "-q", "--bare", "-b", "main", "origin")
    clones = [Clone(home / "cluster", home, tmp_path / "tools", ready) for home in homes[:2]]
    for clone in clones:
        git(tmp_path, "clone", "-q", "origin", clone.folder)
    first, at_first = clones[0], (recipients[0], recipients[2])
    volume = formatted(disk(20), custody_of(first.home, *at_first), first.folder / "custody")
    first.tools.mkdir()
    (first.tools / "sudo").write_text(_SUDO.replace("ETC", str(etc_of(volume.device))))
    (first.tools / "sudo").chmod(0o755)
    (tmp_path / "archive.tgz").write_bytes(b"")
    data = {
        "zookeeper_id": 1,
        "zookeeper_archive": str(tmp_path / "archive.tgz"),
        "zookeeper_archive_sha512": "0" * 128,
        "common_cluster": "payments",
        "common_hostname": "zk1",
        "common_addresses": ["127.0.0.1"],
        "custody_identity_file": "~/age",
        "volumes_layout": {"main": {"device": volume.device, "min_gib": 0.001, "max_gib": 1.0}},
    }
    (first.folder / "inventories").mkdir()
    (first.folder / "inventories/prod.py").write_text(f"zookeepers = [('@local', {data!r})]\n")
    write_larger_inventories(first.folder, data, own=recipients[0])
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    cas = create_initial_cas(first.folder / "ca", "payments", PASSPHRASE, NOW)
    TrustedRecords.locate(cas.folder, None).mark_complete()  # as `strongbox ca init` does
    folder_template.write(first.folder, "premises")
    first.declare(*at_first)
    list(volume.make_executor().run_key_steps_until_done())
    first.push()
    clones[1].pull()
    return volume, clones, recipients


def test_outdated_git_clone_does_not_wrap_volume_keys_for_a_removed_operator(team, tmp_path):
    volume, (first, second), (own, joiner, leaver) = team

    first.declare(own, leaver, joiner)
    for result in (
        first.command("strongbox", "custody", "rewrap", "-i", "inventories/prod.py"),
        first.deploy("rotate_volume_keys"),
    ):
        output = ended(result, 0, f"{joiner} gains access")
        assert f"{own} gains" not in output
    first.push()
    # The recovery key is unchanged, so only the header backup shows that this clone is stale.
    ended(second.deploy("try_keys"), 1, PULL, "zk1/main has header backup")
    second.pull()
    assert "gains access" not in ended(second.deploy("try_keys"), 0)
    second.push()

    # Without pulling in between, each operator issues a bundle for a different message writer.
    first.pull()
    for clone, name in ((first, "shop"), (second, "till")):
        clone.strongbox("clients", "issue", name, "--out", str(clone.home / "bundles"))
        clone.strongbox("clients", "issue", "--operator", clone.home.name, "--out", "handover")
    first.push()
    second.commit()
    second.pull()
    second.push()
    first.pull()
    assert "nothing to do" in first.strongbox("ca", "sign")
    settings = first.strongbox("messages", "settings", "billing")
    assert "shop" in settings and "till" in settings and "no signing key" not in settings
    assert str(second.home / "bundles") in second.strongbox("clients", "renew", "till")
    second.push()
    first.pull()
    history = git(first.folder, "log", "-p", "--", "ca", "ca-trust", "custody")
    assert "writer till " in history and str(tmp_path) not in history

    first.declare(own, joiner)
    assert leaver not in ended(first.deploy(*ROTATE_ALL), 0, "get or keep access")
    first.push()
    header = fetch_luks_header(local, volume.keys)
    for words in (
        ("rotate_volume_keys", "--data", "volumes_rotate=recovery"),
        ("rotate_volume_keys", "--data", "custody_stale_confirm=another"),
        ("reencrypt_volumes", "--data", "volumes_reencrypt_confirm=zk1/main"),
        ("restore_header", "--data", "volumes_restore=zk1/main"),
        ("erase_volumes", "--data", f"volumes_erase_confirm={volume.keys.uuid}"),
        ("unlock", "--dry"),
        ("site", "--dry"),
    ):
        ended(second.deploy(*words), 1, PULL, "has the recovery key of epoch 2")
    for name in list_packaged_deploys():
        inventory = MIGRATING if name == "migrate-to-kraft" else WITH_BROKERS
        data = {
            "prove": ("evidence_prove=payments", "evidence_allow_crashes=true"),
            "verify": (f"evidence_dir={tmp_path / 'evidence'}",),
        }
        options = [word for item in data.get(name, ()) for word in ("--data", item)]
        result = second.deploy(name.replace("-", "_"), *options, inventory=inventory)
        output = ended(result, 1, PULL, "has the recovery key of epoch 2")
        assert ("This run goes on" in output) == (
            name == "rotate-certs"
        )  # the hosts lack keystores
    ended(second.rotate_as_own_project(volume), 1, PULL)
    assert fetch_luks_header(local, volume.keys) == header
    assert not git(second.folder, "status", "--porcelain")

    second.pull()
    ended(second.deploy(*ROTATE_ALL), 0)
    second.push()
    first.pull()
    # No key that the leaver can unwrap from the Git history or the header opens the volume.
    custody, opened = custody_of(tmp_path / "leaver", leaver), 0
    for commit in git(first.folder, "rev-list", "HEAD").split():
        git(first.folder, "checkout", "-q", commit)
        header = fetch_luks_header(local, volume.keys)
        for wrapped in list_wrapped_keys(volume.keys, header, volume.records):
            for purpose in Purpose:
                try:
                    key = custody.unwrap(wrapped, volume.keys.make_encryption_context(purpose))
                except CustodyError:
                    continue
                opened += 1
                assert not opens(volume.device, key)
    assert opened


def test_clone_without_the_deployed_commit_is_refused_until_it_pulls(team):
    volume, (first, second), _ = team
    record = etc_of(volume.device) / "deployed-commit"
    for name, commands in (("idle", []), ("site", ["true"])):
        (first.folder / f"{name}.py").write_text(OWN_DEPLOY.format(commands))
    first.push()

    def run(clone, name, *options):
        return clone.command("pyinfra", "-y", "inventories/prod.py", f"{name}.py", *options)

    ended(run(first, "idle"), 0)
    ended(run(first, "site", "--dry"), 0)
    assert not record.exists()
    second.pull()
    (first.folder / "group_data/zookeepers.py").write_text("# a newer setting\n")
    first.push()
    ended(run(first, "site"), 0)
    newest = git(first.folder, "rev-parse", "HEAD").strip()
    assert f"commit={newest}" in record.read_text()
    ended(run(second, "site"), 1, PULL, f"from commit {newest[:12]}", "To roll back")
    ended(run(second, "site", *CONFIRM), 0, "continuing from")
    assert f"commit={newest}" in record.read_text()
    second.pull()
    ended(run(second, "idle"), 0)

    # A confirmed site records the older commit, even if it changes nothing.
    git(second.folder, "checkout", "-q", "HEAD~")
    (second.folder / "deploys/site.py").unlink()
    (second.folder / "deploys/site.py").write_text(
        OWN_DEPLOY.format([]).replace("begin_deploy()", f"{AS_SITE}begin_deploy()")
    )
    ended(second.deploy("site", *CONFIRM), 0)
    assert newest not in record.read_text()
    ended(run(second, "idle"), 0)


def test_deleted_key_backups_are_recreated_only_with_custody_stale_confirm(team):
    volume, (first, _), (own, _, other) = team
    shutil.rmtree(first.folder / "custody")
    with (first.folder / "group_data/all.py").open("a") as file:
        file.write("custody_stale_confirm = 'payments'\n")
    ended(first.deploy(*ROTATE_ALL), 1, PULL, " ".join(CONFIRM))
    first.declare(own, other)
    ended(first.deploy(*ROTATE_ALL, *CONFIRM), 0, "continuing from a folder that is out of date")
    assert opens(volume.device, volume.key(Purpose.RECOVERY))
    assert "out of date" not in ended(first.deploy("try_keys"), 0)


@pytest.mark.parametrize("start", ["new", "replaced disk", "rotation"])
def test_killed_key_operation_does_not_make_the_project_folder_look_outdated(
    start, tmp_path, disk, monkeypatch
):
    custody = custody_of(tmp_path, create_age_identity(tmp_path / "age"))
    volume = formatted(disk(20), custody, tmp_path / "custody")
    if start != "new":
        list(volume.make_executor().run_key_steps_until_done())
        shutil.copytree(tmp_path / "custody", tmp_path / "stale")
    if start == "replaced disk":
        volume = formatted(disk(20), custody, tmp_path / "custody")
    seen = volume.make_executor().fetch_header_and_keys()[1]
    goal = plan.compute_target_key_epochs(seen, frozenset(Purpose if start == "rotation" else ()))

    def missing(records):
        return describe_missing_backup(volume.keys, fetch_luks_header(local, volume.keys), records)

    # A run can be killed before any call to the host, or between pinning a backup and writing it.
    def call_host(call):
        assert not missing(volume.records)
        return local(call)

    def write(path, content, write=atomic_write.write_atomically):
        assert not missing(volume.records)
        write(path, content)

    monkeypatch.setattr(atomic_write, "write_atomically", write)
    assert list(volume.make_executor(call_host).run_key_steps_until_done(goal))
    assert not missing(volume.records)
    assert missing(KeyBackupStore(tmp_path / "stale", custody))
