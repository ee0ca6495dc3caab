"""Notices that nothing renews a cluster. The evidence is on the hosts, so any machine counts."""

from __future__ import annotations

import datetime
from collections.abc import Iterable
from contextlib import suppress

from pyinfra import host

from strongbox.engine.call_format import HostCallError
from strongbox.engine.host_calls import host_call
from strongbox.engine.run_options import get_run_options
from strongbox.pki.settings import TlsSettings
from strongbox.roles.tls.expiry_report import CertificateStatus
from strongbox.roles.tls.host.renewal_attempts import record_renewal_attempt

SCHEDULE = "strongbox schedule -i INVENTORY"
_DAY_S = 24 * 3600
_MIN_DAYS, _MAX_DAYS = 2, 31


def note_renewal_attempt() -> None:
    """Record a run with ``-y`` on the current host. Any other may still be declined.

    It is no change of the host, and stops no renewal.
    """
    if get_run_options().yes and not get_run_options().dry:
        with suppress(HostCallError):
            host_call(record_renewal_attempt).run_on(host)


def find_neglected_renewal(
    attempts: Iterable[int],
    certificates: Iterable[CertificateStatus],
    settings: TlsSettings,
    now: datetime.datetime,
) -> list[str]:
    """Return a note if nothing has tried to renew for a month, or half the time for a renewal.

    :param attempts: each host's `read_renewal_attempt`.
    :param certificates: a host's new certificate counts as an attempt.
    """
    issued = [
        item.certificate.not_valid_before_utc.timestamp()
        for item in certificates
        if item.host and item.certificate
    ]
    if not issued:
        return []
    ages = [(now.timestamp() - time) / _DAY_S for time in (*attempts, *issued)]
    # A host with a wrong clock must not silence this.
    days = min((age for age in ages if age > -1), default=0)
    half_window = settings.leaf_days * settings.renew_fraction / 2
    if days <= max(_MIN_DAYS, min(_MAX_DAYS, half_window)):
        return []
    return [
        f"nothing has tried to renew the certificates for {int(days)} days. Check the renewal "
        f"timer or pipeline, or set one up: {SCHEDULE}"
    ]
