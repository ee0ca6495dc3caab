"""For any sequence of key service responses: when a writer continues, and when it stops."""

from __future__ import annotations

from random import Random

import pytest
from conftest import Clock, Service
from cryptography.hazmat.primitives.asymmetric import ec

from strongbox_messages import KeyUnavailableError
from strongbox_messages.custody.protocol import (
    DeniedError,
    DisabledError,
    KeyProviderError,
    UnavailableError,
)
from strongbox_messages.session_header import split
from strongbox_messages.settings import Key
from strongbox_messages.topic_encryptor import TopicEncryptor

MINUTE, HOUR = 60.0, 3600.0
ANSWERS: list[type[KeyProviderError] | None] = [
    None,
    None,
    None,
    UnavailableError,
    UnavailableError,
    DeniedError,
    DeniedError,
    DisabledError,
]
SIGNER = ec.derive_private_key(11, ec.SECP256R1())


@pytest.mark.parametrize("seed", range(50))
def test_writer_respects_its_time_limits_for_random_key_service_histories(
    seed: int, clock: Clock, beside: None, service: Service
) -> None:
    orders = TopicEncryptor(
        "production", "orders", "payments", SIGNER, Key("vault", "a/b"), service
    )
    chance = Random(seed)
    began: dict[bytes, float] = {}
    for answer in chance.choices(ANSWERS, k=12):
        service.says = lambda answer=answer: answer("so") if answer else None
        start, lasts = clock.now, chance.choice([3 * MINUTE, 12 * MINUTE, 20 * HOUR, 60 * HOUR])
        while (since := clock.now - start) < lasts:
            head = _write(orders)
            age = clock.now - began.setdefault(head, clock.now) if head else None
            if age is not None:
                assert age < 48 * HOUR
            if answer is None:
                assert age is not None, "it writes whenever it can get a key"
                assert age < 30 * HOUR + 6 * MINUTE or since <= MINUTE
            if answer is DisabledError:
                assert age is None or since <= 6 * MINUTE
            if answer is DeniedError:
                assert age is None or since <= 11 * MINUTE
            clock.now += MINUTE if since < 12 * MINUTE else 20 * MINUTE


def _write(orders: TopicEncryptor) -> bytes | None:
    try:
        return split(orders.encrypt(b""))
    except KeyUnavailableError:
        return None
