"""The checks of loggers and dynamic settings, on a real KRaft controller."""

import shlex
import subprocess
from dataclasses import replace

import pytest

from lab.dist.__main__ import KAFKA_3, KAFKA_4
from strongbox.compliance.check_types import CheckOutcome
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.redaction.settings import RedactionSettings
from strongbox.workflows.verify import broker_checks, evaluate
from strongbox.workflows.verify.host.collect_state import exchange_broker_frames, read_or_explain
from strongbox.workflows.verify.model import ExpectedBroker, KeyStore
from tests.support.execution.speed import JAVA, until
from tests.support.execution.thorough import takes_long
from tests.support.local.access import NAME
from tests.support.local.local_cluster import LocalCluster
from tests.support.verification.checks import declared, host_state, seen

CHECKS = (
    broker_checks.check_logger_levels,
    broker_checks.check_authorizer_logging,
    broker_checks.check_no_security_overrides,
)


@pytest.mark.parametrize("release", [KAFKA_3, KAFKA_4], ids=["3", "4"])
@takes_long
def test_changes_to_a_running_controller_are_findings_until_they_are_undone(tmp_path, release):
    with LocalCluster(tmp_path, release) as cluster:
        cluster.start_controller()
        folder, log = tmp_path / "controller", cluster._redactor.make_log4j_config
        properties, log4j = (
            parse_java_properties((folder / f"{name}.properties").read_text())
            for name in ("controller", "log4j")
        )
        levels = log("kafka", RedactionSettings()).parse_logger_levels(log4j)
        node = ExpectedBroker(1001, NAME, cluster._port, None, "", "", properties, levels)
        (keystore,) = folder.glob("controller.pem")
        expected = declared(controller=node, identities={"cluster": KeyStore(str(keystore))})
        query = broker_checks.make_broker_query(expected)
        client = tmp_path / "client.properties"
        client.write_text(
            "security.protocol=SSL\nssl.keystore.type=PEM\nssl.truststore.type=PEM\n"
            f"ssl.keystore.location={cluster._admin.keystore}\n"
            f"ssl.truststore.location={cluster._admin.truststore}\n"
        )

        def ask():
            return read_or_explain(lambda: exchange_broker_frames(query))

        def verify():
            state = replace(host_state(seen()), kafka=ask())
            return {
                answer.check.id: answer.evidence
                for answer in evaluate._evaluate_applicable_checks(CHECKS, expected, state)
                if answer.outcome is not CheckOutcome.HOLDS
            }

        def configure(arguments):
            package = "org.apache.kafka.tools" if release == KAFKA_4 else "kafka.admin"
            command = [*JAVA, "-cp", f"{cluster._libs}/*", f"{package}.ConfigCommand"]
            subprocess.run(
                [*command, "--command-config", client, *shlex.split(arguments)], check=True
            )

        until(lambda: isinstance(ask(), list), "the controller", 1)
        assert verify() == {}
        alter = f"--alter --entity-name 1001 --bootstrap-controller {NAME}:{cluster._port}"
        verbose = "kafka.server.ControllerApis=DEBUG,kafka.authorizer.logger=WARN"
        configure(f"{alter} --entity-type broker-loggers --add-config {verbose}")
        assert {*verify()} == {"kafka.audit", "kafka.loggers"}
        if release == KAFKA_4:  # 3.9 accepts no setting for a controller of a dynamic quorum
            setting = "listener.name.controller.ssl.client.auth=none"
            configure(f"{alter} --entity-type brokers --add-config {setting}")
            until(lambda: "kafka.settings" in verify(), "the finding", 1)
        for (finding,) in verify().values():
            configure(finding.partition("kafka-cli configs")[2])
        until(lambda: not verify(), "the end of the findings", 1)
