"""Shared fixtures: identities, settings, a fake clock and a fake key provider."""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Message
from pyrage import x25519

from strongbox_messages import Decryptor, Encryptor, signing_key, topic_decryptor, topic_encryptor
from strongbox_messages.custody import build
from strongbox_messages.custody.protocol import DataKey, KeyProviderError
from strongbox_messages.record_decoder import RecordDecoder
from strongbox_messages.session_header import SessionHeader

# Keep AWS's libraries from finding real credentials or contacting the metadata service.
os.environ.update(
    AWS_ACCESS_KEY_ID="test",
    AWS_SECRET_ACCESS_KEY="test",
    AWS_SESSION_TOKEN="test",
    AWS_DEFAULT_REGION="eu-central-1",
    AWS_EC2_METADATA_DISABLED="true",
    AWS_CONFIG_FILE=os.devnull,
    AWS_SHARED_CREDENTIALS_FILE=os.devnull,
)

Properties = dict[str, str]
HANGS_S = 1800.0  # generous, even on a busy machine


@pytest.fixture(autouse=True)
def _same_jitter() -> None:
    random.seed(1)


@pytest.fixture
def identity(tmp_path: Path) -> str:
    """The recipient of an age identity in ``reader.age``."""
    made = x25519.Identity.generate()
    file = tmp_path / "reader.age"
    file.write_text(f"# made for a test\n{made}\n")
    file.chmod(0o600)
    return str(made.to_public())


@pytest.fixture
def properties(tmp_path: Path, identity: str) -> Properties:
    """For an application that writes and reads topic ``orders``."""
    public = signing_key.create(tmp_path / "payments.pem")
    return {
        "strongbox.domain": "production",
        "strongbox.keys.orders": "age:orders-2026",
        "strongbox.age.recipients.orders-2026": identity,
        "strongbox.age.identity.file": str(tmp_path / "reader.age"),
        "strongbox.writer": "payments",
        "strongbox.writer.key.file": str(tmp_path / "payments.pem"),
        "strongbox.writers.orders": f"payments:{public}",
    }


@dataclass
class Clock:
    """A fake clock that advances only when a test moves it or code waits."""

    now: float = 1000.0

    def __call__(self) -> float:
        return self.now

    def wait(self, seconds: float) -> bool:
        self.now += seconds
        return False


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock()
    monkeypatch.setattr(topic_decryptor, "monotonic", made)
    monkeypatch.setattr(topic_encryptor, "monotonic", made)
    return made


@dataclass
class Service:
    """A fake key service whose responses the test chooses. It records what it wrapped."""

    says: Callable[[], KeyProviderError | None] = lambda: None
    version: str = "1"
    wrapped: dict[bytes, bytes] = field(default_factory=dict)
    made: int = 0
    opened: int = 0

    def new_key(self, key_id: str, domain: str, topic: str) -> DataKey:
        self.made += 1
        if answer := self.says():
            raise answer
        key, name = os.urandom(32), f"{key_id} {self.made}".encode()
        self.wrapped[name] = key
        return DataKey(key, self.version, name)

    def unwrap(self, head: SessionHeader) -> bytes:
        self.opened += 1
        if answer := self.says():
            raise answer
        return self.wrapped[head.wrapped]


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> Service:
    made = Service()
    monkeypatch.setattr(build, "_provider", lambda *_: made)
    return made


@pytest.fixture
def writer(properties: Properties) -> Encryptor:
    return Encryptor(properties)


@pytest.fixture
def reader(properties: Properties) -> Iterator[Decryptor]:
    made = Decryptor(properties)
    yield made
    made.close()


@pytest.fixture
def beside(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a writer's background tasks synchronously."""

    class Beside:
        def __init__(self, target: Callable[..., None], args: tuple[object, ...], **_: object):
            self.start = lambda: target(*args)

    monkeypatch.setattr(topic_encryptor, "Thread", Beside)


def waiting_on(reader: Decryptor, clock: Clock) -> Decryptor:
    """Make the reader's waits advance the fake clock."""
    for item in reader._topics.values():
        item._closing = clock  # type: ignore[assignment]
    return reader


async def decode_async(reader: Decryptor, inner: Any, value: bytes | None) -> Any:
    """Return what the asynchronous consumer makes of a value in ``orders``."""
    record = Message("orders", 0, 0, value=value)
    return (await RecordDecoder(reader, inner).decode_async(record))[2]


def in_child(make: Callable[[], bytes]) -> bytes:
    """Return the result of a function that runs in a forked process."""
    ours, theirs = os.pipe()
    child = os.fork()
    if not child:
        try:
            os.write(theirs, make())
        finally:
            os._exit(0)
    os.close(theirs)
    with os.fdopen(ours, "rb") as pipe:
        data = pipe.read()
    os.waitpid(child, 0)
    return data
