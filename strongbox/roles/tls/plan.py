"""What is to be done with a host's store, decided from what it holds and must hold.

Pure, and from nothing that is kept elsewhere.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from cryptography import x509

from strongbox.roles.tls.external import Chain, External, ExternalError
from strongbox.roles.tls.findings import (
    IN_TIME,
    Finding,
    Reason,
    StoreObservation,
    StoreWanted,
    leaf_findings,
    minute,
    signed_by,
    trust_findings,
)

# These leave the key and its certificate as they are.
_KEEPS_KEY = {Reason.TRUST_MISSING, Reason.TRUST_CHANGED, Reason.LEFT_OVER}
# With these the store cannot be used for a connection now.
_UNUSABLE = {
    Reason.MISSING,
    Reason.UNREADABLE,
    Reason.KEY_MISMATCH,
    Reason.EXPIRED,
    Reason.NOT_YET_VALID,
    Reason.TRUST_MISSING,
}


@dataclass(frozen=True)
class Decision:
    """What to do for one store.

    ``issue``: new key, certificate and truststore.

    With an authority outside, ``issue`` puts ``signed`` in place, its certificate and those up to
    the root; a signer is asked for them first when there are none. ``request``: write a new
    request. ``waits`` says what has to be done outside, and until then the store stays as it is;
    with ``refused`` because what has come cannot be used.
    """

    seen: StoreObservation
    wanted: StoreWanted
    findings: tuple[Finding, ...]
    issue: bool
    signed: Chain = ()
    request: bool = False
    waits: str = ""
    refused: bool = False

    @property
    def old(self) -> x509.Certificate | None:
        """The present certificate, None when there is none that can be read."""
        return None if Reason.UNREADABLE in self.reasons else self.seen.leaf

    @property
    def to_sign(self) -> bool:
        """Whether a signer has to be asked before there is anything to put in place."""
        return self.issue and self.wanted.external is not None and not self.signed

    @property
    def nothing_to_do(self) -> bool:
        return not self.findings

    @property
    def writes(self) -> bool:
        """Whether a truststore is written, with a key or without."""
        return self.issue or self.trust_differs

    @property
    def trust_differs(self) -> bool:
        return bool(self.reasons & {Reason.TRUST_MISSING, Reason.TRUST_CHANGED})

    @property
    def remove_left_over(self) -> bool:
        """Whether to delete the files of the other kind, after the new ones are in place."""
        return Reason.LEFT_OVER in self.reasons

    @property
    def usable(self) -> bool:
        """Whether a peer would accept the store as it is now, whatever is to be done with it."""
        return not self.reasons & _UNUSABLE

    @property
    def shut_out(self) -> bool:
        """Whether no peer accepts its certificate any more, and there is a new one for it."""
        trusted = self.wanted.trusted
        dropped = (
            Reason.WRONG_ISSUER in self.reasons
            and not self.wanted.trusts_outside
            and not any(signed_by(leaf, item) for leaf in self.seen.chain[:1] for item in trusted)
        )
        return self.issue and (dropped or not self.usable)

    @property
    def reasons(self) -> frozenset[Reason]:
        return frozenset(finding.reason for finding in self.findings)

    def __str__(self) -> str:
        return ", ".join(str(finding) for finding in self.findings) or "nothing to do"


def decide(seen: StoreObservation, wanted: StoreWanted, now: datetime.datetime) -> Decision:
    wanted = replace(wanted, spec=wanted.spec.succeeding(seen.leaf))
    findings = [*leaf_findings(seen, wanted, now), *trust_findings(seen, wanted)]
    if seen.left_over:
        findings.append(Finding(Reason.LEFT_OVER))
    issue = any(finding.reason not in _KEEPS_KEY for finding in findings)
    decision = Decision(seen, wanted, tuple(findings), issue)
    if wanted.external:
        return _from_outside(decision, wanted.external, now)
    return decision


def _from_outside(decision: Decision, external: External, now: datetime.datetime) -> Decision:
    """Takes what was signed outside when it can be used, and otherwise asks for it if needed."""
    seen, wanted, needed = decision.seen, decision.wanted, decision.issue
    decision = replace(decision, issue=False)
    request, answer = external.request_path, external.answer_path
    signed, fault = judged(seen, wanted, external, now)
    comes = bool(signed) or (needed and external.at_once)
    if comes and decision.usable and (unaware := _unaware(seen, external, signed[-1:], now)):
        what = f"{answer} is not used yet" if signed else "no signature is requested yet"
        return replace(
            decision,
            waits=f"{what}, as applications do not trust its root: {', '.join(unaware)}; deliver "
            "the renewed bundles, then run again",
        )
    if signed:
        found = Finding(Reason.SIGNED, f"until {minute(signed[0].not_valid_after_utc)}")
        return replace(
            decision, findings=(*decision.findings, found), issue=True, signed=signed[:-1]
        )
    if not needed:
        return decision
    if not seen.asked or not external.requests(seen.asked, wanted.spec):
        fault, decision = "", replace(decision, request=True)
    if external.at_once:
        return replace(decision, issue=True)
    how = f"put the certificate and any intermediate CA certificates into {answer}, then run again"
    waits = f"{request} waits for its signature: have it signed, {how}"
    if fault:
        waits = (
            f"{answer} is not used, as {fault}. Replace it with a certificate that matches "
            f"{request}, followed by any intermediate CA certificates, then run again"
        )
    return replace(decision, waits=waits, refused=bool(fault))


def judged(
    seen: StoreObservation, wanted: StoreWanted, external: External, now: datetime.datetime
) -> tuple[Chain, str]:
    """What was signed for the host's new key, up to the root, or else what is wrong with it."""
    if not seen.asked or not external.answer:
        return (), ""
    try:
        chain = external.answered(seen.asked)
        if not chain:
            in_use = external.answered(seen.key_spki_sha256)
            return (
                (),
                "" if in_use else "it is for another key than the one that the host generated",
            )
        # Judged as the store that it would make.
        then = replace(seen, keystore=True, chain=chain, key_spki_sha256=seen.asked)
        findings = leaf_findings(then, wanted, now)
        faults = [str(item) for item in findings if item.reason not in IN_TIME]
        return ((), ", ".join(faults)) if faults else (external.verified(chain, now), "")
    except ExternalError as error:
        return (), str(error)


def _unaware(
    seen: StoreObservation, external: External, root: Chain, now: datetime.datetime
) -> list[str]:
    """Commands for applications that would refuse a certificate of that root.

    :param root: empty while nobody has signed: it will be one of those that are declared.
    """
    roots = {*(root or external.roots)}
    try:
        # Then they have to trust it already.
        if external.verified(seen.chain, now)[-1] in roots:
            return []
    except ExternalError:
        pass
    return [item.command for item in external.identities if not roots & {*item.trusts}]


def stranger_of(
    store: StoreObservation,
    known: Collection[x509.Certificate],
    trusted: Sequence[x509.Certificate],
    outside: bool,
) -> str:
    """What shows that this cluster's authorities are others than those that are known here, or
    have come further, as a part of a sentence; empty when nothing does.

    Authorities of other names in a truststore are no sign of that: they are taken out of it.

    :param trusted: whom the store has to trust, newest first.
    :param outside: whether an authority outside issues the certificate.
    """
    elsewhere = "which is not in the CA directory"
    issuers = (*known, *store.chain[1:])
    if store.leaf and not outside and not any(signed_by(store.leaf, item) for item in issuers):
        return f"was issued by {store.leaf.issuer.rfc4514_string()}, {elsewhere}"
    lines = {_line(item.subject) for item in known}
    for item in store.trusted:
        if item not in known and _line(item.subject) in lines:
            return f"trusts {item.subject.rfc4514_string()}, {elsewhere}"
    # Truststores get a newer generation beside the older ones, and lose those only when they are
    # retired: whoever trusts them again might trust a key that has leaked.
    newer = [item in store.trusted for item in trusted]
    for at, item in enumerate(trusted):
        if any(newer[:at]) and not newer[at]:
            return f"no longer trusts {item.subject.rfc4514_string()}, which is in use here"
    return ""


def _line(authority: x509.Name) -> str:
    """The authority's name without its generation."""
    return re.sub(r" g\d+(?=,|$)", "", authority.rfc4514_string())
