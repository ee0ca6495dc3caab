"""Throttling and paging.

The rates are from "Request throttling for the Amazon EC2 API" and KMS's "Request quotas".
"""

from random import Random

from tests.support.aws.simulated.wire import ApiError

READING = ("Describe", "Get", "List")
# Bucket size and tokens per second. Each action has its own bucket.
_EC2_READ, _EC2_UNFILTERED, _EC2_CHANGE = (100, 20), (50, 10), (50, 5)
_EC2_OTHERS = {
    **dict.fromkeys(("CreateSnapshot", "CreateVolume", "DeleteSnapshot", "DeleteVolume"), (100, 5)),
    **dict.fromkeys(("CreateTags", "DeleteTags"), (100, 10)),
}
_KMS_PER_SECOND = {
    "DescribeKey": 2000, "EnableKeyRotation": 15, "GetKeyPolicy": 1000,
    "GetKeyRotationStatus": 1000, "ListAliases": 500, "ListKeys": 500, "ListResourceTags": 2000,
    "PutKeyPolicy": 15, "TagResource": 10,
}  # fmt: skip
_KMS_LOWEST = 5


def _bucket(service, operation, parameters):
    if service == "kms":
        return (_KMS_PER_SECOND.get(operation, _KMS_LOWEST),) * 2
    if not operation.startswith(READING):
        return _EC2_OTHERS.get(operation, _EC2_CHANGE)
    is_unfiltered = operation.startswith("Describe") and not parameters
    return _EC2_UNFILTERED if is_unfiltered else _EC2_READ


class Throttle:
    """Token buckets, which other users of the account empty now and then.

    :ivar busy: the share of calls that find their bucket empty for that reason.
    """

    def __init__(self, clock, seed, busy):
        self._clock, self._seed, self.busy = clock, seed, busy
        self._buckets, self._randoms = {}, {}

    def take_token(self, service, operation, parameters):
        size, rate = _bucket(service, operation, parameters)
        now = self._clock.monotonic()
        tokens, then = self._buckets.get((operation, size), (size, now))
        tokens = min(size, tokens + (now - then) * rate)
        # One sequence for each action, so that its outcomes do not depend on other calls' timing.
        if operation not in self._randoms:
            self._randoms[operation] = Random(f"{self._seed}/{operation}")
        if self._randoms[operation].random() < self.busy or tokens < 1:
            if service == "kms":
                raise ApiError("ThrottlingException", "Rate exceeded")
            raise ApiError("RequestLimitExceeded", "Request limit exceeded.", 503)
        self._buckets[operation, size] = tokens - 1, now


class Pages:
    """Splits lists into pages in any order. A page can be empty although more follow.

    :ivar size: the most items in a page.
    """

    def __init__(self, random, size):
        self._random, self.size, self._rests = random, size, {}

    def take(self, items, token, most):
        """Return a page and the next one's token, or None after the last page."""
        if token is None:
            items = self._random.sample(items, len(items))
        elif (items := self._rests.get(token)) is None:
            raise ApiError("InvalidPaginationToken", f"The token {token} is not valid.")
        count = self._random.choice((0, *[min(self.size, most or self.size)] * 3))
        if len(items) <= count:
            return items, None
        token = f"page-{len(self._rests)}"
        self._rests[token] = items[count:]
        return items[:count], token
