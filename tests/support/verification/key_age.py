"""Key rotations and the check of key age, for several test files."""

import datetime

from strongbox.compliance.check_types import CheckOutcome
from strongbox.compliance.crypto_assets import KeyKind, collect_assets
from strongbox.compliance.cryptoperiods import Cryptoperiods, today_utc
from strongbox.workflows.verify import evaluate
from strongbox.workflows.verify.checks import check_key_age
from strongbox.workflows.verify.key_age import check_key_ages

THEN = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=400)
EVERY_KIND = dict.fromkeys(map(str, KeyKind), 365)


def judged(keys, days=EVERY_KIND, dates=(), listed=()):
    periods, listing = Cryptoperiods(days, dict(dates)), collect_assets(lambda: keys)
    (answer,) = evaluate.evaluate_check(
        check_key_age.check,
        "host",
        lambda: check_key_ages(listing, periods, dict(listed), today_utc()),
    )
    return answer


def rotation(answer):
    """Return the rotation instructions from the check's only finding."""
    assert answer.outcome is CheckOutcome.FINDING, answer
    (line,) = answer.evidence
    return line.partition("its cryptoperiod is 365 days. Rotate it: ")[2]
