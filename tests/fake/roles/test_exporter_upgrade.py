"""Runs and verify.py with a node_exporter certificate that an earlier release issued."""

import json
from dataclasses import replace

import pytest

from strongbox.roles.metrics.host.exporter_probe import ExporterState
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, unreadable_host_state
from tests.support.recorded.recorded_certificates import NOW, YEAR, Recorded

EXPORTER = "/srv/strongbox/kafka/exporter/exporter"
STEP = "give Prometheus the scrape jobs that `strongbox metrics"
# Only these stages of deploys/site.py, as recorded hosts cannot complete the whole deploy.
DEPLOY = """\
from pyinfra import host
from strongbox.roles.metrics.role import MetricsHostRole
from strongbox.roles.tls.deploy import deploy_key_and_trust_stores
from strongbox.runtime.deploy_startup import begin_deploy
from strongbox.wiring import get_host_context
here = get_host_context(begin_deploy(), host.name)
deploy_key_and_trust_stores(here.certificates)
here.get_role(MetricsHostRole).start()
"""


@pytest.fixture
def upgraded(inventory, tmp_path):
    """kafka1 has an exporter certificate of an earlier release, with the host's SANs."""
    inventory.everywhere(metrics_port=9100, evidence_dir=str(tmp_path / "evidence"))
    recorded = Recorded(inventory, tmp_path / "ca")
    spec = recorded.hosts["@fake/kafka1"].stores[EXPORTER].spec
    old = replace(spec, dns_names=("kafka1.fake.test",), addresses=("10.0.5.1",))
    issuer = recorded.authorities.generations[spec.ca_name][0]
    recorded.leaves["@fake/kafka1", EXPORTER] = recorded.keyring.issue_certificate(
        old, issuer, YEAR, NOW
    )
    recorded.record()
    return inventory


def test_verify_reports_an_exporter_certificate_that_has_host_sans(upgraded, pyinfra):
    for members in upgraded.groups.values():
        for _, data in members:
            data["fake_responses"]["collect_state.inspect_host"] = unreadable_host_state()
    claims = json.loads(pyinfra(upgraded, "deploys/verify.py", "--json").stdout)["claims"]
    (claim,) = (item for item in claims if item["id"] == "metrics.identity")
    (line,) = (it["evidence"][0] for it in claim["answers"] if it["outcome"] != "holds")
    assert "is valid for kafka1.fake.test, 10.0.5.1" in line and STEP in line


def test_run_removes_the_host_sans_from_the_exporter_certificate(upgraded, pyinfra, tmp_path):
    (deploy := tmp_path / "stages.py").write_text(DEPLOY)
    for members in upgraded.groups.values():
        for _, data in members:
            data["fake_responses"]["exporter_probe.probe_exporter"] = answer(
                ExporterState(True, True, False)
            )
    own_name = "+DNS:kafka1.fake.test.node-exporter.strongbox.invalid"
    ended(pyinfra(upgraded, str(deploy), "--dry"), 0, "-DNS:kafka1.fake.test", own_name)
