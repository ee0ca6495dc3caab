"""An OIDC listener on which a user could pass as an application is refused."""

import json

import pytest

from strongbox.roles.access.app_vs_user_token_check import check_application_token_rules
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer, unreadable_host_state
from tests.support.recorded.status import HealthyHosts
from tests.support.roles.kafka.settings import PROVIDER, staff

PROOF = {"client_id": "{azp}"}
LISTED = ["STAFF billing 9c1e", "STAFF @example.com preferred_username"]
IN_FORCE = "STAFF:proof client_id {azp}"
RISK = "STAFF: a user who logs in through the OIDC client of billing would get"


def declare(inventory, listed, **provider):
    for name in ("kafka1", "kafka2", "kafka3"):
        data = inventory.data(name)
        data["kafka_listeners"] = {"STAFF": staff(provider=PROVIDER | provider)}
        data["fake_responses"] = {
            "collect_state.inspect_host": unreadable_host_state(),
            "probe_helpers.read_file_lines": answer(listed),
        }


def test_verify_shows_that_the_brokers_have_the_proof(inventory, pyinfra, tmp_path):
    inventory.everywhere(evidence_dir=str(tmp_path / "evidence"))
    declare(inventory, [*LISTED, IN_FORCE], application_proof=PROOF)
    claims = json.loads(pyinfra(inventory, "deploys/verify.py", "--json").stdout)["claims"]
    (claim,) = (item for item in claims if item["id"] == "oidc.applications")
    answers = {(it["outcome"], *it["evidence"]) for it in claim["answers"]}
    assert answers == {("holds", "1 application in the broker's list for STAFF")}


@pytest.mark.parametrize("deploy", ["site", "access"])
def test_applications_without_a_proof_are_refused(inventory, pyinfra, deploy):
    declare(inventory, LISTED, application_proof={})
    result = pyinfra(inventory, f"deploys/{deploy}.py", "--dry")
    assert ended(result, 1, "no host was contacted").count(RISK) == 1


@pytest.mark.parametrize("deploy", ["unlock", "rotate_certs"])
def test_unlocking_and_renewal_go_on_without_a_proof(inventory, pyinfra, tmp_path, deploy):
    hosts = HealthyHosts(inventory, tmp_path / "ca")
    hosts.record()
    for name in ("kafka1", "kafka2", "kafka3"):
        listener = staff(provider=PROVIDER | {"application_proof": {}})
        inventory.data(name)["kafka_listeners"] = {"STAFF": listener}
    result = pyinfra(inventory, f"deploys/{deploy}.py", "--dry")
    output = result.stdout + result.stderr
    assert RISK in output and "the inventory was refused" not in output


def test_claim_rule_missing_on_the_broker_is_a_finding():
    (line,) = check_application_token_rules(LISTED, {"STAFF": PROOF}).findings
    assert "differs from the declared one: run `strongbox run site`" in line
    assert not check_application_token_rules([], {"STAFF": {}}).evidence
