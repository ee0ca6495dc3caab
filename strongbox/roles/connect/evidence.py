"""Checks that a Connect worker's REST API admits only the declared operators."""

from __future__ import annotations

from collections.abc import Sequence

from pyinfra import inventory

from strongbox.compliance.checks import CouldNotLook, Judgement, Observed
from strongbox.engine.probes import Untold
from strongbox.roles.connect.facts import operators_question, refused_question
from strongbox.roles.connect.files import ConnectHost


def let_in(server: str, asks: str, identity: Sequence[str]) -> list[str]:
    """Return a finding if a worker's REST API accepts a host that is neither operator nor worker.

    :param server: ``host:port`` of the REST API.
    :param asks: the host that sends the request.
    :param identity: that host's keystore, truststore and password file. Its certificate is from the
        CA that the REST API trusts.
    """
    try:
        refused = refused_question(server, identity).of(inventory.get_host(asks))
    except Untold as error:
        raise CouldNotLook(str(error)) from None
    if refused is None:
        raise CouldNotLook(
            f"{asks} could not probe the REST API of the Kafka Connect worker {server}: check "
            f"that {asks} is reachable over SSH, then run again"
        )
    if refused:
        return []
    return [
        f"{server} accepts requests from {asks}, which is not a worker: run sudo systemctl "
        "restart kafka-connect on the worker"
    ]


def judge_rest_api(node: ConnectHost, asks: str, identity: Sequence[str]) -> Judgement:
    """Check that the REST API rejects a broker's certificate and lists only declared operators."""
    findings = let_in(node.server, asks, identity)
    try:
        entries = operators_question().of(inventory.get_host(node.worker.name))
    except Untold as error:
        return Judgement(findings, Observed(0, ""), unclear=[str(error)])
    if entries is None:
        findings.append(f"{node.server} enforces no list of operators: run deploys/site.py")
    findings += [
        f"{node.server} accepts the {entry}, who is not declared: run deploys/site.py"
        for entry in entries or ()
        if entry not in node.operators.entries
    ]
    listed = ", ".join(entries or ()) or "nobody"
    return Judgement(
        findings, Observed(1, f"tried with the certificate of {asks}; listed: {listed}")
    )
