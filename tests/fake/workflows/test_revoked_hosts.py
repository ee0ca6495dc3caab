"""Revoking the certificates of hosts and connectors, on recorded hosts."""

import datetime
import re
import time
from dataclasses import replace

import pytest

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.inventory.cluster import build_cluster
from strongbox.pki import certified_hosts, revoked_certificates, revoked_hosts
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.revoked_certificates import is_certificate_revoked
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.protocol.kafka_api import ObservedQuorum, QuorumReplica
from strongbox.roles.kafka.host.partition_state import BrokerMembers
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.tls.host.clock_probe import ClockReading
from strongbox.roles.tls.host.revocation_file import HostRevocations
from strongbox.wiring import former_hosts
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, problem
from tests.support.pki.tls import CLUSTER, make_cluster
from tests.support.recorded.inventory import controllers
from tests.support.recorded.recorded_certificates import FAKE_KEYS, NOW, YEAR, Recorded

_HOUR = datetime.timedelta(hours=1)
_GONE = "kafka4.fake.test"
_LOADED = {"running": True, "stores": "a", "started_with": {"renewed": "a"}}
_CONNECTOR = {"class": "org.example.Source", "produces": ["orders"]}
_UNIT = "/etc/systemd/system/kafka.service"
_INTERNAL = "/srv/strongbox/kafka/tls/internal"


class _Cluster(Recorded):
    """Three brokers, three controllers and two workers with the connector shop."""

    def __post_init__(self):
        controllers(101, 102, 103)(self.inventory)
        self.inventory.groups["connect"] = [
            (f"@fake/w{at}", {"common_hostname": f"w{at}.fake.test"}) for at in (1, 2)
        ]
        archive = self.inventory.archive.with_name("kafka_2.13-4.4.0.tgz")
        self.inventory.archive.rename(archive)
        self.inventory.everywhere(
            kafka_archive=str(archive), kafka_archive_sha512="0" * 128,
            connectors={"shop": _CONNECTOR},
        )  # fmt: skip
        super().__post_init__()
        self.anchor = locate_anchor(self.authorities.folder, None)
        for host, base in self.leaves:
            self.issue(host, base, age=_HOUR)

    def record(self, **by_host):
        super().record()
        voters = [QuorumReplica(it, "a", 1) for it in (101, 102, 103)]
        usual = {
            "probe_broker": _LOADED, "probe_controller": _LOADED, "probe_worker": _LOADED,
            "is_locked": False, "probe_quorum": ObservedQuorum(101, voters, []),
            "read_broker_members": BrokerMembers({1: "kafka1.fake.test:9093"}, [1]),
            "uses": [], "clock": ClockReading(time.time()),
        }  # fmt: skip
        for host in self.hosts:
            name = host.removeprefix("@fake/")
            by_probe = usual | by_host.get("all", {}) | by_host.get(name, {})
            replies = self.inventory.data(name)["fake_responses"]
            state = by_probe["probe_worker" if name.startswith("w") else "probe_broker"]
            stores = replies["keystore_probe.probe_stores"]
            lists = [answer(it)[0] for it in (HostRevocations(), by_probe["uses"])]
            self.inventory.data(name)["fake_responses"] = {
                ".is_locked": [answer(by_probe["is_locked"])[0], stores[0], *answer(state)],
                ".read_host_revocations": lists + answer(by_probe["clock"]),
                ".extend_host_revocations": answer(HostRevocations(by_probe.get("after", ()))),
                ".probe_properties_file": answer({}),
                ".probe_paths": answer({_UNIT: PathState(PathKind.FILE)}),
                ".probe_quorum": answer(by_probe["probe_quorum"]),
                ".read_broker_members": by_probe.get("failure")
                or answer(by_probe["read_broker_members"]),
            } | replies

    def list_entries(self):
        return [it for own in revoked_hosts.load_revoked_hosts(self.anchor).values() for it in own]

    def is_revoked(self, leaf):
        return is_certificate_revoked(leaf.certificate, self.list_entries())

    def issue_like(self, host, suffix, age, **changes):
        """Return another certificate like one of the host's, which no keystore has."""
        stores = self.hosts[f"@fake/{host}"].stores
        (spec,) = (it.spec for base, it in stores.items() if base.endswith(suffix))
        issuer = self.authorities.generations[spec.ca_name][0]
        now = datetime.datetime.now(datetime.UTC)
        return self.keyring.issue_certificate(replace(spec, **changes), issuer, YEAR, now - age)


@pytest.fixture
def cluster(inventory, tmp_path):
    return _Cluster(inventory, tmp_path / "ca")


@pytest.fixture
def revoke(cluster, pyinfra):
    def run(words, down=(), **by_host):
        cluster.record(**by_host)
        for name in down:
            cluster.inventory.move(name, ssh_hostname="127.0.0.1", ssh_port=1)
        return pyinfra(
            cluster.inventory, *words.split(), before=("-m", "strongbox", "revoke", "-i")
        )

    return run


def _assert_unconfirmed(result):
    """A recorded host repeats its empty list, so the command must not report success."""
    ended(result, 1, "are revoked (commit ", "kafka1: lacks ", "c1: lacks ", "w1: lacks ")


def _use(leaf, address):
    certificate = leaf.certificate
    subject, serial, _ = revoked_certificates.identify_certificate(certificate)
    times = (certificate.not_valid_before_utc, certificate.not_valid_after_utc)
    start, end = (int(it.timestamp()) for it in times)
    return CertificateUse("CLIENT", subject, "CN=ca", serial, address, start, end, 0, 1)


def test_removed_host_loses_every_certificate_and_the_others_none(cluster, revoke):
    second = datetime.timedelta(seconds=1)
    own = [("kafka1", "/internal"), ("kafka1", "/client"), ("c1", "/controller"), ("w1", "/rest")]
    stolen = [cluster.issue_like(*it, second, common_name=_GONE) for it in own]
    stolen += [cluster.issue_like("w1", it, second) for it in ("/kafka", "/connector-shop")]
    plan = revoke(f"--host {_GONE} --unrecorded --dry")
    ended(plan, 0, "would be revoked: all certificates", "--rotate ca")
    assert not cluster.list_entries()
    _assert_unconfirmed(revoke(f"--host {_GONE.upper()}. --unrecorded"))
    assert all(map(cluster.is_revoked, stolen))
    assert not any(map(cluster.is_revoked, cluster.leaves.values()))
    assert not cluster.is_revoked(cluster.issue_like(*own[0], 0 * second, common_name=_GONE))
    # The clients' list does not get them.
    assert not revoked_certificates.list_known_revocations(
        cluster.authorities.folder, cluster.anchor
    )


@pytest.mark.parametrize(
    ("words", "revoked"),
    [
        ("--host @fake/kafka1", {"/internal", "/kafka", "/connector-shop"}),
        ("--host c1.fake.test", set()),
        ("--host w1.fake.test", {"/rest", "/kafka", "/connector-shop"}),
        ("--connector shop", {"/connector-shop"}),
    ],
)
def test_superseded_keeps_what_the_declared_hosts_have(cluster, revoke, words, revoked):
    stores = [
        ("kafka1", "/internal"),
        *(("w1", it) for it in ("/rest", "/kafka", "/connector-shop")),
    ]
    former = {it[1]: cluster.issue_like(*it, 2 * _HOUR) for it in stores}
    # A worker's connections outlive the renewal.
    current = cluster.leaves["@fake/w1", next(b for h, b in cluster.leaves if b.endswith("-shop"))]
    uses = [_use(it, "10.0.9.1") for it in (current, former["/connector-shop"])]
    _assert_unconfirmed(revoke(f"{words} --superseded", kafka2={"uses": uses}))
    assert {name for name, it in former.items() if cluster.is_revoked(it)} == revoked
    assert not any(map(cluster.is_revoked, cluster.leaves.values()))


def test_deleted_connector_is_revoked_once_it_is_unused_or_with_force(cluster, revoke):
    stolen = cluster.issue_like("w1", "-shop", _HOUR, common_name="old")
    used = {"uses": [_use(stolen, "192.0.2.7")]}
    ended(revoke("--connector old", kafka3=used), 1, "192.0.2.7 is connected", "--force")
    assert not cluster.list_entries()
    # The hosts confirm the entry, in whichever second the command makes it.
    subject, start = stolen.certificate.subject.rfc4514_string(), int(time.time())
    after = [str(RevocationEntry(subject, "", start + it, ("0",))) for it in range(300)]
    result = revoke("--connector old --force", all=used | {"after": after})
    ended(result, 0, f"revoked: all certificates of {subject}", "commit ")
    assert cluster.is_revoked(stolen)


def test_name_without_a_trace_is_refused_without_unrecorded(cluster, revoke, tmp_path):
    def is_refused(words, **state):
        result = revoke(f"{words} --dry", **state)
        return "no record of the name" in result.stderr and result.returncode == 1

    cluster.inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))
    report = tmp_path / "evidence" / CLUSTER / "2030-01-01T000000Z/report.json"
    report.parent.mkdir(parents=True)
    report.write_text(f'{{"subject": "CN={_GONE},OU=brokers,O={CLUSTER}"}}')
    (cluster.anchor / "header-backups/kafka5.fake.test").mkdir(parents=True)
    closed = replace(
        _use(cluster.issue_like("w1", "-shop", _HOUR, common_name="old"), ""), connections=0
    )
    assert is_refused("--host afka4.fake.test")
    assert is_refused("--connector odl", kafka1={"uses": [closed]})
    assert not is_refused(f"--host {_GONE}")
    assert not is_refused("--host kafka5.fake.test")
    assert not is_refused("--connector old", kafka1={"uses": [closed]})
    before = sorted(cluster.anchor.rglob("*"))
    ended(revoke("--host afka4.fake.test"), 1, "add --unrecorded")
    assert sorted(cluster.anchor.rglob("*")) == before
    for words in ("--host afka4.fake.test", "--connector odl"):
        ended(revoke(f"{words} --unrecorded --dry"), 0, "would be revoked")


def test_pin_of_a_removed_host_is_named_unless_it_is_inherited(cluster, revoke):
    pin = cluster.anchor / f"hosts/{_GONE}.pem"
    pin.parent.mkdir(parents=True)
    pin.touch()
    assert "no record" not in ended(revoke(f"--host {_GONE} --dry"), 0, f"delete {pin}")
    cluster.inventory.data("kafka3")["volumes_host"] = _GONE
    assert "still enrolled" not in ended(revoke(f"--host {_GONE} --unrecorded --dry"), 0)


_OTHER_VOTER = ObservedQuorum(101, [QuorumReplica(104, "a", 1)], [])
_RENEWED = "--host kafka1.fake.test --superseded"
_REFUSALS = [
    ("--host kafka1.fake.test", {}, "the cluster needs its certificates"),
    (f"--host {_GONE} --superseded", {}, "leave out --superseded"),
    ("--host kafka4", {}, f"such as {_GONE}"),
    ("--host 10.0.5.4", {}, "is not a host name"),
    ("--host a,OU=b", {}, "is not a host name"),
    (f"--host {_GONE} --serial 1", {}, "exclude each other"),
    (f"--host {_GONE} --lift", {}, "cannot be lifted"),
    ("orders --force", {}, "add --host or --connector"),
    ("--connector shop", {}, "add --superseded"),
    ("--connector connect", {}, "add --superseded"),
    ("--connector shpo --superseded", {}, "no connector shpo is declared"),
    ("--connector orders", {}, "an application has a certificate"),
    ("shop --superseded", {}, "--connector shop --superseded"),
    (_RENEWED, {"down": ["kafka1"]}, "make it reachable"),
    (f"{_RENEWED} --skip-hosts kafka1 --force", {"down": ["kafka1"]}, "make it reachable"),
    ("--connector shop --superseded --skip-hosts w2", {"down": ["w2"]}, "that w2 needs"),
    (f"--host {_GONE}", {"down": ["w2"]}, "--skip-hosts w2"),
    (_RENEWED, {"kafka1": {"is_locked": True}}, "a deploy is running"),
    (_RENEWED, {"kafka1": {"probe_broker": _LOADED | {"stores": "b"}}}, "has not loaded"),
    (_RENEWED, {"all": {"clock": ClockReading(time.time() - 9000)}}, "this machine's clock"),
    (f"--host {_GONE}", {"all": {"probe_quorum": _OTHER_VOTER}}, "the KRaft voter 104"),
    (f"--host {_GONE}", {"all": {"failure": problem("down")}}, "could not be listed"),
    (
        f"--host {_GONE}",
        {"all": {"read_broker_members": BrokerMembers({4: f"{_GONE}:9093"}, [])}},
        "still the live broker 4",
    ),
]


@pytest.mark.parametrize(("words", "state", "reason"), _REFUSALS, ids=[it[2] for it in _REFUSALS])
def test_refusal_records_nothing(cluster, revoke, words, state, reason):
    cluster.give("orders")
    ended(revoke(words, **state), 1, reason)
    assert not cluster.list_entries()


def test_host_cannot_have_a_missing_or_foreign_certificate_kept(cluster, revoke):
    key = ("@fake/kafka1", _INTERNAL)
    spec, (cas, keyring) = cluster.hosts[key[0]].stores[_INTERNAL].spec, make_cluster(NOW)
    forged = keyring.issue_certificate(spec, cas.generations[spec.ca_name][0], YEAR, NOW)
    for leaf in (forged, cluster.leaves["@fake/kafka2", _INTERNAL]):
        cluster.leaves[key] = leaf
        ended(revoke(_RENEWED), 1, "is not its certificate")
    del cluster.leaves[key]
    ended(revoke(_RENEWED), 1, "has no readable keystore")
    assert not cluster.list_entries()


def test_shared_certificates_stay_if_a_worker_is_skipped_or_an_application_has_one(cluster, revoke):
    cluster.inventory.everywhere(connectors={"shop": _CONNECTOR | {"same_as_certificate": True}})
    plan = revoke(f"--host {_GONE} --unrecorded --dry")
    output = ended(plan, 0, "an application shares it", "of CN=connect,")
    assert "of CN=shop" not in output
    ended(revoke("--connector shop --superseded"), 1, "--rotate-ca clients")
    result = revoke(f"--host {_GONE} --unrecorded --dry --skip-hosts w2", down=["w2"])
    assert "of CN=connect," not in ended(result, 0, f"of CN={_GONE}", "when w2 is back")


def test_zookeeper_is_named_and_its_shared_subject_is_refused(inventory, tmp_path, pyinfra):
    def revoke(*words):
        return pyinfra(inventory, "--host", *words, before=("-m", "strongbox", "revoke", "-i"))

    Recorded(inventory, tmp_path / "ca")
    ended(revoke("brokers", "--unrecorded"), 1, "share a certificate")
    ended(revoke(_GONE, "--unrecorded", "--dry", "--force"), 0, "until the zookeeper CA is rotated")


def test_run_delivers_the_entries_and_replaces_a_revoked_keystore(inventory, tmp_path, pyinfra):
    def plan():
        """The plan is printed before the services' states are read, which are not recorded."""
        return ended(pyinfra(inventory, "deploys/rotate_certs.py", "--dry", "-v"), 1)

    def revoke_before(seconds):
        subject = f"CN=kafka1.fake.test,OU=brokers,O={CLUSTER}"
        entry = RevocationEntry(subject, "", int(seconds), ("0",))
        revoked_hosts.add_revoked_host(anchor, "kafka1.fake.test", [entry])

    recorded = Recorded(inventory, tmp_path / "ca")
    recorded.issue("@fake/kafka1", _INTERNAL, age=_HOUR)
    recorded.record()
    anchor = locate_anchor(recorded.authorities.folder, None)
    revoke_before(NOW.timestamp() - 60)
    output = plan()
    assert output.count("lacks 1 certificate revocation") == 3
    assert re.findall(r"(?m)^issue +(\S+) +(\S+)", output) == [("@fake/kafka1", "internal")]
    assert "it is revoked" in output and "expired" not in output
    revoke_before(time.time() + 3000)
    assert "would count as older than its subject's revocation" in plan()


# The steps of site.py, as recorded hosts cannot install anything.
_STEPS = """
from pyinfra import host
from strongbox.workflows.revoke import former_hosts as steps
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context

here = get_host_context(begin_deploy(), host.name)
steps.note_replaced_host(here)
steps.list_host_certificates(here)
steps.revoke_former_certificates(here)
"""


@pytest.fixture
def site(cluster, pyinfra, tmp_path):
    def run(*options, **by_host):
        cluster.record(**by_host)
        return ended(pyinfra(cluster.inventory, str(deploy), *(options or ["-y"]), approve=True), 0)

    deploy = tmp_path / "steps.py"
    deploy.write_text(_STEPS)
    return run


def _declare(recorded):
    return build_cluster(recorded._declared(), FAKE_KEYS)


def _describe_unrevoked(recorded):
    return "\n".join(former_hosts.describe_unrevoked_hosts(_declare(recorded)))


def _list_as_holder(anchor, hostname, *subjects):
    certified_hosts.save_certified_host(
        anchor, hostname, certified_hosts.CertifiedHost({*subjects})
    )


def _remove_workers(cluster, *names):
    """Take workers out of the inventory, and return their certificates."""
    gone, groups = {f"@fake/{it}" for it in names}, cluster.inventory.groups
    groups["connect"] = [it for it in groups["connect"] if it[0] not in gone]
    if not groups["connect"]:
        del groups["connect"]
        cluster.inventory.everywhere(connectors={})
    cluster.hosts = {name: it for name, it in cluster.hosts.items() if name not in gone}
    return [cluster.leaves.pop(key) for key in [*cluster.leaves] if key[0] in gone]


def test_run_revokes_a_removed_worker_unless_it_is_dry_partial_or_outdated(
    cluster, site, pyinfra, tmp_path
):
    site("--dry")
    assert not certified_hosts.load_certified_hosts(cluster.anchor)
    assert "that was removed before" in site()  # no list shows such a host
    assert "revoke" not in site().replace(str(cluster.folder.parent), "")
    stolen = _remove_workers(cluster, "w2")
    plan = site("--dry")
    assert "TLS: revoke former certificates" in plan
    assert "removed host w2.fake.test (destructive)" in plan and ", 1 destructive" in plan
    assert "--host w2.fake.test" in site("-y", "--limit", "@fake/kafka1")
    assert "--host w2.fake.test" in site("-y", "--data", f"custody_stale_confirm={CLUSTER}")
    other = ("-y", "--data", f"common_approve={'a' * 20}")
    ended(pyinfra(cluster.inventory, str(tmp_path / "steps.py"), *other), 1, "not the approved")
    assert not cluster.list_entries()
    readiness = pyinfra(cluster.inventory, before=("-m", "strongbox", "readiness", "-i"))
    ended(readiness, 2, "Revoke the hosts that have left")
    approved = ("-y", "--data", re.search(r"common_approve=\w+", plan)[0])
    assert "may still work" in site(*approved, "--parallel", "1")  # no recorded host confirms
    assert all(map(cluster.is_revoked, stolen))
    assert not any(map(cluster.is_revoked, cluster.leaves.values()))
    assert not _describe_unrevoked(cluster)


@pytest.mark.parametrize("option", ["--data skip_hosts=@fake/kafka3", "--limit @fake/w1"])
def test_first_run_after_an_upgrade_also_lists_the_hosts_that_it_leaves_out(cluster, site, option):
    for key in [it for it in cluster.leaves if it[0] in ("@fake/w1", "@fake/w2")]:
        del cluster.leaves[key]
    assert "if w1.fake.test replaces a host" in site("-y", *option.split())
    listed = certified_hosts.load_certified_hosts(cluster.anchor)
    assert listed["kafka3.fake.test"].holds == {f"CN=kafka3.fake.test,OU=brokers,O={CLUSTER}"}
    # Otherwise its installation would count as a replacement.
    assert ("w2.fake.test" in listed) == ("--limit" not in option)


_MEMBERSHIP = """
from pyinfra.operations import server
from strongbox.runtime.membership_steps import check_members_for_site
from strongbox.runtime.deploy_startup import begin_deploy

check_members_for_site(begin_deploy())
server.shell(name="Start ZooKeeper", commands=["true"])
"""


def test_broker_that_hangs_when_asked_for_the_members_stops_no_run(cluster, pyinfra, tmp_path):
    late = {"success": False, "stderr": "no result within the time limit of 30 s"}
    cluster.record(all={"failure": late})
    cluster.inventory.data("kafka1")["fake_responses"][".probe_broker"] = answer(_LOADED)
    deploy = tmp_path / "steps.py"
    deploy.write_text(_MEMBERSHIP)
    ended(pyinfra(cluster.inventory, str(deploy), "-y"), 0, "Start ZooKeeper [all")


def test_first_installation_advises_no_revocation(cluster, site):
    cluster.leaves.clear()
    assert "strongbox revoke" not in site()


def test_run_spares_a_removed_worker_that_is_still_connected(cluster, site):
    site()
    uses = [_use(it, "10.0.9.2") for it in _remove_workers(cluster, "w2")]
    for mode in ("--dry", "-y"):
        output = site(mode, kafka2={"uses": uses})
        assert "10.0.9.2 is connected" in output and "(destructive)" not in output
    assert not cluster.list_entries()


def test_run_spares_a_stopped_worker_that_only_a_newer_folder_has(cluster, site):
    site()
    (own,) = (
        it for key, it in cluster.leaves.items() if key[0] == "@fake/w2" and "-shop" in key[1]
    )
    _remove_workers(cluster, "w2")
    newer = cluster.issue_like("w1", "-shop", _HOUR)
    uses = [replace(_use(*it), connections=0) for it in ((own, "10.0.9.2"), (newer, "10.0.9.3"))]
    assert "more workers than have left" in site(kafka2={"uses": uses})
    assert not cluster.list_entries()
    site(kafka2={"uses": uses[:1]})
    assert cluster.is_revoked(own)


def test_host_whose_first_run_stops_at_its_keystores_is_revoked_after_its_removal(
    cluster, site, tmp_path
):
    stolen = [cluster.leaves.pop(it) for it in [*cluster.leaves] if it[0] == "@fake/w2"]
    _list_as_holder(
        cluster.anchor, "kafka1.fake.test", f"CN=kafka1.fake.test,OU=brokers,O={CLUSTER}"
    )
    (tmp_path / "steps.py").write_text(_STEPS.partition("steps.list_host")[0])
    site()
    (tmp_path / "steps.py").write_text(_STEPS)
    assert "replaced" not in site("--dry")  # repeating the run revokes nothing
    _remove_workers(cluster, "w2")
    site()
    assert all(map(cluster.is_revoked, stolen))


def test_run_spares_a_host_that_an_outdated_clone_never_knew(cluster, site):
    _remove_workers(cluster, "w2")
    site()
    assert not cluster.list_entries() and not _describe_unrevoked(cluster)


@pytest.mark.parametrize(
    ("state", "reason"),
    [
        ({"read_broker_members": BrokerMembers({}, [1, 4])}, "is down and still has replicas"),
        ({"read_broker_members": BrokerMembers({4: f"{_GONE}:9093"}, [])}, "the live broker 4"),
        ({"probe_quorum": _OTHER_VOTER}, "the KRaft voter 104"),
    ],
)
def test_run_spares_a_host_that_has_left_only_the_inventory(cluster, site, state, reason):
    _list_as_holder(cluster.anchor, _GONE, f"CN={_GONE},OU=brokers,O={CLUSTER}")
    for output in (site("--dry", all=state), site(all=state)):
        assert reason in output and "(destructive)" not in output
    assert not cluster.list_entries()
    assert _describe_unrevoked(cluster).endswith(f"--host {_GONE}")


def test_replacement_is_remembered_until_a_run_has_revoked_the_predecessor(cluster, site):
    stolen = {key: cluster.leaves.pop(key) for key in [*cluster.leaves] if key[0] == "@fake/kafka1"}
    assert "if kafka1.fake.test replaces a host" in site()  # no host was listed yet
    output = site()
    assert "has no readable keystore" in output and "(destructive)" not in output
    assert _describe_unrevoked(cluster).endswith(_RENEWED)
    for key in stolen:
        cluster.issue(*key)
    site()
    assert all(map(cluster.is_revoked, stolen.values()))
    assert not any(map(cluster.is_revoked, cluster.leaves.values()))
    assert not _describe_unrevoked(cluster)


def test_run_that_is_limited_to_a_replaced_host_revokes_its_predecessor(cluster, site):
    """As in the recovery from lost custody, which has no run on all hosts."""
    site()
    for name in ("@fake/kafka1", "@fake/kafka2"):
        stolen = {key: cluster.leaves.pop(key) for key in [*cluster.leaves] if key[0] == name}
        assert "has replaced (depends on the run) (destructive)" in site("--dry", "--limit", name)
        site("-y", "--limit", name)  # a recorded host gets no keystores in the same run
        for key in stolen:
            cluster.issue(*key)
        assert "has replaced (destructive)" not in site("-y", "--limit", "@fake/kafka3")
        assert "has replaced (destructive)" in site("-y", "--limit", name)
        assert all(map(cluster.is_revoked, stolen.values()))
    assert not any(map(cluster.is_revoked, cluster.leaves.values()))
    assert "nothing would change" in site("--dry")


def test_run_revokes_only_the_service_or_connector_that_has_left_a_host(cluster, site):
    left = {
        "kafka1": cluster.issue_like("c1", "/controller", _HOUR, common_name="kafka1.fake.test"),
        **dict.fromkeys(("w1", "w2"), cluster.issue_like("w1", "-shop", _HOUR, common_name="old")),
    }
    for name, leaf in left.items():
        _list_as_holder(
            cluster.anchor, f"{name}.fake.test", leaf.certificate.subject.rfc4514_string()
        )
    site()
    assert all(map(cluster.is_revoked, left.values())) and len(cluster.list_entries()) == 2
    assert not _describe_unrevoked(cluster)


def test_last_worker_loses_the_certificates_that_workers_share(cluster, site, revoke):
    site()
    stolen = _remove_workers(cluster, "w1", "w2")
    ended(revoke("--host w9.fake.test --unrecorded --dry"), 0, "--connector connect")
    for name in ("w1", "w2"):
        ended(revoke(f"--host {name}.fake.test"), 1, "are revoked (commit ")
    assert all(map(cluster.is_revoked, stolen))
    assert not _describe_unrevoked(cluster)


def test_former_host_of_a_zookeeper_cluster_is_reported_until_that_ca_is_retired(
    inventory, tmp_path
):
    recorded = Recorded(inventory, tmp_path / "ca")
    folder = recorded.authorities.folder
    _list_as_holder(locate_anchor(folder, None), "zk4.fake.test", certified_hosts.ZOOKEEPER)
    former_hosts.record_revocation(_declare(recorded), "zk4.fake.test", [])
    (line,) = _describe_unrevoked(recorded).splitlines()
    assert "zk4.fake.test" in line and line.endswith("--rotate-ca zookeeper")
    (folder / "zookeeper-g1.crt").rename(folder / "zookeeper-g1.retired.crt")
    assert not _describe_unrevoked(recorded)
