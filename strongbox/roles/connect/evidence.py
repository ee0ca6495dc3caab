"""Checks that a Connect worker's REST API admits only the declared operators."""

from __future__ import annotations

from collections.abc import Sequence

from pyinfra import inventory

from strongbox.compliance.check_types import CheckResult, InspectionError, PassEvidence
from strongbox.engine.call_format import HostCallError
from strongbox.roles.connect.facts import make_rest_access_list_probe, make_rest_rejection_probe
from strongbox.roles.connect.files import ConnectHost


def check_rest_rejects_non_worker(server: str, asks: str, identity: Sequence[str]) -> list[str]:
    """Return a finding if a worker's REST API accepts a host that is neither operator nor worker.

    :param server: ``host:port`` of the REST API.
    :param asks: the host that sends the request.
    :param identity: that host's keystore, truststore and password file. Its certificate is from the
        CA that the REST API trusts.
    """
    try:
        refused = make_rest_rejection_probe(server, identity).run_on(inventory.get_host(asks))
    except HostCallError as error:
        raise InspectionError(str(error)) from None
    if refused is None:
        raise InspectionError(
            f"{asks} could not probe the REST API of the Kafka Connect worker {server}: check "
            f"that {asks} is reachable over SSH, then run again"
        )
    if refused:
        return []
    return [
        f"{server} accepts requests from {asks}, which is not a worker: run sudo systemctl "
        "restart kafka-connect on the worker, one worker at a time"
    ]


def evaluate_rest_api_access(node: ConnectHost, asks: str, identity: Sequence[str]) -> CheckResult:
    """Check that the REST API rejects a broker's certificate and lists only declared operators."""
    findings = check_rest_rejects_non_worker(node.server, asks, identity)
    try:
        entries = make_rest_access_list_probe().run_on(inventory.get_host(node.worker.name))
    except HostCallError as error:
        return CheckResult(findings, PassEvidence(0, ""), unknown=[str(error)])
    if entries is None:
        findings.append(f"{node.server} enforces no list of operators: run `strongbox run site`")
    findings += [
        f"{node.server} accepts the {entry}, who is not declared: run `strongbox run site`"
        for entry in entries or ()
        if entry not in node.operators.access_list_lines
    ]
    listed = ", ".join(entries or ()) or "nobody"
    return CheckResult(
        findings, PassEvidence(1, f"tried with the certificate of {asks}; listed: {listed}")
    )
