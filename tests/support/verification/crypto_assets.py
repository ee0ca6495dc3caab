"""Cryptographic assets and their report, for several test files."""

import ssl

from strongbox.workflows.verify.model import HostInspection
from strongbox.workflows.verify.report import VerificationReport
from tests.support.pki.tls import NOW
from tests.support.verification.checks import declared, host_state, seen
from tests.support.verification.port_scan import strict

AES_128, AES_256 = (f"ECDHE-ECDSA-AES{it}" for it in ("128-GCM-SHA256", "256-GCM-SHA384"))


def server(identities, *ciphers):
    context = strict(identities)
    context.set_ecdh_curve("prime256v1")
    if ciphers:
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.set_ciphers(":".join(ciphers))
    return context


def report(listing, time=NOW, problem="", **more):
    looked = {"kafka1": HostInspection(host_state(seen()), assets=listing, problem=problem)}
    return VerificationReport.from_results(
        "payments", {"kafka1": declared("kafka1")}, looked, [], time, **more
    )
