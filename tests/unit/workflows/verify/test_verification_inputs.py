"""How a cluster's declaration becomes the expected state for verification."""

from unittest.mock import Mock

import pytest

from strongbox.engine.call_format import HostCallError
from strongbox.inventory.cluster import (
    ROLES,
    RawInventoryHost,
    _evidence_accepted_problems,
    build_cluster,
)
from strongbox.inventory.evidence_settings import EvidenceSettings
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.volumes.boot.files import MODULES
from strongbox.services.log4j_redaction import RedactedLog4j2Config, RedactedLogConfig
from strongbox.workflows.verify import broker_checks, verification_inputs

UNIT = """\
[Service]
ExecStartPre=/bin/true
ExecStart=/opt/launch /srv/logs /usr/bin/java \\
  -Xmx1g -XX:ErrorFile=/x/hs_err_%%p.log \\
  -cp /opt/libs/* \\
  kafka.Kafka /etc/server.properties
SuccessExitStatus=143
"""


def test_expected_java_command_is_parsed_from_the_unit():
    assert verification_inputs.parse_unit_java_command(UNIT, "/usr/bin/java") == [
        "/usr/bin/java", "-Xmx1g", "-XX:ErrorFile=/x/hs_err_%p.log", "-cp", "/opt/libs/*",
        "kafka.Kafka", "/etc/server.properties",
    ]  # fmt: skip


@pytest.mark.parametrize("kind", [RedactedLogConfig, RedactedLog4j2Config])
def test_a_logger_inherits_the_level_of_the_nearest_above(kind):
    log = kind("kafka", "/opt/x", "", {}, 1, 1)
    config = "\n".join((
        "# Logging", log.logger("", "INFO", "file"), log.appender("file", "/x"),
        log.logger("kafka.request.logger", "WARN"), log.logger("kafka", "ERROR", "file"),
    ))  # fmt: skip
    levels = log.parse_logger_levels(parse_java_properties(config))
    assert levels == {"root": "INFO", "kafka.request.logger": "WARN", "kafka": "ERROR"}
    assert broker_checks.effective_log_level("kafka.request.logger", levels) == "WARN"
    assert broker_checks.effective_log_level("kafka.server.KafkaServer", levels) == "ERROR"
    assert broker_checks.effective_log_level("org.apache.zookeeper", levels) == "INFO"


def test_every_security_weakening_setting_is_marked_as_such():
    """An unmarked one would be missing from every report."""
    weaker = {role.full_key(name) for role in ROLES for name in role.security_weakening_fields()}
    assert weaker == {
        "connect_beside_broker",
        "evidence_allow_crashes",
        "hardening_kdump_allowed",
        "hardening_kernel_unprotected",
        "kafka_allow_acks_from_memory",
        "kafka_allow_acks_from_one_replica",
        "kafka_allow_unsafe_restart",
        "kafka_apache_classes",
        "kafka_client_auth",
        "kafka_reviewed_classes",
        "volumes_extra_keyslots",
        "volumes_unencrypted",
        "volumes_unlock_on_ssh_key",
        "volumes_unlock_sealed_by",
        "zookeeper_quorum_reverse_dns",
    }
    described = {
        role.full_key(name)
        for role in ROLES
        for name, field in role.model_fields.items()
        if (field.description or "").startswith("Weaker")
    }
    assert described <= weaker


@pytest.mark.parametrize(
    ("reply", "since"),
    [
        ("2026-03-01", "2026-03-01"),
        (HostCallError("python3 is gone"), "an unknown day"),
        (None, "an unk"),
    ],
)
def test_plaintext_port_risk_is_reported_even_if_the_join_date_is_unknown(
    monkeypatch, reply, since
):
    of = Mock(get_fact=Mock(return_value=reply))
    monkeypatch.setattr(verification_inputs, "inventory", Mock(get_host=Mock(return_value=of)))
    here = Mock(broker=None, controller=Mock(quorum=Mock(plain="OLD", listeners={"OLD": 9093})))
    (line,) = verification_inputs._describe_takeover_risks("controller1", here)
    assert f"port 9093 is open without TLS since {since}" in line


def test_expected_state_can_be_built_for_hosts_with_boot_unlock(tmp_path):
    """The boot unlock files include binary content."""
    archive = tmp_path / "kafka.tgz"
    archive.touch()
    everywhere = {
        "common_cluster": "payments",
        "volumes_layout": {
            "main": {"device": "/dev/disk/by-id/main", "min_gib": 1.0, "max_gib": 2.0}
        },
        "volumes_unlock": "boot",
        "custody_kind": "aws-kms",
        "custody_kms_key": "arn:aws:kms:eu-central-1:111122223333:key/"
        "12345678-1234-1234-1234-123456789012",
        "kafka_archive": str(archive),
        "kafka_archive_sha512": "0" * 128,
    }
    controllers = {
        "controller": RawInventoryHost(
            ["controllers"], everywhere | {"controller_id": 9, "common_hostname": "c.example.test"}
        )
    }
    brokers = {
        f"kafka{number}": RawInventoryHost(
            ["brokers"],
            everywhere
            | {"kafka_broker_id": number, "common_hostname": f"kafka{number}.example.test"},
        )
        for number in (1, 2, 3)
    }
    expected = verification_inputs.build_expected_hosts(build_cluster(controllers | brokers))
    assert {item.path for item in expected["kafka1"].managed} >= {MODULES}
    assert expected["kafka1"].broker.properties["node.id"] == "1"


@pytest.mark.parametrize(
    ("racks", "effect"),
    [("abc", "If those lose power independently"), ("aab", "do not lessen"), ([""] * 3, "do not")],
)
def test_report_says_whether_racks_lessen_the_risk_of_acks_from_memory(tmp_path, racks, effect):
    (archive := tmp_path / "kafka.tgz").touch()
    everywhere = {
        "common_cluster": "payments", "volumes_unencrypted": True, "kafka_archive": str(archive),
        "kafka_archive_sha512": "0" * 128, "kafka_allow_acks_from_memory": True,
    }  # fmt: skip
    hosts = {
        f"kafka{number}": RawInventoryHost(
            ["brokers", "controllers"],
            everywhere
            | {"kafka_broker_id": number, "controller_id": 1000 + number, "kafka_rack": rack}
            | {"common_hostname": f"kafka{number}.example.test"},
        )
        for number, rack in enumerate(racks, 1)
    }
    weaker = verification_inputs.build_expected_hosts(build_cluster(hosts))["kafka1"].weaker
    (line,) = (line for line in weaker if "racks" in line)
    assert line.startswith("kafka_allow_acks_from_memory = True: ") and effect in line


def test_weaker_setting_is_a_finding_after_its_acceptance_expires():
    def found(**until):
        accepted = {"evidence_allow_crashes": {"reason": "staging", **until}}
        data = {"evidence_accepted": accepted, "evidence_allow_crashes": True}
        node = Mock(evidence=EvidenceSettings.load(data))
        choices = ["evidence_allow_crashes = True: lets `strongbox prove` crash"]
        return verification_inputs.check_accepted_risks.judge((node, choices))

    over = found(until="2020-12-31")
    assert "accepted only until 2020-12-31: staging" in over.findings[0]
    for now in (found(until="2999-12-31"), found()):
        assert (list(now.findings), now.evidence) == (
            [],
            "accepted and in use: evidence_allow_crashes",
        )


def test_acceptance_of_an_unknown_setting_is_refused_with_a_suggestion():
    data = {"evidence_accepted": {"volumes_unencryptd": {"reason": "x"}}}
    problems = _evidence_accepted_problems(EvidenceSettings.load(data))
    assert problems == [
        "evidence_accepted: there is no setting 'volumes_unencryptd': did you mean "
        "'volumes_unencrypted'?"
    ]
