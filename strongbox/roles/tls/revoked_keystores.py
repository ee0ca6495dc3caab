"""Keeps revoked certificates out of the keystores of declared hosts.

A host has one if it comes back after its removal, or from a snapshot.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path

from strongbox.pki import revoked_hosts
from strongbox.pki.certificate_profiles import compute_leaf_expiry
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.revoked_certificates import infer_issue_time, is_certificate_revoked
from strongbox.pki.trust_anchor import locate_anchor
from strongbox.roles.tls.keystore_diff import DesiredStore, StoreChangeReason, StoreDifference
from strongbox.roles.tls.plan import StoreDecision
from strongbox.roles.tls.store_specs import HostCertificates


def replace_revoked_certificates(
    certificates: HostCertificates, decisions: Mapping[str, StoreDecision], now: datetime.datetime
) -> dict[str, StoreDecision]:
    """Return the decisions, with a new certificate for each that the trust anchor revokes."""
    settings = certificates.settings
    anchor = locate_anchor(Path(settings.ca_dir) / certificates.cluster, settings.trust_dir)
    listed = revoked_hosts.load_revoked_hosts(anchor).values()
    entries = [entry for of_name in listed for entry in of_name if entry]
    return {
        base: _decide(decision, entries, now) if entries else decision
        for base, decision in decisions.items()
    }


def _decide(
    decision: StoreDecision, entries: Collection[RevocationEntry], now: datetime.datetime
) -> StoreDecision:
    if decision.desired.external or decision.refused:
        return decision
    leaf = decision.current_certificate
    if leaf and is_certificate_revoked(leaf, entries):
        revoked = StoreDifference(StoreChangeReason.REVOKED)
        decision = replace(decision, findings=(*decision.findings, revoked), issue=True)
    if decision.issue and (wait_s := _count_seconds_until_valid(decision.desired, entries, now)):
        return replace(
            decision,
            issue=False,
            refused=True,
            waits="a new certificate would count as older than its subject's revocation: check "
            f"this machine's clock, or run again in {wait_s // 60 + 1} minutes",
        )
    return decision


def _count_seconds_until_valid(
    desired: DesiredStore, entries: Collection[RevocationEntry], now: datetime.datetime
) -> int:
    """Return by how much a certificate that is issued now would precede a revocation's time."""
    subject = desired.spec.subject.rfc4514_string()
    start = max(now - desired.spec.backdated, desired.issuer.not_valid_before_utc)
    end = compute_leaf_expiry(desired.issuer, desired.lifetime, now)
    issued = infer_issue_time(int(start.timestamp()), int(end.timestamp()), subject)
    return max([0, *(entry.before - issued for entry in entries if entry.subject == subject)])
