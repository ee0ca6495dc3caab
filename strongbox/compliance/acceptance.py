"""Decides whether an entry of ``evidence_accepted`` accepts a risk."""

from __future__ import annotations

import datetime

#: Stands for the reason in the printed example of an acceptance, and is none.
REASON_PLACEHOLDER = "WHY"


def find_acceptance_problem(reason: str, until: str, today: datetime.date) -> str:
    """Return why an acceptance does not count; empty if it does.

    :param until: its last day, in ISO format; empty if it has none.
    """
    if until and until < today.isoformat():
        return f"expired on {until}"
    return "gives no reason" if reason.strip() in ("", REASON_PLACEHOLDER) else ""
