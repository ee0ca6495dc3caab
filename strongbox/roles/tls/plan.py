"""Decides the action for one keystore and its truststore from their observed and desired state.

Pure: no saved state is involved.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from cryptography import x509

from strongbox.operator_io.text import abbreviate
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.external_ca import Chain, ExternalCaError, ExternalCaExchange
from strongbox.pki.name_constraints import describe_forbidden_names
from strongbox.roles.tls.ca_chain import FORBIDDEN_NAME_FIX
from strongbox.roles.tls.keystore_diff import (
    EARLY_RENEWAL_REASONS,
    DesiredStore,
    ObservedStore,
    StoreChangeReason,
    StoreDifference,
    compare_keystore,
    compare_truststore,
    format_certificate_time,
    is_issued_by,
    list_undeclared_sans,
)

# These reasons need no new key or certificate.
_KEEPS_KEY = {
    StoreChangeReason.TRUST_MISSING,
    StoreChangeReason.TRUST_CHANGED,
    StoreChangeReason.LEFT_OVER,
}
# With any of these reasons, the store cannot be used for a connection.
_UNUSABLE = {
    StoreChangeReason.MISSING,
    StoreChangeReason.UNREADABLE,
    StoreChangeReason.KEY_MISMATCH,
    StoreChangeReason.EXPIRED,
    StoreChangeReason.REVOKED,
    StoreChangeReason.NOT_YET_VALID,
    StoreChangeReason.TRUST_MISSING,
}
# With any of these, the certificate does not belong in the store.
_MISPLACED = {
    StoreChangeReason.SUBJECT_CHANGED,
    StoreChangeReason.UNTRUSTED,
    StoreChangeReason.IS_CA,
}


@dataclass(frozen=True)
class StoreDecision:
    """The planned action for one keystore and its truststore.

    :param issue: whether to write a new key, certificate and truststore. With an external CA, the
        certificate is ``signed``, and is first requested from that CA if ``signed`` is empty.
    :param signed: the certificate from the external CA, and its intermediates.
    :param request: whether to write a new CSR.
    :param waits: what the operator must do first; the keystore stays unchanged until then.
    :param refused: whether the reason for waiting is an unusable response from the external CA, or
        a name that the chain to a company's root forbids.
    """

    observed: ObservedStore
    desired: DesiredStore
    findings: tuple[StoreDifference, ...]
    issue: bool
    signed: Chain = ()
    request: bool = False
    waits: str = ""
    refused: bool = False

    @property
    def current_certificate(self) -> x509.Certificate | None:
        """The certificate now in the keystore, or None if there is no readable one."""
        return (
            None
            if StoreChangeReason.UNREADABLE in self.change_reasons
            else self.observed.leaf_certificate
        )

    @property
    def needs_external_signer(self) -> bool:
        """Whether the external signer must be called before a certificate can be installed."""
        return self.issue and self.desired.external is not None and not self.signed

    @property
    def is_up_to_date(self) -> bool:
        return not self.findings

    @property
    def writes_truststore(self) -> bool:
        """Whether the truststore is written, or the keystore beside it."""
        return self.issue or self.is_truststore_outdated

    @property
    def is_truststore_outdated(self) -> bool:
        return bool(
            self.change_reasons & {StoreChangeReason.TRUST_MISSING, StoreChangeReason.TRUST_CHANGED}
        )

    @property
    def has_wrong_format_files(self) -> bool:
        """Whether keystore files in the undeclared format (PEM or PKCS#12) exist, to be deleted
        once the new ones are in place.
        """
        return StoreChangeReason.LEFT_OVER in self.change_reasons

    @property
    def is_current_store_usable(self) -> bool:
        """Whether the store works for connections as it is now, regardless of the planned
        action.
        """
        return not self.change_reasons & _UNUSABLE

    @property
    def needs_immediate_reissue(self) -> bool:
        """Whether peers no longer accept the store's certificate, and a new one is to be issued."""
        trusted = self.desired.trusted
        dropped = (
            StoreChangeReason.WRONG_ISSUER in self.change_reasons
            and not self.desired.trusts_external_cas
            and not any(
                is_issued_by(leaf, item) for leaf in self.observed.chain[:1] for item in trusted
            )
        )
        return self.issue and (dropped or not self.is_current_store_usable)

    @property
    def shows_fault(self) -> bool:
        """Whether the store is unusable, or it or its CSR may have been tampered with."""
        return bool(
            self.refused
            or self.needs_immediate_reissue
            or self.change_reasons & (_UNUSABLE | _MISPLACED)
            or {*self.observed.trusted} - {*self.desired.trusted}
        )

    @property
    def change_reasons(self) -> frozenset[StoreChangeReason]:
        return frozenset(finding.reason for finding in self.findings)

    def __str__(self) -> str:
        return ", ".join(str(finding) for finding in self.findings) or "nothing to do"


def decide_keystore_action(
    observed: ObservedStore, desired: DesiredStore, now: datetime.datetime
) -> StoreDecision:
    """Compare a store's observed and desired state, and return the action to take."""
    findings = [*compare_keystore(observed, desired, now), *compare_truststore(observed, desired)]
    if observed.left_over:
        findings.append(StoreDifference(StoreChangeReason.LEFT_OVER))
    issue = any(finding.reason not in _KEEPS_KEY for finding in findings)
    decision = StoreDecision(observed, desired, tuple(findings), issue)
    if desired.external:
        return _decide_with_external_ca(decision, desired.external, now)
    for ca in (desired.issuer, *desired.successors):
        if forbidden := describe_forbidden_names(desired.chains.get(ca, ()), [desired.spec]):
            return replace(
                decision,
                findings=(*findings, StoreDifference(StoreChangeReason.UNTRUSTED, forbidden)),
                issue=False,
                waits=f"{forbidden}: {FORBIDDEN_NAME_FIX}",
                refused=True,
            )
    return decision


def _decide_with_external_ca(
    decision: StoreDecision, external: ExternalCaExchange, now: datetime.datetime
) -> StoreDecision:
    """Adapt a decision to an external CA: install its response if usable, or else request a
    certificate if needed.
    """
    observed, desired, needed = decision.observed, decision.desired, decision.issue
    decision = replace(decision, issue=False)
    request, answer = external.csr_path, external.signed_chain_path
    pending = observed.key_awaiting_cert_sha256
    foreign = external.describe_foreign_certificates([pending, observed.key_spki_sha256])
    # A new CSR would delete this certificate, and with it the only sign of the swap.
    if foreign and external.is_csr_changed and (external.request or pending):
        arrival = StoreDifference(StoreChangeReason.SIGNED, "for another key")
        waits = (
            f"{request} was replaced or deleted, and {answer} is for another key than the host's, "
            f"whose holder can pose as this broker: have {foreign} revoked, and find out who "
            "changed the CSR. Then delete both files, and run again"
        )
        return replace(decision, findings=(*decision.findings, arrival), waits=waits, refused=True)
    signed, problem = validate_external_ca_response(observed, desired, external, now)
    expects_certificate = bool(signed) or (needed and external.at_once)
    if (
        expects_certificate
        and decision.is_current_store_usable
        and (renewals := _list_client_renewal_commands(observed, external, signed[-1:], now))
    ):
        what = f"{answer} is not used yet" if signed else "no signature is requested yet"
        return replace(
            decision,
            waits=f"{what}, as applications do not trust its root: {', '.join(renewals)}; deliver "
            "the renewed bundles, then run again",
        )
    if signed:
        detail = f"until {format_certificate_time(signed[0].not_valid_after_utc)}"
        if added := list_undeclared_sans(signed[0], desired.spec):
            detail += f", with the undeclared SANs {abbreviate(added)}"
        arrival = StoreDifference(StoreChangeReason.SIGNED, detail)
        return replace(
            decision, findings=(*decision.findings, arrival), issue=True, signed=signed[:-1]
        )
    if not needed:
        return decision
    if not observed.key_awaiting_cert_sha256 or not external.has_matching_csr(
        observed.key_awaiting_cert_sha256, desired.spec
    ):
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
        if foreign:
            waits += (
                ". Unless you have mixed up the files, another CSR was submitted in its place: "
                f"have {foreign} revoked"
            )
    return replace(decision, waits=waits, refused=bool(problem))


def validate_external_ca_response(
    observed: ObservedStore,
    desired: DesiredStore,
    external: ExternalCaExchange,
    now: datetime.datetime,
) -> tuple[Chain, str]:
    """Validate the external CA's response for the host's pending key, and return ``(chain,
    problem)``.

    The chain includes the root, and is empty if the response is unusable. Both are empty if no
    response has arrived for that key.
    """
    if not observed.key_awaiting_cert_sha256 or not external.answer:
        return (), ""
    try:
        chain = external.find_signed_chain(observed.key_awaiting_cert_sha256)
        if not chain:
            in_use = external.find_signed_chain(observed.key_spki_sha256)
            return (
                (),
                "" if in_use else "it is for another key than the one that the host generated",
            )
        # Check it as if it were already installed in the keystore.
        candidate = replace(
            observed, keystore=True, chain=chain, key_spki_sha256=observed.key_awaiting_cert_sha256
        )
        findings = compare_keystore(candidate, desired, now)
        problems = [str(item) for item in findings if item.reason not in EARLY_RENEWAL_REASONS]
        return ((), ", ".join(problems)) if problems else (external.verify_chain(chain, now), "")
    except ExternalCaError as error:
        return (), str(error)


def _list_client_renewal_commands(
    observed: ObservedStore, external: ExternalCaExchange, root: Chain, now: datetime.datetime
) -> list[str]:
    """Return the renewal commands of the applications that do not trust the new certificate's root.

    :param root: empty if nothing is signed yet, in which case any declared root may be used.
    """
    roots = {*(root or external.roots)}
    try:
        # If the current certificate has that root, applications must already trust it.
        if external.verify_chain(observed.chain, now)[-1] in roots:
            return []
    except ExternalCaError:
        pass
    return [item.command for item in external.identities if not roots & {*item.trusts}]


def describe_ca_directory_mismatch(
    store: ObservedStore,
    known: Collection[x509.Certificate],
    trusted: Sequence[x509.Certificate],
    outside: bool,
) -> str:
    """Describe how a host's keystore or truststore shows that the operator's CA directory is
    outdated or another cluster's.

    Returns a phrase to follow the keystore's name in a message, or an empty string if nothing shows
    that. Unrelated CAs in a truststore do not count: they are simply removed.

    :param trusted: the CA certificates that the truststore should hold, newest first.
    :param outside: whether an external CA issues the keystore's certificate.
    """
    elsewhere = "which is not in the CA directory"
    # A chain identifies an external CA, unless it is that of another cluster's CA.
    is_strongbox_ca = re.compile(rf"CN=\S+ ({'|'.join(CaName)}) CA g\d+,").match
    external = (ca for ca in store.chain[1:] if not is_strongbox_ca(ca.subject.rfc4514_string()))
    issuers = (*known, *external)
    if (
        store.leaf_certificate
        and not outside
        and not any(is_issued_by(store.leaf_certificate, ca) for ca in issuers)
    ):
        return f"was issued by {store.leaf_certificate.issuer.rfc4514_string()}, {elsewhere}"
    ca_names = {_ca_subject_without_generation(ca.subject) for ca in known}
    for ca in store.trusted:
        if ca not in known and _ca_subject_without_generation(ca.subject) in ca_names:
            return f"trusts {ca.subject.rfc4514_string()}, {elsewhere}"
    # A truststore gains a new generation beside the older ones, and loses those only once they are
    # retired. Trusting one again might mean trusting a leaked key.
    newer = [ca in store.trusted for ca in trusted]
    for index, ca in enumerate(trusted):
        if any(newer[:index]) and not newer[index]:
            return f"no longer trusts {ca.subject.rfc4514_string()}, which is in use here"
    return ""


def _ca_subject_without_generation(issuer: x509.Name) -> str:
    """Return a CA's subject as text, without the generation number."""
    return re.sub(r" g\d+(?=,|$)", "", issuer.rfc4514_string())
