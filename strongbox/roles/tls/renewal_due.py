"""When a certificate is due for renewal. `keystore_diff` has the other reasons to replace one."""

from __future__ import annotations

import datetime

from cryptography import x509


def renewal_due_time(certificate: x509.Certificate, fraction: float) -> datetime.datetime:
    """Return the time from which less than *fraction* of the certificate's lifetime remains."""
    end = certificate.not_valid_after_utc
    return end - (end - certificate.not_valid_before_utc) * fraction
