"""Judges the client certificates that the servers have seen in use. Pure."""

from __future__ import annotations

import datetime
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from strongbox.operator_io.text import abbreviate, count_with_noun
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.issued_client_certs import ClientIdentity
from strongbox.pki.revoked_certificates import identify_certificate, infer_issue_time
from strongbox.roles.tls.host.certificate_uses import CertificateUse

_EXPIRING = 0.1  # the part of the lifetime that is left, as in CertificatesInUse.java
_LAST_TIME = 253402300799
_REVOKED = "revoked"


@dataclass(frozen=True)
class CertificateInUse:
    """One client certificate, over all hosts. ``problem`` is empty if it is in order.

    :param name: its principal, or its subject if the folder knows none.
    """

    name: str
    subject: str
    issuer: str
    serial: str
    not_after: datetime.datetime
    last_used: datetime.datetime
    connections: int
    addresses: Sequence[str]
    hosts: Sequence[str]
    problem: str = ""
    remedy: str = ""

    @property
    def is_revoked(self) -> bool:
        """Whether a server has accepted it despite its revocation."""
        return self.problem == _REVOKED

    @property
    def activity(self) -> str:
        when = f"last used {self.last_used:%Y-%m-%d %H:%M} UTC"
        what = count_with_noun(self.connections, "connection") if self.connections else when
        return f"{what} from {abbreviate(self.addresses, 3)}" if self.addresses else what


def judge_certificates_in_use(
    uses: Mapping[str, Sequence[CertificateUse]],
    issued: Sequence[ClientIdentity],
    external: Mapping[str, str],
    own_subjects: Collection[str],
    now: datetime.datetime,
    revoked: Collection[RevocationEntry] = (),
) -> list[CertificateInUse]:
    """Return the certificates that clients still use.

    One without open connections is left out once its client has switched: a later certificate was
    used after it, or it has not been used since its renewal.

    :param uses: by host.
    :param external: the principals of external certificates, by subject.
    :param own_subjects: those of the hosts' keystores, which are renewed without their users.
    :param revoked: the cluster's revocations. A server that enforces one stops listing its uses.
    """
    by_subject: dict[str, list[tuple[str, CertificateUse]]] = defaultdict(list)
    for host, use in ((host, use) for host, items in uses.items() for use in items):
        by_subject[use.subject].append((host, use))
    records: dict[str, list[ClientIdentity]] = defaultdict(list)
    for item in issued:
        records[item.certificate.subject.rfc4514_string()].append(item)
    judged = (
        _judge(
            serial, by_subject[subject], records[subject], external.get(subject, ""), now, revoked
        )
        for subject in sorted(by_subject.keys() - own_subjects)
        for serial in sorted({use.serial for _, use in by_subject[subject]})
    )
    return [*filter(None, judged)]


def _judge(
    serial: str,
    of_subject: Sequence[tuple[str, CertificateUse]],
    records: Sequence[ClientIdentity],
    external_name: str,
    now: datetime.datetime,
    revoked: Collection[RevocationEntry],
) -> CertificateInUse | None:
    """Judge one certificate of a subject; None if its client no longer uses it."""
    own = [(host, use) for host, use in of_subject if use.serial == serial]
    last = max((use for _, use in own), key=lambda use: use.last_used_ms)
    connections = sum(use.connections for _, use in own)
    issued_at = infer_use_issue_time(last)

    recorded = _map_issue_times_by_serial(records)
    renewal_times: list[int] = []
    if serial not in recorded:
        renewal_times = [time for time in recorded.values() if time >= issued_at]
        if not connections and _has_switched(last, renewal_times, of_subject):
            return None

    name = records[0].principal if records else external_name or last.subject
    if any(entry.revokes(last.subject, serial, issued_at) for entry in revoked):
        problem = _REVOKED
        remedy = "give every host the revocation: strongbox run unlock"
    else:
        problem = _describe_problems(last, now, is_superseded=bool(renewal_times))
        remedy = _advise_on_replacement(name, records, is_superseded=bool(renewal_times))
    return CertificateInUse(
        name=name,
        subject=last.subject,
        issuer=last.issuer,
        serial=serial,
        not_after=_to_time(last.not_after),
        last_used=now if connections else _to_time(last.last_used_ms // 1000),
        connections=connections,
        addresses=sorted({use.address for _, use in own} - {""}),
        hosts=sorted({host for host, _ in own}),
        problem=problem,
        remedy=remedy if problem else "",
    )


def _map_issue_times_by_serial(records: Sequence[ClientIdentity]) -> dict[str, int]:
    identified = (identify_certificate(record.certificate) for record in records)
    return {serial: issued_at for _, serial, issued_at in identified}


def _has_switched(
    last: CertificateUse,
    renewal_times: Sequence[int],
    of_subject: Sequence[tuple[str, CertificateUse]],
) -> bool:
    """Return whether a renewal, or the use of a later certificate, followed the last use."""
    if any(time * 1000 > last.last_used_ms for time in renewal_times):
        return True
    issued_at = infer_use_issue_time(last)
    return any(
        infer_use_issue_time(use) > issued_at and use.last_used_ms >= last.last_used_ms
        for _, use in of_subject
    )


def _describe_problems(use: CertificateUse, now: datetime.datetime, *, is_superseded: bool) -> str:
    problems = ["superseded"] if is_superseded else []
    remaining_s = use.not_after - now.timestamp()
    lifetime_s = use.not_after - use.not_before
    if remaining_s < lifetime_s * _EXPIRING:
        problems.append("expired" if remaining_s < 0 else "expiring")
    return " and ".join(problems)


def _advise_on_replacement(
    name: str, records: Sequence[ClientIdentity], *, is_superseded: bool
) -> str:
    if is_superseded:
        return (
            f"restart {name} with its newest bundle, or cut the old one off: strongbox revoke -i "
            f"INVENTORY {name} --superseded"
        )
    if records:
        return f"{records[0].command}, and restart {name} with the new bundle"
    return f"restart {name} with a new certificate from its CA"


def infer_use_issue_time(use: CertificateUse) -> int:
    """Return when the cluster issued a certificate that a host has seen."""
    return infer_issue_time(use.not_before, use.not_after, use.subject)


def _to_time(seconds: int) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(min(max(seconds, 0), _LAST_TIME), datetime.UTC)
