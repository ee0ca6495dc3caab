"""Checks that a broker can tell an application's OIDC token from a user's."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from strongbox.compliance.check_types import (
    CheckResult,
    PassEvidence,
)
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.clients.application_token_rules import Proof, render_listener_token_rules


def check_application_token_rules(
    listed: Sequence[str], proofs: Mapping[str, Proof]
) -> CheckResult:
    """Check that a broker requires the declared token claims (``application_proof``) that tell
    applications from users.

    :param listed: the lines of the broker's file that maps OIDC tokens to principals.
    :param proofs: the declared claims, by OIDC listener that has applications.
    """
    findings = []
    for listener, proof in proofs.items():
        proof_lines = [line for line in listed if line.startswith(f"{listener}:proof ")]
        if proof_lines != render_listener_token_rules(listener, proof, "").splitlines():
            findings.append(
                f"{listener}: the broker's application_proof differs from the declared one: run "
                "`strongbox run site`"
            )
    entries = (line.split(" ", 2) for line in listed if line.count(" ") > 1)
    applications = {
        (on, name) for on, name, _ in entries if on in proofs and not name.startswith("@")
    }
    count = count_with_noun(len(applications), "application")
    summary = f"{count} in the broker's list for {', '.join(proofs)}"
    return CheckResult(findings, PassEvidence(len(applications), summary))
