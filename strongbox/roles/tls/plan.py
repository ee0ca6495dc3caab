"""Decides the action for one keystore and its truststore from their observed and desired state.

Pure: no saved state is involved.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from cryptography import x509

from strongbox.roles.tls.pki.external_ca import Chain, External, ExternalError
from strongbox.roles.tls.store_diff import (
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

# These reasons need no new key or certificate.
_KEEPS_KEY = {Reason.TRUST_MISSING, Reason.TRUST_CHANGED, Reason.LEFT_OVER}
# With any of these reasons, the store cannot be used for a connection.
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
    """The planned action for one keystore and its truststore.

    :param issue: write a new key, certificate and truststore. With an external CA, install
        ``signed``, first calling the external signer if that is empty.
    :param signed: the externally signed certificate and its intermediates.
    :param request: write a new CSR.
    :param waits: the action that the operator must take; the keystore stays unchanged until then.
    :param refused: the store waits because the external CA's response cannot be used.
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
        """The certificate now in the keystore, or None if there is no readable one."""
        return None if Reason.UNREADABLE in self.reasons else self.seen.leaf

    @property
    def to_sign(self) -> bool:
        """Whether the external signer must be called before a certificate can be installed."""
        return self.issue and self.wanted.external is not None and not self.signed

    @property
    def nothing_to_do(self) -> bool:
        return not self.findings

    @property
    def writes(self) -> bool:
        """Whether the truststore is written, with or without a new keystore."""
        return self.issue or self.trust_differs

    @property
    def trust_differs(self) -> bool:
        return bool(self.reasons & {Reason.TRUST_MISSING, Reason.TRUST_CHANGED})

    @property
    def remove_left_over(self) -> bool:
        """Whether files of the other store type exist, to be deleted once the new ones are in
        place.
        """
        return Reason.LEFT_OVER in self.reasons

    @property
    def usable(self) -> bool:
        """Whether the store works for connections as it is now, regardless of the planned
        action.
        """
        return not self.reasons & _UNUSABLE

    @property
    def shut_out(self) -> bool:
        """Whether peers no longer accept the store's certificate, and a new one is to be issued."""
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
    """Compare a store's observed and desired state, and return the action to take."""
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
    """Adapt a decision to an external CA: install its response if usable, or else request a
    certificate if needed.
    """
    observed, desired, needed = decision.seen, decision.wanted, decision.issue
    decision = replace(decision, issue=False)
    request, answer = external.request_path, external.answer_path
    signed, problem = judged(observed, desired, external, now)
    expects_certificate = bool(signed) or (needed and external.at_once)
    if (
        expects_certificate
        and decision.usable
        and (renewals := _unaware(observed, external, signed[-1:], now))
    ):
        what = f"{answer} is not used yet" if signed else "no signature is requested yet"
        return replace(
            decision,
            waits=f"{what}, as applications do not trust its root: {', '.join(renewals)}; deliver "
            "the renewed bundles, then run again",
        )
    if signed:
        arrival = Finding(Reason.SIGNED, f"until {minute(signed[0].not_valid_after_utc)}")
        return replace(
            decision, findings=(*decision.findings, arrival), issue=True, signed=signed[:-1]
        )
    if not needed:
        return decision
    if not observed.asked or not external.requests(observed.asked, desired.spec):
        problem, decision = "", replace(decision, request=True)
    if external.at_once:
        return replace(decision, issue=True)
    instructions = (
        f"put the certificate and any intermediate CA certificates into {answer}, then run again"
    )
    waits = f"{request} waits for its signature: have it signed, {instructions}"
    if problem:
        waits = (
            f"{answer} is not used, as {problem}. Replace it with a certificate that matches "
            f"{request}, followed by any intermediate CA certificates, then run again"
        )
    return replace(decision, waits=waits, refused=bool(problem))


def judged(
    seen: StoreObservation, wanted: StoreWanted, external: External, now: datetime.datetime
) -> tuple[Chain, str]:
    """Validate the external CA's response for the host's pending key, and return ``(chain,
    problem)``.

    The chain includes the root, and is empty if the response is unusable. Both are empty if no
    response has arrived for that key.
    """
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
        # Check it as if it were already installed in the keystore.
        candidate = replace(seen, keystore=True, chain=chain, key_spki_sha256=seen.asked)
        findings = leaf_findings(candidate, wanted, now)
        problems = [str(item) for item in findings if item.reason not in IN_TIME]
        return ((), ", ".join(problems)) if problems else (external.verified(chain, now), "")
    except ExternalError as error:
        return (), str(error)


def _unaware(
    seen: StoreObservation, external: External, root: Chain, now: datetime.datetime
) -> list[str]:
    """Return the renewal commands of the applications that do not trust the new certificate's root.

    :param root: empty if nothing is signed yet, in which case any declared root may be used.
    """
    roots = {*(root or external.roots)}
    try:
        # If the current certificate has that root, applications must already trust it.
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
    """Describe how a store shows that the CA directory is another cluster's or outdated; empty if
    it does not.

    The result is a sentence without its subject. CAs with unrelated names in a truststore are no
    such sign: they are simply removed.

    :param trusted: the CA certificates that the store should trust, newest first.
    :param outside: whether an external CA issues the store's certificate.
    """
    elsewhere = "which is not in the CA directory"
    issuers = (*known, *store.chain[1:])
    if store.leaf and not outside and not any(signed_by(store.leaf, ca) for ca in issuers):
        return f"was issued by {store.leaf.issuer.rfc4514_string()}, {elsewhere}"
    ca_names = {_line(ca.subject) for ca in known}
    for ca in store.trusted:
        if ca not in known and _line(ca.subject) in ca_names:
            return f"trusts {ca.subject.rfc4514_string()}, {elsewhere}"
    # A truststore gains a new generation beside the older ones, and loses those only once they are
    # retired. Trusting one again might mean trusting a leaked key.
    newer = [ca in store.trusted for ca in trusted]
    for index, ca in enumerate(trusted):
        if any(newer[:index]) and not newer[index]:
            return f"no longer trusts {ca.subject.rfc4514_string()}, which is in use here"
    return ""


def _line(authority: x509.Name) -> str:
    """Return a CA's subject as text, without the generation number."""
    return re.sub(r" g\d+(?=,|$)", "", authority.rfc4514_string())
