"""Creates CSRs for keys generated on hosts, and has an external CA sign them."""

from __future__ import annotations

import datetime
from collections.abc import Generator
from dataclasses import replace

from cryptography import x509
from gevent.lock import RLock
from pyinfra import host, state
from pyinfra.api.command import FileUploadCommand, FunctionCommand, StringCommand
from pyinfra.api.operation import operation

from strongbox.engine.commands import Commands
from strongbox.engine.current_host import fail_operation, host_error
from strongbox.engine.host_calls import CallCommand, host_call
from strongbox.engine.operations import once_per_run
from strongbox.pki import external_ca, external_csr_signer, keystores, trusted_csrs
from strongbox.pki.certificate_profiles import LeafSpec
from strongbox.pki.csr_validation import UndeclaredCsrError, encode_declared_csr
from strongbox.pki.external_ca import ExternalCaExchange
from strongbox.pki.external_csr_signer import SignerError, SignerUnavailableError
from strongbox.pki.private_keys import spki_sha256
from strongbox.roles.tls.facts import make_csr_call
from strongbox.roles.tls.host.openssl_calls import generate_key
from strongbox.roles.tls.keystore_diff import DesiredStore, format_certificate_time
from strongbox.roles.tls.plan import (
    StoreDecision,
    decide_keystore_action,
    validate_external_ca_response,
)
from strongbox.roles.tls.renewal_due import renewal_due_time
from strongbox.roles.tls.store_specs import HostCertificates

_SIGNING = RLock()


def sign_with_external_signer(
    certificates: HostCertificates, base: str, decision: StoreDecision
) -> Generator[StringCommand | FunctionCommand | FileUploadCommand, None, StoreDecision]:
    """Have the external CA sign a keystore's CSR, and return the keystore's planned action with the
    signed certificate.

    Yields the host commands that create the CSR, if one is needed. If signing fails, the returned
    action keeps the current certificate, and the reason is recorded. An unusable response is not
    saved.
    """
    observed, desired, signer_settings = (
        decision.observed,
        decision.desired,
        certificates.settings.external_signer,
    )
    exchange, failed = desired.external, get_signing_failures()
    assert exchange is not None and signer_settings is not None
    store_ref, unchanged = (certificates.name, base), replace(decision, issue=False, request=False)
    if store_ref in failed:  # earlier in this run
        return unchanged
    if decision.request:
        yield from create_host_csr(
            base,
            desired.spec,
            exchange,
            not observed.key_awaiting_cert_sha256,
            certificates.settings.trust_dir,
        )
        exchange = exchange.load_csr_and_response(base.rpartition("/")[2])
        public_key = spki_sha256(x509.load_pem_x509_csr(exchange.request))
        observed = replace(observed, new_spki_sha256=public_key)
    request = encode_declared_csr(exchange.request, desired.spec)
    signer_env = {
        "STRONGBOX_CLUSTER": certificates.cluster,
        "STRONGBOX_HOST": certificates.hostname,
        "STRONGBOX_STORE": base.rpartition("/")[2],
    }
    try:
        # One host at a time: some signers lock a folder.
        with _SIGNING:
            days = certificates.settings.external_cert_lifetime_days
            sign = once_per_run(
                f"signer for {days} days",
                lambda: external_csr_signer.make_external_signer(signer_settings, days),
            )
            if outages := once_per_run("signer away", list[SignerUnavailableError]):
                raise outages[0]
            try:
                exchange = replace(exchange, answer=sign(request, signer_env))
            except SignerUnavailableError as error:
                outages.append(error)
                raise
        signed_at = datetime.datetime.now(datetime.UTC)
        chain, problem = validate_external_ca_response(observed, desired, exchange, signed_at)
        if not chain:
            cause = "it is for another key" if exchange.answer else "it is empty"
            raise SignerError(
                f"the signer's response is not used, as {problem or cause}. The signer is set "
                "in tls_external_signer; see `strongbox help external-ca` for what it must return"
            )
        exchange = external_ca.save_signed_chain(exchange, chain)
        if note := describe_shortened_lifetime(chain[0], desired):
            host.log(f"{base}: {note}")
        return decide_keystore_action(observed, replace(desired, external=exchange), signed_at)
    except SignerError as error:
        failed[store_ref] = f"nothing new was signed: {error}"
        if not (decision.is_current_store_usable and decision.current_certificate):
            return replace(unchanged, waits=failed[store_ref])
        end = f"{decision.current_certificate.not_valid_after_utc:%Y-%m-%d %H:%M} UTC"
        failed[store_ref] += f"; the current certificate expires on {end}"
        host.log(f"{base}: {failed[store_ref]}")
        return unchanged


def describe_shortened_lifetime(leaf: x509.Certificate, desired: DesiredStore) -> str:
    """Return a notice if the external CA signed for less time than tls_leaf_days; otherwise an
    empty string.
    """
    end, day = leaf.not_valid_after_utc, datetime.timedelta(days=1)
    lifetime = end - leaf.not_valid_before_utc
    if lifetime + day / 2 > desired.lifetime:
        return ""
    return (
        f"the external CA signed for {round(lifetime / day, 1):g} days, not tls_leaf_days "
        f"({desired.lifetime.days}): renewal is due from "
        f"{format_certificate_time(renewal_due_time(leaf, desired.renew_fraction))}, and it "
        f"expires on {format_certificate_time(end)}"
    )


def create_host_csr(
    base: str,
    spec: LeafSpec,
    outside: ExternalCaExchange,
    make_key: bool,
    trust_dir: str | None = None,
) -> Commands:
    """Have the host create a CSR, generating a new key first if *make_key*, and save it on the
    operator's machine. A CSR for anything other than *spec* is refused.
    """
    if make_key:
        path = keystores.key_awaiting_cert_path(base)
        yield CallCommand(host_call(generate_key, path, spec.key_type.value).labelled(path))
    else:
        yield StringCommand(":")  # the host is unchanged, but a CSR is saved locally
    request = make_csr_call(base, spec).run_on(host)
    try:
        declared = encode_declared_csr(request, spec)
        trusted_csrs.list_csr(outside.csr_path, declared, trust_dir)
        external_ca.save_csr(outside, declared)
    except UndeclaredCsrError as error:
        raise host_error(
            f"its CSR for {base} {error}, so it was neither saved nor signed. Unless you have just "
            "changed tls_key_type, the host may be compromised: examine it. Then delete "
            f"{keystores.key_awaiting_cert_path(base)} there, and run again"
        ) from None
    except OSError as error:
        raise host_error(
            f"{outside.csr_path}: {error.strerror}: the CSR was not saved; check permissions "
            "and free space, then run again"
        ) from None


def get_signing_failures() -> dict[tuple[str, str], str]:
    """Return this run's mutable record of the CSRs that the external CA failed to sign, by host and
    keystore.
    """
    return once_per_run("unsigned", dict)


@operation()
def fail_on_unsigned_csrs(certificates: HostCertificates) -> Commands:
    """Fail the run if the external signer did not sign one of the host's CSRs.

    Otherwise an unattended run from a timer would hide the failure.
    """
    missing = {
        base: reason
        for (name, base), reason in get_signing_failures().items()
        if name == certificates.name
    }
    if state.is_executing and missing:
        reason = "; ".join(
            f"{base.rpartition('/')[2]}: {reason}" for base, reason in missing.items()
        )
        yield FunctionCommand(fail_operation, (reason,), {})
    else:
        host.noop("every certificate was signed")
