"""Decides what a routine renewal may do from a folder that lacks the newest settings. Pure.

It extends what a host has, and applies no setting. The SANs, key type and lifetime are taken from
the host's certificate only if that is unexpired, has the declared subject, and was signed by the
issuing CA.
"""

from __future__ import annotations

import datetime
from dataclasses import replace

from cryptography import x509

from strongbox.pki.private_keys import detect_key_type
from strongbox.roles.tls.keystore_diff import (
    DesiredStore,
    ObservedStore,
    StoreChangeReason,
    find_extension,
    is_issued_by,
    list_undeclared_sans,
)
from strongbox.roles.tls.plan import StoreDecision

_NO_SETTING = {
    StoreChangeReason.DUE,
    StoreChangeReason.FORCED,
    StoreChangeReason.EXPIRED,
    StoreChangeReason.SIGNED,
    StoreChangeReason.LEFT_OVER,
}


def keep_deployed_settings(
    observed: ObservedStore, desired: DesiredStore, now: datetime.datetime
) -> DesiredStore:
    """Return the desired state, with the host's truststore and what its certificate proves."""
    desired, leaf = (
        replace(desired, trusted=observed.trusted or desired.trusted),
        observed.leaf_certificate,
    )
    if desired.external or not (leaf and is_issued_by(leaf, desired.issuer)):
        return desired
    if leaf.subject != desired.spec.subject or now > leaf.not_valid_after_utc:
        return desired
    sans = find_extension(leaf, x509.SubjectAlternativeName) or ()
    spec = replace(
        desired.spec,
        dns_names=tuple(str(san.value) for san in sans),
        addresses=(),
        key_type=detect_key_type(leaf.public_key()) or desired.spec.key_type,
    )
    days = max(1, (leaf.not_valid_after_utc - leaf.not_valid_before_utc).days)
    return replace(
        desired, spec=spec, lifetime=min(desired.lifetime, datetime.timedelta(days=days))
    )


def describe_change_beyond_renewal(decision: StoreDecision) -> str:
    """Return what a decision changes besides the key and the dates; empty if nothing."""
    changes = [str(finding) for finding in decision.findings if finding.reason not in _NO_SETTING]
    desired, leaf = decision.desired, decision.current_certificate
    is_replaced = desired.external and (decision.issue or decision.request)
    if is_replaced and leaf and list_undeclared_sans(leaf, desired.spec):
        changes.append("it has SANs that are not declared")
    return ", ".join(changes)
