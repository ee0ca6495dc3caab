"""A first cluster: one host with LUKS and a company's baseline, through both rotations and a power
cut. `make test` runs it. Its steps include those of docs/tutorial.md, run as they are printed."""

import ast
import json
import os
import re
import shlex
import sys

import pytest

from bench import power_cut
from lab import encrypted_message
from lab.__main__ import write_key_policy
from lab.state import READER, WRITER
from lab.summary import summarize
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.roles.redaction.settings import RedactionSettings
from tests.support.clients.undeclared_acls import remove_prepared_acls
from tests.support.cluster.run_results import changed, nothing_lost
from tests.support.disks import at_rest
from tests.support.execution.thorough import takes_long
from tests.support.manual import bundle_delivery
from tests.support.manual.tutorial import PAGE, open_shell, parse
from tests.support.scenarios import offboarding
from tests.support.scenarios.scenario import ACCESS, LEDGER, applied_deploy
from tests.support.verification.verify_runs import answers, read_newest, verify

HOST = "kafka1"
_UNITS = "systemctl is-active kafka-controller kafka || :"
# The tutorial's sections. A step runs all examples of its section.
(
    (_MAKE_LAB, _SET_VARIABLES), _ADD_APPLICATION, _GRANT_ACCESS, _SEARCH_WIRE, _SEARCH_DISK,
    _ENCRYPT, _ROTATE, _REPORT, _REBOOT, (_REMOVE_LAB,),
) = parse(PAGE.read_text()).values()  # fmt: skip


@pytest.fixture
def follow(cluster):
    """Runs an example of the tutorial in the cluster folder, and returns its output."""
    with open_shell(cluster.folder, cluster.environment()) as shell:

        def follow(example, status=0):
            output = shell.run(example, status)
            for line in re.findall(r"(?m)^strongbox .*", example.commands):
                cluster.completed |= {applied_deploy("-m", *shlex.split(line))} - {None}
            return output

        follow(_SET_VARIABLES)
        yield follow


def test_install(cluster):
    """The tutorial's first and last commands act on the clone, so this step and the fixture
    `cluster` take their place. `test_report` compares the summary of `make lab`."""
    assert _MAKE_LAB.commands == "make lab HOSTS=1\n"
    assert _REMOVE_LAB.commands == "git restore group_data/lab.py\nmake lab-down\n"
    cluster.up("--driver", "uml", "--corporate", "--hosts", "1")
    cluster.plan_and_deploy("site")
    cluster.deploy("access", messages_topics={})  # the tutorial applies their ACLs
    cluster.issue_bundles()
    for name in (WRITER, READER):
        cluster.strongbox("clients", "issue", name, "--out", str(cluster.lab.clients))
    sent = cluster.within(sys.executable, "-m", "lab.encrypted_message")
    assert sent.returncode == 0, sent.stderr
    remove_prepared_acls(cluster, encrypted_message.TOPIC)
    # The paths that the tutorial has in a clone.
    (cluster.folder / ".venv").symlink_to(sys.prefix)
    (cluster.folder / ".lab").mkdir()
    (cluster.folder / ".lab/lab").symlink_to(cluster.lab.folder)
    at_rest.assert_service_folders_are_on_luks(cluster)
    at_rest.assert_no_key_was_recorded(cluster)


def test_second_run_changes_nothing(cluster):
    pids = cluster.pids()
    assert changed(cluster.site()) == {}
    assert cluster.pids() == pids


def test_application_is_denied_until_it_has_acls(cluster, follow):
    cluster.declare(access_topics=None)  # it would override the tutorial's
    issue, check = _ADD_APPLICATION
    follow(issue)
    follow(check, status=1)
    # So does access_acls, but the ledger's client must keep its own.
    shown = re.search(r"(?m)^access_acls = (.*)", _GRANT_ACCESS[0].commands)[1]
    cluster.declare(access_acls=ACCESS["access_acls"] | ast.literal_eval(shown))
    for example in _GRANT_ACCESS:
        follow(example)


def test_wire_carries_no_plaintext(cluster, follow):
    for example in _SEARCH_WIRE:
        follow(example)


def test_broker_cannot_read_an_encrypted_message(cluster, follow):
    for example in _ENCRYPT:
        follow(example)


def test_disks_contain_no_plaintext(cluster, follow, tmp_path):
    for example in _SEARCH_DISK:
        follow(example)
    at_rest.assert_no_plaintext_on_disks(cluster, tmp_path)


def test_compression_works_on_noexec_volumes(cluster):
    """The broker decompresses batches to validate them, with native libraries that it unpacks."""
    for codec in ("gzip", "lz4", "snappy", "zstd"):
        options = ("--topic", "load", "--messages", "300", "--compression", codec)
        nothing_lost(json.loads(cluster.run(*cluster.load(*options, admin=False)).stdout))


def test_rotate_certificates(cluster, follow):
    note_serial, rotate, compare_serials = _ROTATE
    follow(note_serial)
    ports = (9093, 9094, 9096)  # INTERNAL, CLIENT and CONTROLLER
    pids, old = cluster.pids(), {port: cluster.served_certificate(HOST, port) for port in ports}
    with cluster.loses_nothing():
        follow(rotate)
    follow(compare_serials)
    for port in ports:
        assert cluster.served_certificate(HOST, port).public_key() != old[port].public_key()
    assert cluster.pids() == pids


def test_renewed_bundle_from_vault_connects(cluster, tmp_path):
    installed = tmp_path / "installed"
    delivery = bundle_delivery.declare_as_printed(installed)
    # The inventory enters the lab's network, and Vault listens on this process's loopback.
    outside = f"nsenter --net=/proc/{os.getpid()}/ns/net"
    delivery["billing"]["command"] = f"{outside} {delivery['billing']['command']}"
    cluster.declare(tls_client_delivery=delivery)
    with bundle_delivery.vault_as_printed(tmp_path, cluster.folder) as variables:

        def clients(*words, **changed):
            return cluster.python("-m", "strongbox", "clients", *words, **variables | changed)

        failed = clients("issue", "billing", VAULT_TOKEN="expired")
        assert failed.returncode == 1 and "permission denied" in failed.stderr, failed.stderr
        for expected in ("1 bundle renewed", "0 bundles renewed"):
            result = clients("renew", "--due")
            assert result.returncode == 0 and expected in result.stdout, result.stderr
        bundle_delivery.read_back_as_printed(installed, variables)
    checked = cluster.within(sys.executable, str(installed / "check.py"))
    assert checked.returncode == 0, checked.stdout
    listed = cluster.within("kcat", "-F", str(installed / "librdkafka.properties"), "-L", "-m600")
    assert "1 brokers" in listed.stdout, listed.stderr


def test_rotate_volume_keys(cluster):
    pids, old = cluster.pids(), at_rest.read_keys(cluster, HOST)
    with cluster.loses_nothing():
        cluster.plan_and_deploy("rotate_volume_keys", volumes_rotate="all")
    new = at_rest.read_keys(cluster, HOST)
    for kind in ("machine key", "recovery key"):
        assert at_rest.opens(cluster, HOST, new[kind]), kind
        assert not at_rest.opens(cluster, HOST, old[kind]), kind
    assert cluster.pids() == pids


def test_report(cluster, follow):
    write_key_policy(cluster.lab)  # as `make lab` does
    for example in _REPORT:
        follow(example)
    cluster.lab.key_policy.unlink()
    report = json.loads(read_newest(cluster))
    risks = {it["id"] for it in report["risks"]}
    inherited = {"keys-in-sudo-recordings", "former-sidecar-keys", "skipped-upgrade-steps"}
    assert not risks & {*inherited, "adopted-record-limit"}
    assert "high" not in {it["severity"] for it in report["risks"]}
    assert report["host_identities"] == {"encrypted volume": [HOST]}
    summary = summarize(cluster.lab, report, messages=1000, stored_bytes=617)
    _MAKE_LAB.assert_printed("\n".join(["This lab has shown:", *summary]))


def test_unlock_after_a_power_cut(cluster, follow):
    reboot, status, read_console, unlock, read_message = _REBOOT
    cluster.ssh(HOST, power_cut.format_create_topic("records"))

    def save_audit_log():  # whose last events a power cut may lose
        cluster.ssh(HOST, "sync")
        cluster.hang_up(HOST)

    acknowledged = power_cut.cut_under_load(cluster.lab, ["records"], save_audit_log)
    follow(reboot)
    assert cluster.ssh(HOST, "ls -A /srv/strongbox") == ""
    # A manual start does nothing, as the unit requires its mount points.
    assert cluster.ssh(HOST, f"systemctl start kafka; {_UNITS}").split() == ["inactive"] * 2
    on_another_file_system = """
        mount -t tmpfs other /srv/strongbox; mkdir -p /srv/strongbox/kafka/tmp
        systemctl start kafka; systemctl stop 'kafka*' 'host-audit*' 'host-metrics*'
        journalctl -b -u kafka -o cat; systemctl reset-failed; umount /srv/strongbox"""
    assert "strongbox guard: /srv/strongbox" in cluster.ssh(HOST, on_another_file_system)
    assert "unlock" in follow(status, status=2)

    with cluster.vouching_for_no_host():
        refusal = cluster.refused("unlock")
    fingerprint = follow(read_console).strip().partition(":")[2]
    assert "says that it is locked" in refusal and fingerprint not in refusal

    cluster.declare(kafka_client_port=9095)  # not applied, so the broker starts with its old port
    follow(unlock)
    cluster.declare(kafka_client_port=None)
    assert cluster.ssh(HOST, _UNITS).split() == ["active"] * 2
    follow(read_message)
    assert power_cut.find_lost(cluster.lab, acknowledged) == {"records": []}
    cluster.ssh(HOST, "kafka-cli topics --delete --topic cut-records")
    at_rest.assert_no_key_was_recorded(cluster)


def test_verify(cluster):
    """With the default periods, which the lab's own settings switch off."""
    cluster.declare(
        evidence_cryptoperiod_days=EvidenceSettings().cryptoperiod_days,
        redaction_log_days=RedactionSettings().log_days,
    )
    cluster.assert_in_step()
    at_rest.assert_verified_after_power_cut(cluster)


@takes_long
def test_verify_finds_a_mount_that_only_the_broker_sees(cluster):
    """As from BindPaths=. The start guard sees only the host's mounts."""
    folder = "/srv/strongbox/kafka/tmp"
    inside = "nsenter --mount --target $(systemctl show -P MainPID kafka)"
    cluster.ssh(HOST, f"{inside} mount --bind /var/log {folder}")
    report, _ = verify(cluster)
    cluster.ssh(HOST, f"{inside} umount {folder}")
    (line,) = answers(report, "finding")["volumes.encrypted", HOST]
    assert line.startswith(f"kafka: the process uses another file system for {folder}, ")


@takes_long
def test_offboarded_reader_is_named_while_its_key_opens_a_record(cluster, tmp_path):
    steps = offboarding.Offboarding(cluster, tmp_path)
    topic, reader, leaver = offboarding.TOPIC, offboarding.READER, offboarding.LEAVER
    steps.declare(readers=[reader, leaver], recipients=[reader, leaver])
    cluster.declare(access_topics=ACCESS["access_topics"] | {topic: {"partitions": 1}})
    cluster.deploy("access")
    for name in (offboarding.WRITER, reader, leaver):
        cluster.strongbox("clients", "issue", name, "--out", str(cluster.lab.clients))
    forgotten = steps.start_writer()
    steps.send(3, forgotten)

    cluster.strongbox("revoke", leaver)
    steps.declare(readers=[reader], recipients=[reader, leaver])
    cluster.deploy("access")
    findings, access = steps.verify()
    (line,) = findings.pop("messages.recipients")
    assert line.startswith(f"{leaver} is revoked, but new records of {topic}") and not findings
    assert access[topic]["no longer a reader"] == [f"{leaver} (can still decrypt new records)"]
    assert (
        access[LEDGER]["readers"] == ["demo"] and "admin@operators" in access[LEDGER]["super users"]
    )

    steps.declare(readers=[reader], recipients=[reader])
    steps.update_writer()
    steps.send(2)
    named = [f"{leaver} (can decrypt records stored in {topic})"]
    findings, access = steps.verify("--data", f"evidence_dir={tmp_path}")  # as in a fresh clone
    assert not findings and access[topic]["former key holders"] == named
    steps.delete_records(before=2)
    findings, access = steps.verify()
    assert not findings and access[topic]["former key holders"] == named

    steps.send(1, forgotten)
    steps.send(12)
    findings, _ = steps.verify()
    (line,) = findings.pop("messages.recipients")
    assert f"{offboarding.WRITER} has written a record to {topic} that {leaver} can" in line
    assert not findings
    steps.delete_records(before=6)
    findings, access = steps.verify()
    assert not findings and access[topic].keys() == {"readers", "writers", "key holders"}
