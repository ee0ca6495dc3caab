"""How `site`, `unlock`, a routine renewal and `status` treat each class of host, without Git."""

import json
import re

import pytest

from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.pki import certified_hosts, revoked_hosts, trust_anchor
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.wiring.prechecks import deployed_commit
from tests.fake.conftest import PROJECT, ended
from tests.support.cluster.git_clones import commit_all, git
from tests.support.hosts.call_replies import answer
from tests.support.pki.signing_ca import DAY
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.inventory import controllers
from tests.support.recorded.recorded_certificates import NOW
from tests.support.recorded.status import HealthyHosts

_CLIENT = "/srv/strongbox/kafka/tls/client"
_STATUS = ("-m", "strongbox", "status")
_THIRD, _FOURTH = "kafka3.fake.test", "kafka4.fake.test"
_STARTS, _RENEWS = "start Kafka", "keys and certificates of @fake/kafka"
_REVOKES = f"revoke the certificates of the removed host {_FOURTH}"
# The steps of site.py that concern membership, as recorded hosts cannot install anything.
_SITE = """
from pyinfra import host
from strongbox.deploys import site  # the run counts as that deploy
from strongbox.runtime.membership_steps import check_members_for_site
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.workflows.revoke.former_hosts import revoke_former_certificates
from strongbox.wiring import get_host_context

check_members_for_site(cluster := begin_deploy())
revoke_former_certificates(get_host_context(cluster, host.name))
"""


class _Cluster(HealthyHosts):
    """Three brokers whose client certificates are due. The third is stopped."""

    def __post_init__(self):
        super().__post_init__()
        self.anchor = trust_anchor.locate_anchor(self.authorities.folder, None)
        trust_anchor.write_anchor(
            self.anchor, trust_anchor.list_required_entries(self.authorities, NOW)
        )
        for number in (1, 2, 3):
            self.certify(f"kafka{number}.fake.test")
            self.issue(f"@fake/kafka{number}", _CLIENT, 90 * DAY, 80 * DAY)
        self.live = {1: "kafka1.fake.test", 2: "kafka2.fake.test"}
        self.differences["kafka3"]["service"] = {"running": False}
        for own in self.differences.values():
            own["files"] = {"/etc/systemd/system/kafka.service": PathState(PathKind.FILE)}

    def certify(self, hostname, is_listed=True):
        subjects = {f"CN={hostname},OU=brokers,O={CLUSTER}"} if is_listed else set()
        listed = certified_hosts.CertifiedHost(subjects)
        certified_hosts.save_certified_host(self.anchor, hostname, listed)


def _make_entries(hostname):
    before = int((NOW - DAY).timestamp())
    subjects = revoked_hosts.list_own_subjects(CLUSTER, hostname)
    return [RevocationEntry(it, "", before, (revoked_hosts.NO_SERIAL,)) for it in subjects]


def _member(cluster):
    pass


def _disabled_member(cluster):
    cluster.differences["kafka3"]["service"]["enabled"] = False


def _drained(cluster):
    _disabled_member(cluster)
    cluster.replicas = [1, 2]


def _removed(cluster):
    cluster.certify(_FOURTH)


def _unknown(cluster):
    cluster.live[4], cluster.replicas = _FOURTH, [1, 2, 4]


def _undeclared(cluster):
    _removed(cluster)
    _unknown(cluster)


def _undeclared_and_down(cluster):
    _removed(cluster)
    cluster.replicas = [1, 2, 4]


def _revoked(cluster):
    cluster.revocations = tuple(map(str, _make_entries(_THIRD)))


def _redeclared(cluster):
    revoked_hosts.add_revoked_host(cluster.anchor, _THIRD, _make_entries(_THIRD))
    _revoked(cluster)
    cluster.certify(_THIRD, is_listed=False)


def _foreign(cluster):
    _removed(cluster)
    for number in (1, 2, 3):
        cluster.certify(f"kafka{number}.fake.test", is_listed=False)


_LIVE = f"broker 4 at {_FOURTH} holds replicas, but is not in the inventory"
_DOWN = "broker 4 is down and holds replicas, but is not in the inventory"
_FOREIGN = "do not have that cluster's ID"
_GONE = "kafka3: was removed and revoked"
_PLAIN = {
    "site": (0, ""), "unlock": (0, _STARTS), "renewal": (0, f"{_RENEWS}3"),
    "status": ("service.stopped", "strongbox run unlock"),
}  # fmt: skip
#: For a deploy, its exit code and a part of its output. For status, its first finding and a part
#: of that fix. What a row leaves out is as for a member.
_TABLE = {
    _member: {},
    _disabled_member: {},
    _drained: {
        "site": (0, "this run brings its broker back"), "unlock": (0, ""), "renewal": (0, ""),
        "status": ("host.drained", "remove it from the inventory"),
    },
    _undeclared: {
        "site": (1, _LIVE), "renewal": (1, f"not renewed: {_LIVE}"),
        "status": ("host.undeclared", "put it back"),
    },
    _undeclared_and_down: {
        "site": (1, _DOWN), "renewal": (1, f"not renewed: {_DOWN}"),
        "status": ("host.undeclared", "put it back"),
    },
    _unknown: {
        "site": (1, _LIVE), "renewal": (1, f"not renewed: {_LIVE}"),
        "status": ("host.undeclared", "git pull"),
    },
    _removed: {"site": (0, _REVOKES)},
    _revoked: {
        "site": (1, _GONE), "unlock": (1, _GONE), "renewal": (1, f"not renewed: @fake/{_GONE}"),
        "status": ("host.revoked", "git pull"),
    },
    _redeclared: {
        "site": (0, "admits a host of that name again"), "unlock": (1, _GONE),
        "renewal": (1, f"not renewed: @fake/{_GONE}"),
        "status": ("host.revoked", "remove it from the inventory"),
    },
    _foreign: {
        "site": (1, _FOREIGN),
        "status": ("folder.foreign", "its own common_cluster"),
    },
}  # fmt: skip


@pytest.fixture
def cluster(inventory, tmp_path):
    return _Cluster(inventory, tmp_path / "ca")


@pytest.fixture
def run(cluster, pyinfra, tmp_path):
    def run(command, *options):
        cluster.record()
        if command == "status":
            return pyinfra(cluster.inventory, "--json", before=_STATUS)
        (tmp_path / "steps.py").write_text(_SITE)
        deploys = {"site": tmp_path / "steps.py", "renewal": "deploys/rotate_certs.py"}
        deploy = deploys.get(command, f"deploys/{command.removeprefix('whole ')}.py")
        return pyinfra(cluster.inventory, str(deploy), "--dry", *options)

    return run


@pytest.mark.parametrize("command", _PLAIN)
@pytest.mark.parametrize("prepare", _TABLE, ids=lambda it: it.__name__[1:])
def test_each_command_treats_each_class_of_host(cluster, run, prepare, command):
    prepare(cluster)
    expected, text = (_PLAIN | _TABLE[prepare])[command]
    result = run(command)
    if command == "status":
        status = json.loads(result.stdout)
        assert (result.returncode, status["findings"][0]["id"]) == (2, expected)
        assert text in status["findings"][0]["fix"]
        assert ("are not revoked" in str(status["notes"])) == (prepare is _removed)
    else:
        output = ended(result, expected, text)
    is_served = prepare not in (_drained, _revoked, _redeclared)
    if command == "status":
        assert any(it["id"] == "service.stopped" for it in status["findings"]) == is_served
    elif command == "site":
        assert (_REVOKES in output) == (prepare is _removed)
    elif command == "unlock":
        assert (_STARTS in output) == is_served
    else:
        renewed = {*re.findall(rf"{_RENEWS}(\d)", output)}
        assert renewed == ({"1", "2", "3"} if is_served else {"1", "2"})


@pytest.mark.parametrize(
    ("prepare", "words", "reason"),
    [
        (_foreign, ["whole site"], _FOREIGN),
        (_revoked, ["renewal", "--data", "rotate=leaf"], _GONE),
        (_redeclared, ["renewal", "--data", "rotate=ca"], _GONE),
        (_revoked, ["unlock", "--data", f"custody_stale_confirm={CLUSTER}"], _GONE),
        (_revoked, ["unlock", "--data", f"volumes_snapshot_confirm={CLUSTER}"], _GONE),
    ],
)
def test_other_runs_are_refused_too(cluster, run, prepare, words, reason):
    prepare(cluster)
    ended(run(*words), 1, reason, "Nothing was changed")


_REFUSED = (1, _GONE, "Nothing was changed on any host")
#: How each packaged deploy ends for a revoked host: its exit code and parts of its output.
_DEPLOYS = {
    "access": _REFUSED,
    "adopt": _REFUSED,
    "connectors": _REFUSED,
    "ebs": _REFUSED,
    "ebs_reencrypt": _REFUSED,
    "erase_volumes": (1, "nothing is erased without"),  # it goes on, and sends no key
    "heap_dump": _REFUSED,
    "migrate_to_kraft": _REFUSED,
    "move_partitions": _REFUSED,
    "patch_hosts": _REFUSED,
    "prove": _REFUSED,
    "reencrypt_volumes": _REFUSED,
    "restore_header": _REFUSED,
    "rotate_certs": (1, f"not renewed: @fake/{_GONE}"),
    "rotate_volume_keys": _REFUSED,
    "site": _REFUSED,
    "try_keys": _REFUSED,
    "unlock": _REFUSED,
    "verify": (1, "Report: "),  # it sends no secret; recorded hosts leave its checks unknown
}


def test_table_has_every_packaged_deploy():
    assert _DEPLOYS.keys() == {path.stem for path in list_packaged_deploys().values()}


@pytest.mark.parametrize("deploy", _DEPLOYS)
def test_each_deploy_treats_a_revoked_host(cluster, pyinfra, tmp_path, deploy):
    """`site` would admit a host that the folder itself has revoked."""
    (_revoked if deploy == "site" else _redeclared)(cluster)
    cluster.record()
    options = ["-y"] if deploy in ("prove", "verify") else ["--dry"]
    if deploy == "prove":
        cluster.inventory.everywhere(evidence_allow_crashes=True)
        options += ["--data", f"evidence_prove={CLUSTER}"]
    if deploy == "migrate_to_kraft":
        zookeepers = cluster.inventory.groups["zookeepers"]
        controllers(101, 102, 103)(cluster.inventory)
        cluster.inventory.groups["zookeepers"] = zookeepers
        for _, data in cluster.inventory.groups["controllers"]:
            data["fake_responses"] = {".probe_properties_file": answer({})}
    cluster.inventory.everywhere(common_cluster=CLUSTER, evidence_dir=str(tmp_path / "evidence"))
    ended(pyinfra(cluster.inventory, f"deploys/{deploy}.py", *options), *_DEPLOYS[deploy])


@pytest.mark.parametrize("prepare", [_revoked, _redeclared])
@pytest.mark.parametrize("imported", ["", "erase_volumes", "rotate_certs"])
def test_operators_own_steps_reach_no_revoked_host(cluster, pyinfra, tmp_path, prepare, imported):
    prepare(cluster)
    cluster.record()
    own = "from strongbox.runtime.deploy_startup import begin_deploy\nbegin_deploy()\n"
    own += imported and f"from strongbox.deploys import {imported}"
    (tmp_path / "own.py").write_text(own)
    ended(pyinfra(cluster.inventory, str(tmp_path / "own.py"), "--dry"), *_REFUSED)


def test_confirmation_of_a_stale_folder_only_opens_a_revoked_hosts_volumes(cluster, run):
    _redeclared(cluster)
    ended(run("connectors", "--data", f"custody_stale_confirm={CLUSTER}"), *_REFUSED)


def test_revoked_broker_can_be_drained(cluster, run):
    _redeclared(cluster)
    result = run("move_partitions", "--data", "move_off=@fake/kafka3")
    assert _GONE not in result.stderr and "could not query the brokers" in result.stderr


def _report_cluster_id(cluster, cluster_id, **state):
    for number in (1, 2, 3):
        service = cluster.differences[f"kafka{number}"].setdefault("service", {})
        service.update(state, cluster_id=cluster_id)


def test_site_records_the_clusters_id_and_refuses_a_cluster_with_another(
    cluster, run, pyinfra, tmp_path
):
    _report_cluster_id(cluster, "production")
    ended(run("site"), 0)
    assert not trust_anchor.read_list(cluster.anchor, "cluster", "id")
    ended(pyinfra(cluster.inventory, str(tmp_path / "steps.py"), "-y"), 0, "strongbox schedule")
    assert trust_anchor.read_list(cluster.anchor, "cluster", "id") == {"production"}
    _removed(cluster)
    ended(run("site"), 0, _REVOKES)
    _report_cluster_id(cluster, "staging")
    ended(run("site"), 1, _FOREIGN, "Nothing was changed")
    assert json.loads(run("status").stdout)["findings"][0]["id"] == "folder.foreign"


def test_new_hosts_with_the_names_of_another_clusters_revoke_none_of_it(cluster, run):
    _removed(cluster)
    _report_cluster_id(
        cluster, "", running=False, enabled=False, has_data=False, is_queryable=False
    )
    ended(run("site"), 1, _FOREIGN, "Nothing was changed")


def test_revoked_subject_gets_no_new_certificate_from_site(cluster, run):
    subject = cluster.hosts["@fake/kafka3"].stores[_CLIENT].spec.subject.rfc4514_string()
    cluster.revocations = tuple(str(it) for it in _make_entries(_THIRD) if it.subject == subject)
    ended(run("site"), 1, f"{subject} was revoked", "Nothing was changed")


def test_status_of_an_outdated_clone_names_the_removal_once(cluster, pyinfra, tmp_path):
    (tmp_path / "config.py").symlink_to(PROJECT / "config.py")
    cluster.inventory.write(tmp_path)
    git(tmp_path, "init")
    commit_all(tmp_path)
    record = vars(deployed_commit._inspect_folder(tmp_path).head) | {"edited_in": "d" * 16}
    cluster.differences["kafka1"]["record"] = record

    def read_status():
        cluster.record()
        return ended(pyinfra(cluster.inventory, before=_STATUS, cwd=tmp_path), 2)

    assert "another clone had not committed" in read_status()
    _revoked(cluster)
    output = read_status()
    assert _GONE in output and "another clone had not" not in output and "is revoked" not in output


def test_patching_leaves_a_drained_broker_stopped(cluster, run):
    _drained(cluster)
    output = ended(run("patch_hosts"), 0, "Packages on @fake/kafka1")
    assert "Packages on @fake/kafka3" not in output and _STARTS not in output


def test_printed_option_unlocks_the_other_hosts(cluster, run):
    _revoked(cluster)
    option = re.search(r"skip_hosts=\S+", ended(run("unlock"), 1))[0]
    ended(run("unlock", "--data", option), 0)


def test_host_that_returns_is_unlocked_with_the_confirmation(cluster, run):
    _redeclared(cluster)
    ended(run("unlock", "--data", f"custody_stale_confirm={CLUSTER}"), 0, _STARTS)


def test_name_that_an_earlier_release_has_reused_is_a_member(cluster, run):
    _redeclared(cluster)
    for number in (1, 2):
        cluster.certify(f"kafka{number}.fake.test", is_listed=False)
    ended(run("unlock"), 0, _STARTS)


def test_only_host_may_move_its_volumes_to_another_name(cluster, run):
    _foreign(cluster)
    cluster.inventory.data("kafka1")["volumes_host"] = _FOURTH
    ended(run("site"), 0, _REVOKES)


def test_new_broker_is_not_taken_for_a_drained_one(cluster, run):
    _drained(cluster)
    cluster.differences["kafka3"]["service"]["has_data"] = False
    assert json.loads(run("status").stdout)["findings"][0]["id"] == "service.absent"
    assert "being removed" not in ended(run("site"), 0)


def test_disabled_broker_is_not_called_drained_while_kafka_is_down(cluster, run):
    _disabled_member(cluster)
    for name in ("kafka1", "kafka2"):
        cluster.differences[name]["service"] = {"running": False}
    cluster.live = {}
    assert "erase" not in run("status").stdout
    assert "erase" not in ended(run("unlock"), 1, "left out: @fake/kafka3", _STARTS)


def test_host_that_alone_claims_a_revocation_is_named_and_can_be_skipped(cluster, run):
    _revoked(cluster)
    cluster.record()
    claim = json.loads(cluster._stores("@fake/kafka1")[0])["answer"]
    cluster.revocations, cluster.differences["kafka1"]["stores"] = (), claim
    ended(run("unlock"), 1, _GONE, "(it is listed on @fake/kafka1)")
    ended(run("unlock", "--data", "skip_hosts=@fake/kafka1"), 0, _STARTS)


def test_unlock_does_not_advise_site_while_a_broker_is_being_removed(cluster, pyinfra):
    _drained(cluster)
    cluster.record()
    output = ended(pyinfra(cluster.inventory, "deploys/unlock.py", "-y"), 0, "is being removed")
    assert output.count("strongbox run site") == 1  # as the removal's last step


def test_move_off_of_an_undeclared_broker_suggests_no_other_one(cluster, run):
    result = run("move_partitions", "--data", "move_off=@fake/kafka4")
    assert "did you mean" not in ended(result, 1, "put it back into the inventory")


def test_status_has_the_inventory_committed_with_the_trust_anchor(cluster, pyinfra, tmp_path):
    (tmp_path / "config.py").symlink_to(PROJECT / "config.py")
    git(tmp_path, "init")
    commit_all(tmp_path)
    _removed(cluster)
    (tmp_path / "inventories").mkdir()
    (tmp_path / "inventories/hosts.py").touch()
    cluster.record()
    output = ended(pyinfra(cluster.inventory, "--json", before=_STATUS, cwd=tmp_path), 2)
    assert re.search(r"git add -- ca-trust/\S+ inventories &&", output)
