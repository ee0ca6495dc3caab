"""The first `--dry --diff` of six new hosts."""

import hashlib
import re
import tarfile

import pytest

from strongbox.engine.call_format import NEW_HOST
from strongbox.engine.host.probe_dispatcher import END
from tests.fake.conftest import ended

PASSPHRASE = {"STRONGBOX_CA_PASSPHRASE": "correct horse battery staple"}


@pytest.fixture
def plan(inventory, pyinfra, tmp_path):
    """A function that dry-runs three new controllers and brokers, with LUKS and metrics."""
    inventory.groups["controllers"] = [
        (f"@fake/controller{number}", {"controller_id": 1000 + number,
                                       "common_hostname": f"controller{number}.fake.test"})
        for number in (1, 2, 3)
    ]  # fmt: skip
    del inventory.groups["zookeepers"], inventory.all["volumes_unencrypted"]
    archive = tmp_path / "kafka_2.13-4.4.0.tgz"
    with tarfile.open(archive, "w:gz") as tar:
        tar.addfile(tarfile.TarInfo("kafka/libs/kafka_2.13-4.4.0.jar"))
    disk = {"device": "/dev/disk/by-id/main", "min_gib": 90, "max_gib": 110}
    inventory.everywhere(
        kafka_archive=str(archive),
        kafka_archive_sha512=hashlib.sha512(archive.read_bytes()).hexdigest(),
        custody_recipients=["age1" + "q" * 58],
        volumes_layout={"main": disk},
        metrics_port=9100,
        fake_responses={
            "python3 -I": [NEW_HOST],
            "dpkg-query": [END],
            "--print-uris": [END],
            "getent passwd": [END],
        },
    )
    ended(
        pyinfra(inventory, before=("-m", "strongbox", "ca", "init", "-i"), variables=PASSPHRASE), 0
    )
    return lambda **variables: ended(
        pyinfra(inventory, "deploys/site.py", "--dry", "--diff", variables=PASSPHRASE | variables),
        0,
    )


def test_first_diff_is_short_and_has_every_setting_of_the_full_diff(plan):
    short, full = plan(), plan(STRONGBOX_FULL_DIFF="1")
    short, full = (re.sub(r"(?m)^  ", "", it) for it in (short, full))
    assert len(short.splitlines()) < 900
    assert "+# Authorization denials.\n" in full  # such words would begin a secret elsewhere
    full = re.sub(r"\b([0-9a-f]{16})[0-9a-f]{24,}\b", r"\1…", full)
    assert "STRONGBOX_FULL_DIFF=1" in short and "+import " not in short and "+import " in full
    shown = {re.sub(r"^\[.*?\] ", "", line) for line in short.splitlines()}
    for path, text in re.findall(r"(?m)^\+\+\+ (\S+) .*\n@@.*\n((?:\+.*\n)+)", full):
        assert f"+++ {path} " in short
        if not path.startswith("/usr/local/"):
            # The two runs may be in different minutes.
            settings = {it for it in text.splitlines() if not re.match(r"\+(#|$|expires )", it)}
            assert settings <= shown, path
    assert "[@fake/kafka2] +node.id=2\n" in short and short.count("+min.insync.replicas=2\n") <= 2


def test_first_plan_lists_each_path_once_and_names_the_disks_above_the_prompt(
    plan, inventory, pyinfra
):
    output = ended(pyinfra(inventory, "deploys/site.py", variables=PASSPHRASE, answer="no\n"), 1)
    listed, _, repeated = output.partition("need your attention:\n")
    brokers = re.findall(r"(?m)^  (?:\[[^\]]*kafka1.*?\] )?(/\S+): create$", listed)
    assert len(brokers) == len({*brokers}) > 20
    assert repeated.count("volume 'main' on /dev/disk/by-id/main") == 6


def test_one_deploy_installs_the_cluster_and_then_applies_its_access(
    plan, inventory, pyinfra, tmp_path
):
    """Its plan is made while no broker can be asked."""
    inventory.everywhere(access_topics={"orders": {}})
    deploy = tmp_path / "both.py"
    deploy.write_text("from strongbox.deploys import access, site\nsite()\naccess()\n")
    result = pyinfra(inventory, str(deploy), answer="no\n", variables=PASSPHRASE)
    ended(result, 1, "the declared topics, ACLs and quotas (depends on the run)")
