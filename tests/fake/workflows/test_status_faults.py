"""`strongbox status` on recorded hosts, for faults that the lab cannot cause or only slowly.

Recorded hosts do not change, so a printed deploy is run with --dry, and must plan the repair.
"""

import datetime
import json
import shlex
import subprocess
import time
from dataclasses import replace

import pytest

from strongbox.custody.recovery_drill_log import record_drill_date
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.inventory.cluster import build_cluster
from strongbox.pki import certificate_profiles as profiles
from strongbox.pki import certified_hosts, issued_client_certs, revoked_certificates, revoked_hosts
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.protocol.kafka_api import ObservedQuorum
from strongbox.roles.controller.host.controller_probes import ObservedController
from strongbox.roles.hardening.files import NEEDRESTART
from strongbox.roles.tls.host.certificate_uses import CertificateUse
from strongbox.roles.volumes.header_digest_check import Pin, PinEntry
from strongbox.roles.volumes.host.block_device import MountPoint, ObservedVolumes
from strongbox.roles.volumes.names import luks_uuid
from strongbox.wiring import get_host_context
from strongbox.wiring.missed_work import list_expected_files
from strongbox.workflows.status import pending_work
from tests.fake.conftest import PROJECT, ended, forked_run
from tests.support.cluster.git_clones import commit_all, git
from tests.support.disks.volumes import DEVICE, EBS, EMPTY
from tests.support.hosts.call_replies import answer
from tests.support.pki.ca_directory import anchor_of
from tests.support.pki.tls import CLUSTER
from tests.support.recorded.recorded_certificates import FAKE_KEYS, NOW
from tests.support.recorded.status import HealthyHosts
from tests.support.roles.volumes.plan import EBS_READY
from tests.support.scenarios import status_faults as table
from tests.support.scenarios.status_faults import FAULTS

_HOUR = datetime.timedelta(hours=1)
_RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
_ENTRY = revoked_certificates.RevocationEntry(f"CN=kafka9.fake.test,OU=brokers,O={CLUSTER}", "b2")
_SIZE = {"device": DEVICE, "min_gib": 9.0, "max_gib": 11.0}


@pytest.fixture
def hosts(inventory, tmp_path):
    return HealthyHosts(inventory, tmp_path / "ca")


@pytest.fixture
def status(hosts, pyinfra):
    def run(code=2, cwd=PROJECT, part="findings"):
        hosts.record()
        result = pyinfra(hosts.inventory, "--json", before=("-m", "strongbox", "status"), cwd=cwd)
        ended(result, code)
        return json.loads(result.stdout)[part]

    return run


@pytest.fixture
def plan_fix(ready, tmp_path):
    """Return the output of a dry run of the fix that a fault's finding has."""

    def run(name, findings):
        (command,) = table.select_commands(FAULTS[name], table.find_finding(FAULTS[name], findings))
        return ended(forked_run(ready, tmp_path, [*shlex.split(command), "--dry"]), 0)

    return run


def test_wrong_clock_is_named(hosts, status):
    hosts.differences["kafka2"]["ahead_s"] = 200
    assert [it["severity"] for it in status(0)] == ["note"]
    hosts.differences["kafka2"]["ahead_s"] = -7200
    (finding,) = status()
    assert (finding["id"], finding["hosts"]) == ("clock.host", ["@fake/kafka2"])
    for own in hosts.differences.values():
        own["ahead_s"] = -7200
    (finding,) = status()
    assert (finding["id"], finding["severity"]) == ("clock.operator", "critical")
    assert "ahead of" in finding["problem"]


@pytest.mark.parametrize("state", ["running", "crash loop", "unreadable"])
def test_failed_disk_is_named_whatever_its_host_does(hosts, status, state):
    failures = FAULTS["failed disk"].observed.hosts[4].disk_failures
    own = {"disk_failures": tuple(failures)}
    if state == "crash loop":
        own |= {"running": False, "under_way": True}
    hosts.differences["kafka2"]["service"] = own
    if state == "unreadable":
        hosts.differences["kafka2"]["volumes"] = "no reply of this type"
        hosts.differences["kafka2"]["disk_failures"] = failures
    finding = status()[0]
    assert (finding["id"], finding["hosts"]) == ("disk.failed", ["@fake/kafka2"])
    assert "/srv/a (/dev/b)" in finding["problem"] and "Input/output error" in finding["problem"]


@pytest.mark.parametrize("is_readable", [True, False])
def test_hung_disk_is_the_only_cause_whatever_its_host_does(hosts, status, is_readable):
    failures = FAULTS["hung disk"].observed.hosts[4].disk_failures
    own = hosts.differences["kafka2"]
    own["service"] = {"disk_failures": tuple(failures), "silent": True}
    if not is_readable:
        own |= {"volumes": "no reply of this type", "disk_failures": failures}
    hosts.lagging = hosts.replicas[1:2]
    cause, effect = status()
    assert (cause["id"], cause["severity"]) == ("disk.hung", "critical")
    assert cause["hosts"] == ["@fake/kafka2"] and "/srv/a (/dev/b)" in cause["problem"]
    assert "dmesg" in cause["fix"] and "returns by itself" in cause["fix"]
    assert (effect["id"], effect["fix"]) == ("partitions.under-replicated", "")


def test_revoked_certificate_that_gets_in_is_critical(hosts, status, plan_fix, pyinfra):
    hosts.give("demo")
    subject, start = f"CN=demo,OU=clients,O={CLUSTER}", int(NOW.timestamp()) - 86400
    entry = revoked_certificates.RevocationEntry(subject, "a1")
    revoked_certificates.add_revoked_certificates(anchor_of(hosts.authorities.folder), [entry])
    for own in hosts.differences.values():
        own["stores"] = {"revocations": {"entries": [str(entry)]}}
    use = CertificateUse(
        "CLIENT", subject, "CN=CA", "a1", "", start, start + 10**7, start * 1000, 1
    )
    hosts.differences["kafka3"]["stores"] = {"uses": [use]}
    findings = status()
    assert [(it["id"], it["severity"], it["hosts"]) for it in findings] == [
        ("revocation.in_use", "critical", ["@fake/kafka3"]),
        ("revocation.missed", "critical", ["@fake/kafka3"]),
    ]
    assert "lacks 1 certificate" in plan_fix("host that returns after a revocation", findings)
    listed = pyinfra(hosts.inventory, "--json", before=("-m", "strongbox", "certs"))
    ended(listed, 2)
    assert [it["problem"] for it in json.loads(listed.stdout)["in_use"]] == ["revoked"]


def test_certificate_from_a_wrong_clock_is_revoked_with_the_printed_command(
    hosts, pyinfra, ready, tmp_path
):
    hosts.give("demo")
    (record,) = issued_client_certs.load_issued_cert_records(hosts.authorities.folder)
    spec = profiles.client(CLUSTER, "demo")
    for hours in (2, 3):
        issuer, later = hosts.authorities.generations[spec.ca_name][0], NOW + hours * _HOUR
        leaf = hosts.keyring.issue_certificate(spec, issuer, 2400 * _HOUR, later)
        postdated = replace(record, certificate=leaf.certificate)
        issued_client_certs.keep_as_superseded(hosts.authorities.folder, postdated)
    replies = {".read_host_revocations": answer({})[:1] + answer([])}
    hosts.inventory.everywhere(fake_responses=replies)
    revoke = ("-m", "strongbox", "revoke", "-i")
    refused = pyinfra(hosts.inventory, "demo", "--superseded", "--dry", before=revoke)
    (command,) = table.list_commands(ended(refused, 1, "is dated in the future"))
    repeated = forked_run(ready, tmp_path, [*shlex.split(command), "--dry"])
    ended(repeated, 0, f"would be revoked: certificate {leaf.certificate.serial_number:x} of demo")


def test_keystore_that_differs_from_the_folder_is_noted(hosts, status):
    hosts.inventory.data("kafka3")["tls_extra_names"] = ["more.fake.test"]
    (finding,) = status(0)
    assert (finding["id"], finding["hosts"]) == ("certificate.outdated", ["@fake/kafka3"])
    assert "+DNS:more.fake.test" in finding["problem"]


def test_missing_truststore_and_undeclared_trusted_ca_are_warnings(hosts, status):
    for name in ("kafka1", "kafka2"):
        stores = json.loads(hosts._stores(f"@fake/{name}")[0])["answer"]["stores"]
        store = next(iter(stores.values()))
        store["trusted"] = store["trusted"] + store["chain"] if name == "kafka1" else ""
        hosts.differences[name]["stores"] = {"stores": stores}
    assert [(it["id"], it["severity"]) for it in status()] == [
        ("certificate.outdated", "warning")
    ] * 2


def test_lost_store_is_the_first_finding_of_a_service_that_is_down(hosts, status):
    def lose(name, part, **service):
        stores = json.loads(hosts._stores(f"@fake/{name}")[0])["answer"]["stores"]
        next(it for base, it in stores.items() if base.endswith("/client"))[part] = ""
        hosts.differences[name] = {"stores": {"stores": stores}, "service": service}

    lose("kafka1", "trusted", stores="changed")  # a damaged file
    lose("kafka2", "chain", running=False)
    lose("kafka3", "trusted", silent=True, is_queryable=False)
    hosts.differences["zk1"]["service"] = {"stores": "changed", "is_queryable": False}
    findings = status()
    keystore, truststore = findings[:2]
    assert "kafka cannot start: its keystore" in keystore["problem"]
    assert "client-trust.pem is missing" in truststore["problem"]
    assert [(it["severity"], it["hosts"]) for it in findings[:2]] == [
        ("critical", ["@fake/kafka2"]),
        ("critical", ["@fake/kafka3"]),
    ]
    assert "site" in truststore["fix"] and "unlock" not in str(findings)
    assert [it for it in findings if "@fake/kafka3" in it["hosts"]] == [truststore]
    assert "new certificates" not in str(findings)


def test_another_hosts_certificate_is_a_warning(hosts, status):
    stores = json.loads(hosts._stores("@fake/kafka2")[0])["answer"]["stores"]
    hosts.differences["kafka1"]["stores"] = {"stores": stores}
    assert {(it["id"], it["severity"]) for it in status()} == {("certificate.outdated", "warning")}


# Recorded replies do not change. Here, kafka1 and kafka2 reload late, and kafka3 and zk1 never.
_RELOADING = """
from dataclasses import replace
from strongbox.cli import main
from strongbox.workflows.status import observation as query

def observe(host, *arguments, read=query._observe, asked=[]):
    seen = read(host, *arguments)
    asked.append(name := host.name.removeprefix("@fake/"))
    is_early = asked.count(name) < 3
    if name == "kafka3" or name == "kafka1" and is_early:
        lagging = replace(seen.stores.revocations, lagging=("kafka",))
        return replace(seen, stores=replace(seen.stores, revocations=lagging))
    if name == "zk1" or name == "kafka2" and is_early:
        changed = {unit: replace(it, stores=str(len(asked))) for unit, it in seen.services.items()}
        return replace(seen, services=changed)
    return seen

query._observe, query.poll = observe, lambda *_: range(4)
main()
"""


def test_only_servers_that_do_not_reload_in_time_are_reported(hosts, pyinfra):
    hosts.record()
    result = pyinfra(hosts.inventory, "--json", before=("-c", _RELOADING, "status"))
    ended(result, 2)
    findings = json.loads(result.stdout)["findings"]
    assert [(it["id"], it["hosts"]) for it in findings] == [
        ("revocation.unenforced", ["@fake/kafka3"]),
        ("rotation.unloaded", ["@fake/zk1"]),
    ]
    assert "sudo systemctl stop kafka;" in findings[0]["fix"]


# A replica and a ZooKeeper server are out of sync in their first replies.
_FLAPPING = """
from dataclasses import replace
from strongbox.cli import main
from strongbox.workflows.status import observation as query

def observe(host, *arguments, read=query._observe, lags=iter(range({replies}))):
    seen = read(host, *arguments)
    if host.name == "@fake/zk2" and next(lags, None) is not None:
        state = seen.services["zookeeper"]
        state = replace(state, answer=state.answer.replace("broadcast", "synchronization"))
        return replace(seen, services=dict(zookeeper=state))
    return seen

def report(reply, build=query.build_cluster_report, lags=iter(range({replies}))):
    if next(lags, None) is not None:
        reply.topics[0].partitions[0].isr.remove(3)
    return build(reply)

query._observe, query.build_cluster_report, query.poll = observe, report, lambda *_: range(3)
main()
"""


@pytest.mark.parametrize(
    ("replies", "stopped", "expected"),
    [
        (2, [], set()),
        (3, [], {"quorum.degraded", "partitions.under-replicated"}),
        (
            1,
            ["zk2", "kafka3"],
            {"service.stopped", "quorum.degraded", "partitions.under-replicated"},
        ),
    ],
)
def test_lag_is_reported_if_it_lasts_or_has_a_cause(hosts, pyinfra, replies, stopped, expected):
    for name in stopped:
        hosts.differences[name]["service"] = {"running": False}
    hosts.record()
    script = _FLAPPING.format(replies=replies)
    result = pyinfra(hosts.inventory, "--json", before=("-c", script, "status"))
    ended(result, 2 if expected else 0)
    assert {it["id"] for it in json.loads(result.stdout)["findings"]} == expected


@pytest.mark.parametrize(("added", "code"), [(3, 0), (2, 2)])
def test_replica_that_a_reassignment_adds_may_be_out_of_sync(hosts, pyinfra, added, code):
    hosts.record()
    replies = hosts.inventory.data("kafka1")["fake_responses"]
    replies[".list_added_replicas"] = answer({"orders-0": [added]})
    script = _FLAPPING.format(replies=3).replace("@fake/zk2", "none")
    ended(pyinfra(hosts.inventory, before=("-c", script, "status")), code)


def test_replacement_of_keys_that_has_not_reached_a_host_is_not_healthy(hosts, status):
    for host, base in [*hosts.leaves]:
        hosts.issue(host, base, age=datetime.timedelta(days=2))
    line = f"kafka3.fake.test cluster {int(time.time()) - 3600}"
    hosts.differences["kafka1"]["stores"] = {"missed_renewals": [line]}
    assert [(it["id"], it["hosts"]) for it in status()] == [("rotation.missed", ["@fake/kafka3"])]


def test_topic_size_is_shown_until_the_brokers_have_restarted(hosts, status):
    topic = {"partitions": 1, "settings": {"max.message.bytes": 900_000_000}}
    hosts.inventory.everywhere(access_topics={"large": topic})
    (finding,) = status(0)
    assert table.find_finding(FAULTS["larger messages"], [finding])
    hosts.record_configuration()
    assert status(0) == []


def test_restored_disks_are_opened_before_site_is_advised(hosts, status):
    main = _SIZE | {"encryption": "ebs", "ebs_volume": EBS}
    entry = revoked_certificates.RevocationEntry(f"CN=demo,OU=clients,O={CLUSTER}", "a1")
    revoked_certificates.add_revoked_certificates(anchor_of(hosts.authorities.folder), [entry])
    for number, (name, own) in enumerate(hosts.differences.items()):
        ebs = f"{EBS[:-1]}{number}"
        layout = {"main": main | {"ebs_volume": ebs}}
        hosts.inventory.data(name).update(volumes_unencrypted=False, volumes_layout=layout)
        disk = replace(
            EBS_READY, uuid=luks_uuid(CLUSTER, f"{name}.fake.test", "main"), mounted=(),
            mount_point=MountPoint(), exclusive=True, serial=ebs.replace("-", ""),
        )  # fmt: skip
        own["volumes"] = ObservedVolumes({"main": disk}, frozenset({ebs}))
        own["unit"] = PathKind.ABSENT
        own["service"] = dict.fromkeys(("running", "enabled", "has_data"), False)
    findings = status()
    assert f"--volumes-snapshot-confirm {CLUSTER}" in findings[0]["fix"]
    assert "run site" not in str(findings)


@pytest.mark.parametrize("replicas", [[1, 2, 3], [1]])
def test_wipe_is_offered_only_if_other_hosts_may_have_replicas(hosts, status, replicas):
    hosts.replicas = replicas
    hosts.inventory.data("kafka1").update(volumes_unencrypted=False, volumes_layout={"main": _SIZE})
    hosts.inventory.everywhere(custody_recipients=[_RECIPIENT])
    pin = Pin("0123456789", entries=(PinEntry("recovery", 1),))
    pins = {luks_uuid(CLUSTER, "kafka1.fake.test", "main"): pin.to_json()}
    zeroed = replace(EMPTY, header=replace(EMPTY.header, pins=pins))
    hosts.differences["kafka1"]["volumes"] = ObservedVolumes({"main": zeroed})
    hosts.differences["kafka1"]["service"] = {"running": False}
    finding = status()[0]
    assert finding["id"] == "volume.unusable" and "attach the original disk" in finding["problem"]
    for text in ("--volumes-wipe-confirm", "if other hosts have replicas"):
        assert (text in str(finding)) == (len(replicas) > 1)


@pytest.mark.parametrize("repository", [".", "ca"])
def test_files_are_shown_until_committed(hosts, status, tmp_path, repository):
    def run(script):
        subprocess.run(script, shell=True, cwd=tmp_path, check=True)

    run(f"cd {repository} && git init -q && git config user.name a && git config user.email a@b")
    (tmp_path / "config.py").symlink_to(PROJECT / "config.py")
    findings = status(0, cwd=tmp_path)
    fault = FAULTS["files to commit"]
    run(*table.select_commands(fault, table.find_finding(fault, findings)))
    assert status(0, cwd=tmp_path) == []


def test_outdated_clone_is_told_to_pull(hosts, status, tmp_path):
    (tmp_path / "config.py").symlink_to(PROJECT / "config.py")
    git(tmp_path, "init")
    commit_all(tmp_path)
    hosts.inventory.everywhere(tls_extra_names=["former.fake.test"])
    newer = {"commit": "a" * 40, "tree": "b" * 40, "authorship": "c" * 16, "committed": "9" * 10}
    hosts.differences["kafka2"]["record"] = newer
    assert {it["fix"] for it in status(0, cwd=tmp_path)} == {"git pull"}
    (note,) = status(0, cwd=tmp_path, part="notes")
    assert "this folder is out of date" in note and "kafka2 was last changed" in note


def test_outdated_file_is_noted_until_the_host_has_it(hosts, status, pyinfra):
    here = get_host_context(build_cluster(hosts._declared(), FAKE_KEYS), "@fake/kafka2")
    files = {
        it.path: PathState(PathKind.FILE, sha256=it.sha256) for it in list_expected_files(here)
    }
    path = next(it for it in files if "sysctl" in it)
    hosts.differences["kafka2"]["files"] = files | {path: PathState(PathKind.FILE, sha256="0")}
    (note,) = status(0, part="notes")
    assert note.startswith(f"@fake/kafka2: files differ from the declaration ({path}): ")
    assert "site" in note and "INVENTORY" not in note
    printed = pyinfra(hosts.inventory, before=("-m", "strongbox", "status"))
    ended(printed, 0, f"{CLUSTER}: healthy, but not as declared")
    hosts.differences["kafka2"]["files"] = files | {NEEDRESTART: PathState(PathKind.ABSENT)}
    assert status(0, part="notes") == []


def test_removed_host_is_noted_until_it_is_revoked(hosts, status, tmp_path):
    anchor = tmp_path / "ca-trust" / CLUSTER
    for name in ("kafka1", "kafka8"):
        (anchor / "header-backups" / f"{name}.fake.test").mkdir(parents=True)
    start = int(NOW.timestamp()) - 86400
    hosts.inventory.data("kafka3")["volumes_host"] = "kafka7.fake.test"

    def revoke(name, kept):
        subjects = revoked_hosts.list_own_subjects(CLUSTER, name)
        entries = [RevocationEntry(it, "", start, (kept,)) for it in subjects]
        revoked_hosts.add_revoked_host(anchor, name, entries)
        listed = [
            str(it) for own in revoked_hosts.load_revoked_hosts(anchor).values() for it in own
        ]
        for own in hosts.differences.values():
            own.setdefault("stores", {})["revocations"] = {"entries": listed}

    subjects = [f"CN=kafka{it}.fake.test,OU=brokers,O={CLUSTER}" for it in (2, 9)]
    uses = [
        CertificateUse("INTERNAL", it, "CN=CA", "a1", "", start, start + 10**7, start * 1000, 0)
        for it in subjects
    ]
    hosts.differences["kafka1"]["stores"] = {"uses": uses}
    revoke("kafka8.fake.test", "a1")  # with --superseded, before it left
    commands = [table.list_commands(it)[0] for it in status(0, part="notes")]
    assert [it.partition(" --host ")[2] for it in commands] == [
        "kafka7.fake.test",
        "kafka8.fake.test",
        "kafka9.fake.test",
    ]
    for command in commands:
        revoke(command.split()[-1], "0")
    assert status(0, part="notes") == []


def test_erasure_record_is_noted_until_the_printed_command_signs_it(hosts, status, tmp_path):
    key, signers = tmp_path / "key", tmp_path / "signers"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers.write_text("# signed since 2026-06-01\n")
    hosts.inventory.everywhere(evidence_dir=str(tmp_path), evidence_signers_file=str(signers))
    for day in ("20260531", "20260602"):
        folder = tmp_path / f"{CLUSTER}.erasures" / f"{day}T120000Z-kafka9-main"
        folder.mkdir(parents=True)
        (folder / "SHA256SUMS").write_text("sums\n")
    (note,) = status(0, part="notes")
    command = shlex.split(note.rpartition(": ")[2])
    subprocess.run([key if it == "KEY" else it for it in command], check=True)
    assert status(0, part="notes") == []


def _find_work_in_folder(hosts):
    cluster = build_cluster(hosts._declared(), FAKE_KEYS)
    return pending_work.find_work_in_folder(cluster, hosts.authorities, {})


def test_host_that_a_key_test_has_skipped_is_noted_until_it_is_tested(hosts, tmp_path):
    hosts.inventory.everywhere(custody_recipients=[_RECIPIENT])
    for name in ("kafka1", "kafka2"):
        hosts.inventory.data(name).update(volumes_unencrypted=False, volumes_layout={"main": _SIZE})
    assert _find_work_in_folder(hosts) == []
    anchor, day = tmp_path / "ca-trust" / CLUSTER, NOW.date()
    record_drill_date(anchor, [_RECIPIENT], "kafka1.fake.test/main", day)
    (note,) = _find_work_in_folder(hosts)
    assert "did not include kafka2.fake.test/main: strongbox run try-keys" in note
    record_drill_date(anchor, [_RECIPIENT], "kafka2.fake.test/main", day + 24 * _HOUR)
    assert _find_work_in_folder(hosts) == []


def test_removed_host_that_site_revokes_is_left_to_site(hosts, tmp_path):
    host = certified_hosts.CertifiedHost({f"CN=kafka9.fake.test,OU=brokers,O={CLUSTER}"})
    certified_hosts.save_certified_host(tmp_path / "ca-trust" / CLUSTER, "kafka9.fake.test", host)
    (note,) = _find_work_in_folder(hosts)
    assert note.endswith("kafka9.fake.test are not revoked: strongbox run site")


def test_retired_key_file_is_noted_after_the_move_to_a_key_service(hosts, tmp_path):
    name, (current,) = next(iter(hosts.authorities.generations.items()))
    old = replace(current, stage=RotationStage.RETIRED, key_path=tmp_path / "old.key.age")
    old.key_path.touch()
    hosts.authorities = replace(hosts.authorities, generations={name: (old, current)})
    assert _find_work_in_folder(hosts) == []
    hosts.inventory.everywhere(tls_ca_key_service={"vault": "ca", "address": "https://vault.test"})
    assert _find_work_in_folder(hosts) == [
        f"the key of {old.id} is no longer needed: remove {old.key_path}"
    ]
    old.key_path.unlink()
    assert _find_work_in_folder(hosts) == []


def test_metadata_version_is_noted_once_all_hosts_have_the_new_release():
    def find(level, **kafka1):
        seen = ObservedController(quorum=ObservedQuorum(1, [], [], level=level, newest=33))
        states = table.observe({"kafka1": kafka1}).hosts
        return pending_work.find_unfinalised_upgrade(states, [seen])

    (note,) = find(21)
    assert "sudo kafka-cli features upgrade --release-version" in note
    assert find(33) == find(21, pending_change="other software") == find(21, service="") == []
