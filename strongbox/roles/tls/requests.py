"""Has an authority outside sign certificates for keys that hosts have made."""

from __future__ import annotations

import datetime
from collections.abc import Generator
from dataclasses import replace

from cryptography import x509
from gevent.lock import RLock
from pyinfra import host, state
from pyinfra.api.command import FileUploadCommand, FunctionCommand, QuoteString, StringCommand
from pyinfra.api.operation import operation

from strongbox.roles.common.operations import Commands, known, once, refuse, stop_run
from strongbox.roles.tls import external, signer, stores
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.external import External
from strongbox.roles.tls.facts import SigningRequest
from strongbox.roles.tls.findings import StoreWanted, minute, renewed_from
from strongbox.roles.tls.keys import KeyType, spki_sha256
from strongbox.roles.tls.leaf import LeafSpec
from strongbox.roles.tls.plan import Decision, decide, judged
from strongbox.roles.tls.signer import SignerAwayError, SignerError

_SIGNING = RLock()


def have_signed(
    certificates: HostCertificates, base: str, decision: Decision
) -> Generator[StringCommand | FunctionCommand | FileUploadCommand, None, Decision]:
    """The decision with what the signer has signed, or with the reason why the host has to go on
    with what it has. Nothing is kept of an answer that does not fit."""
    seen, wanted, who = decision.seen, decision.wanted, certificates.settings.external_signer
    outside, failed = wanted.external, unsigned()
    assert outside is not None and who is not None
    place, as_it_is = (certificates.name, base), replace(decision, issue=False, request=False)
    if place in failed:  # earlier in this run
        return as_it_is
    if decision.request:
        yield from ask(base, wanted.spec, outside, not seen.asked)
        outside = outside.of(base.rpartition("/")[2])
        public_key = spki_sha256(x509.load_pem_x509_csr(outside.request))
        seen = replace(seen, new_spki_sha256=public_key)
    whose = {
        "STRONGBOX_CLUSTER": certificates.cluster,
        "STRONGBOX_HOST": certificates.hostname,
        "STRONGBOX_STORE": base.rpartition("/")[2],
    }
    try:
        # One host at a time: some signers lock a folder.
        with _SIGNING:
            days = certificates.settings.external_days
            sign = once(f"signer for {days} days", lambda: signer.of(who, days))
            if away := once("signer away", list[SignerAwayError]):
                raise away[0]
            try:
                outside = replace(outside, answer=sign(outside.request, whose))
            except SignerAwayError as error:
                away.append(error)
                raise
        at = datetime.datetime.now(datetime.UTC)
        chain, fault = judged(seen, wanted, outside, at)
        if not chain:
            no_fault = "it is for another key" if outside.answer else "it is empty"
            raise SignerError(
                f"the signer's response is not used, as {fault or no_fault}. The signer is set "
                "in tls_external_signer; see `strongbox help external-ca` for what it must return"
            )
        outside = external.write_answer(outside, chain)
        if note := shorter_lifetime(chain[0], wanted):
            host.log(f"{base}: {note}")
        return decide(seen, replace(wanted, external=outside), at)
    except SignerError as error:
        failed[place] = f"nothing new was signed: {error}"
        if not (decision.usable and decision.old):
            return replace(as_it_is, waits=failed[place])
        end = f"{decision.old.not_valid_after_utc:%Y-%m-%d %H:%M} UTC"
        failed[place] += f"; the current certificate expires on {end}"
        host.log(f"{base}: {failed[place]}")
        return as_it_is


def shorter_lifetime(leaf: x509.Certificate, wanted: StoreWanted) -> str:
    """Say so if the external CA has signed for less time than tls_leaf_days."""
    end, day = leaf.not_valid_after_utc, datetime.timedelta(days=1)
    lifetime = end - leaf.not_valid_before_utc
    if lifetime + day / 2 > wanted.lifetime:
        return ""
    return (
        f"the external CA signed for {round(lifetime / day, 1):g} days, not tls_leaf_days "
        f"({wanted.lifetime.days}): renewal is due from "
        f"{minute(renewed_from(leaf, wanted.renew_fraction))}, and it expires on {minute(end)}"
    )


def ask(base: str, spec: LeafSpec, outside: External, make_key: bool) -> Commands:
    """Writes a request to the operator's machine, for the host's new key."""
    if make_key:
        path = stores.new_key(base)
        key, new = QuoteString(path), QuoteString(f"{path}.strongbox-new")
        yield StringCommand(
            "umask 077 && rm -f", new, "&& openssl genpkey -quiet -algorithm",
            _GENERATE[spec.key_type], "-out", new, "&& sync", new, "&& mv -fT", new, key,
        )  # fmt: skip
    else:
        yield StringCommand(":")  # nothing changes on the host, but a request is written here
    request = known(host.get_fact(SigningRequest, base=base, spec=spec), f"the CSR for {base}")
    try:
        external.write_request(outside, request)
    except OSError as error:
        raise refuse(
            f"{outside.request_path}: {error.strerror}: the CSR was not saved; check permissions "
            "and free space, then run again"
        ) from None


_GENERATE = {
    KeyType.EC_P256: "EC -pkeyopt ec_paramgen_curve:P-256",
    KeyType.RSA_3072: "RSA -pkeyopt rsa_keygen_bits:3072",
}


def unsigned() -> dict[tuple[str, str], str]:
    """Why a signer has not signed in this run, by host and store."""
    return once("unsigned", dict)


@operation()
def all_are_signed(certificates: HostCertificates) -> Commands:
    """
    Ends the run when a signer has not signed: only so does whoever runs it from a timer hear of it.
    """
    missing = {base: why for (name, base), why in unsigned().items() if name == certificates.name}
    if state.is_executing and missing:
        why = "; ".join(f"{base.rpartition('/')[2]}: {why}" for base, why in missing.items())
        yield FunctionCommand(stop_run, (why,), {})
    else:
        host.noop("every certificate was signed")
