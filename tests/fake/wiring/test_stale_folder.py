"""Deploys from a stale folder: one recorded host trusts a newer CA than the folder has."""

import shutil

import pytest

from strongbox.cli.deploy_catalog import list_packaged_deploys
from tests.fake.conftest import ended
from tests.support.pki.signing_ca import DAY
from tests.support.pki.tls import make_cluster
from tests.support.recorded.recorded_certificates import NOW, Recorded, _pem

PULL = "this folder is out of date: run `git pull`"
# Without these, a deploy is refused before it connects.
SETTINGS = {"prove": ("evidence_prove=payments", "evidence_allow_crashes=true")}
# migrate-to-kraft needs another inventory, and the others only warn.
EXCEPTIONS = {"migrate-to-kraft", "unlock", "verify"}


@pytest.fixture
def recorded(inventory, tmp_path):
    """kafka3 also trusts a CA of this cluster that the folder does not have."""
    made = Recorded(inventory, tmp_path / "ca")
    made.record()
    newer = make_cluster(NOW - DAY)[0]
    answers = inventory.data("kafka3")["fake_responses"]
    for name, (known, *_) in made.authorities.generations.items():
        old = _pem(known.certificate).replace("\n", "\\n")
        new = _pem(newer.generations[name][0].certificate).replace("\n", "\\n")
        stores = answers["keystore_probe.probe_stores"]
        answers["keystore_probe.probe_stores"] = [it.replace(old, new + old) for it in stores]
    return made


@pytest.mark.parametrize("name", sorted(list_packaged_deploys().keys() - EXCEPTIONS))
def test_every_deploy_refuses_a_stale_folder_and_advises_git_pull(name, recorded, pyinfra):
    data = [word for item in SETTINGS.get(name, ()) for word in ("--data", item)]
    result = pyinfra(recorded.inventory, f"deploys/{name.replace('-', '_')}.py", "-y", *data)
    ended(result, 1, PULL, "kafka3: ", "which is not in the CA directory", "Nothing was changed")


def test_host_outside_the_limit_still_reveals_a_stale_folder(recorded, pyinfra):
    ended(pyinfra(recorded.inventory, "deploys/site.py", "--dry", "--limit", "@fake/zk1"), 1, PULL)


def test_skipped_host_is_not_checked_for_a_newer_ca(recorded, pyinfra):
    skip = ("--data", "skip_hosts=@fake/kafka3")
    result = pyinfra(recorded.inventory, "deploys/try_keys.py", "-y", *skip)
    assert PULL not in ended(result, 0)


def test_folder_without_its_ca_directory_is_refused_as_stale(recorded, pyinfra):
    shutil.rmtree(recorded.folder)
    ended(pyinfra(recorded.inventory, "deploys/access.py", "-y"), 1, PULL, "and 3 more hosts")


def test_custody_stale_confirm_lets_a_deploy_run_but_not_undo_a_ca_rotation(recorded, pyinfra):
    confirm = ("-y", "--data", "custody_stale_confirm=payments")
    ended(pyinfra(recorded.inventory, "deploys/try_keys.py", *confirm), 0, "continuing from")
    ended(pyinfra(recorded.inventory, "deploys/rotate_certs.py", *confirm), 1, "the newest copy")


def test_verify_warns_of_a_stale_folder_and_still_writes_its_report(recorded, pyinfra, tmp_path):
    recorded.inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))
    result = pyinfra(recorded.inventory, "deploys/verify.py", "-y")
    assert ended(result, 1, "Report:").count(PULL) == 1
