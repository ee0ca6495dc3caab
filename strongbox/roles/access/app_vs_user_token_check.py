"""Checks that a broker can tell an application's OIDC token from a user's."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from strongbox.compliance.check_types import (
    Check,
    CheckResult,
    InspectionError,
    PassEvidence,
    RoleCheck,
)
from strongbox.engine.fact_cache import get_cached_or_query, make_probe_query
from strongbox.engine.host.probe_helpers import read_file_lines
from strongbox.engine.host_role import HostRole
from strongbox.engine.probes import ProbeError
from strongbox.operator_io.text import count_with_noun
from strongbox.roles.clients.application_token_rules import Proof, render_listener_token_rules

APPLICATIONS = Check(
    "oidc.applications",
    "On OIDC listeners, only a token that proves to be an application's own gets its principal",
    ("164.312(d)", "AC-3", "IA-9"),
)


def check_application_token_rules(
    listed: Sequence[str], proofs: Mapping[str, Proof], unproven: Sequence[str]
) -> CheckResult:
    """Check that a broker requires the declared token claims (``application_proof``) that tell
    applications from users.

    :param listed: the lines of the broker's file that maps OIDC tokens to principals.
    :param proofs: the declared claims, by OIDC listener that has applications.
    :param unproven: findings to include, one for each listener for which no such claims are
        declared.
    """
    findings = list(unproven)
    for listener, proof in proofs.items():
        proof_lines = [line for line in listed if line.startswith(f"{listener}:proof ")]
        if proof_lines != render_listener_token_rules(listener, proof, "").splitlines():
            findings.append(
                f"{listener}: the broker's application_proof differs from the declared one: run "
                "deploys/site.py"
            )
    entries = (line.split(" ", 2) for line in listed if line.count(" ") > 1)
    applications = {
        (on, name) for on, name, _ in entries if on in proofs and not name.startswith("@")
    }
    count = count_with_noun(len(applications), "application")
    summary = f"{count} in the broker's list for {', '.join(proofs)}"
    return CheckResult(findings, PassEvidence(len(applications), summary))


class OidcApplicationsRole(HostRole):
    """Adds the check ``oidc.applications`` to brokers whose OIDC listeners have applications."""

    checks = (APPLICATIONS,)

    @property
    def role_checks(self) -> Iterator[RoleCheck]:
        if self._token_rules_by_listener:
            yield RoleCheck(APPLICATIONS, self._check_application_token_rules)

    @property
    def _token_rules_by_listener(self) -> dict[str, Proof]:
        settings = self.here.node.kafka
        return {
            name: item.provider.required_app_token_claims
            for name, item in (settings.listeners.items() if settings else ())
            if item.provider and item.applications
        }

    def _check_application_token_rules(self) -> CheckResult:
        """Read the broker's OIDC principal mapping file, and check that it requires the declared
        claims of applications' tokens.
        """
        broker = self.here.brokers[self.here.name]
        try:
            listed = get_cached_or_query(
                make_probe_query(read_file_lines, broker.principal_mapping_path, blank=list[str]()),
                self.here.name,
            )
        except ProbeError as error:
            raise InspectionError(str(error)) from None
        if listed is None:
            raise InspectionError(
                f"{broker.principal_mapping_path} could not be read: run deploys/site.py, which "
                "writes this list of OIDC applications"
            )
        return check_application_token_rules(
            listed, self._token_rules_by_listener, broker.settings.oidc_impersonation_warnings
        )
