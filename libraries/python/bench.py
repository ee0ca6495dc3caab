"""Measures messages per second on one core, compared with the AWS Encryption SDK and Tink.

Run ``python bench.py`` with `aws-encryption-sdk` and `tink` installed; a missing library is
skipped. It counts CPU time, so other load has little effect. All wrapping keys are local, so the
latency of a key service is excluded, although Tink would call it for each message.
The consumers read from librdkafka's mock broker, and only the application's thread is counted.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import DeserializingConsumer, Producer, TopicPartition

from strongbox_messages import DecryptingConsumer, Decryptor, Encryptor, signing_key
from strongbox_messages.custody import age

SIZES = (100, 1024)  # bytes
ROUNDS, SECONDS = 8, 0.2
RECORDS = 3000  # the mock broker keeps 5 MB of a partition

Bench = tuple[str, Callable[[bytes], bytes], Callable[[bytes], bytes]]


def make_writer_and_reader() -> tuple[Encryptor, Decryptor]:
    with tempfile.TemporaryDirectory() as folder:
        identity, key = Path(folder, "identity"), Path(folder, "key")
        properties = {
            "strongbox.domain": "production",
            "strongbox.keys.orders": "age:orders-2026",
            "strongbox.age.recipients.orders-2026": age.create_identity(identity),
            "strongbox.age.identity.file": str(identity),
            "strongbox.writer": "payments",
            "strongbox.writer.key.file": str(key),
            "strongbox.writers.orders": f"payments:{signing_key.create(key)}",
        }
        return Encryptor(properties), Decryptor(properties)


def ours() -> Bench:
    writer, reader = make_writer_and_reader()
    return (
        "strongbox_messages",
        lambda value: writer.encrypt(value, "orders"),
        lambda value: reader.decrypt(value, "orders"),
    )


def aws_encryption_sdk() -> Bench:
    """Use its fastest safe mode: cached data keys, and no signature per message."""
    import aws_encryption_sdk as sdk
    from aws_encryption_sdk.identifiers import Algorithm, EncryptionKeyType, WrappingAlgorithm
    from aws_encryption_sdk.internal.crypto.wrapping_keys import WrappingKey
    from aws_encryption_sdk.key_providers.raw import RawMasterKeyProvider

    class Provider(RawMasterKeyProvider):  # type: ignore[misc]
        provider_id = "bench"
        key = os.urandom(32)

        def _get_raw_key(self, key_id: str) -> WrappingKey:
            return WrappingKey(
                wrapping_algorithm=WrappingAlgorithm.AES_256_GCM_IV12_TAG16_NO_PADDING,
                wrapping_key=self.key,
                wrapping_key_type=EncryptionKeyType.SYMMETRIC,
            )

    provider = Provider()
    provider.add_master_key("key")
    materials = sdk.CachingCryptoMaterialsManager(
        master_key_provider=provider, cache=sdk.LocalCryptoMaterialsCache(100), max_age=86400.0
    )
    client, context = sdk.EncryptionSDKClient(), {"topic": "orders"}
    return (
        "AWS Encryption SDK",
        lambda value: client.encrypt(
            source=value,
            materials_manager=materials,
            encryption_context=context,
            algorithm=Algorithm.AES_256_GCM_HKDF_SHA512_COMMIT_KEY,
        )[0],
        lambda value: client.decrypt(source=value, materials_manager=materials)[0],
    )


def tink_envelope() -> Bench:
    import tink
    from tink import aead

    aead.register()
    template = aead.aead_key_templates.AES256_GCM
    remote = tink.new_keyset_handle(template).primitive(aead.Aead)
    envelope = aead.KmsEnvelopeAead(template, remote)
    return (
        "Tink KmsEnvelopeAead",
        lambda value: envelope.encrypt(value, b"orders"),
        lambda value: envelope.decrypt(value, b"orders"),
    )


def rate(call: Callable[[bytes], bytes], value: bytes) -> float:
    """Return the calls per second of CPU time."""
    calls, start = 0, time.process_time()
    while (used := time.process_time() - start) < SECONDS:
        for _ in range(100):
            call(value)
        calls += 100
    return calls / used


def compare(calls: dict[str, tuple[Callable[[bytes], bytes], bytes]]) -> dict[str, float]:
    """Take the best of several rounds, which alternate the candidates so that load affects all
    alike.
    """
    best = dict.fromkeys(calls, 0.0)
    for _ in range(ROUNDS):
        for name, (call, value) in calls.items():
            best[name] = max(best[name], rate(call, value))
    return best


def benches() -> Iterator[Bench]:
    for make in (ours, aws_encryption_sdk, tink_envelope):
        try:
            yield make()
        except ModuleNotFoundError as error:
            print(f"left out: {error.name} is not installed")


def poll_rate(consumer: Any) -> float:
    """Return the records that a new consumer polls per second of this thread's CPU time."""
    consumer.assign([TopicPartition("orders", 0, 0)])
    consumer.poll(30)  # connects, and unwraps the key
    start = time.thread_time()
    for _ in range(RECORDS - 1):
        if consumer.poll(30) is None:
            raise SystemExit("the mock broker returned too few records")
    used = time.thread_time() - start
    consumer.close()
    return (RECORDS - 1) / used


def compare_consumers(size: int) -> None:
    """Print the rate of `DecryptingConsumer`, and of a consumer that decrypts nothing."""
    writer, reader = make_writer_and_reader()
    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics("orders", 30).brokers.values()
    for _ in range(RECORDS):
        producer.produce("orders", writer.encrypt(os.urandom(size), "orders"), partition=0)
    producer.flush(30)
    config = {"bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "bench"}
    consumers: dict[str, Callable[[], object]] = {
        "DecryptingConsumer": lambda: DecryptingConsumer(config, reader),
        "DeserializingConsumer": lambda: DeserializingConsumer(config),
    }
    for name, make in consumers.items():
        best = max(poll_rate(make()) for _ in range(ROUNDS))
        print(f"poll    {size:5} B  {name:22}{best:9,.0f}/s")


def main() -> None:
    found = list(benches())
    for size in SIZES:
        message = os.urandom(size)
        values = {name: encrypt(message) for name, encrypt, _ in found}
        encrypting = {name: (encrypt, message) for name, encrypt, _ in found}
        decrypting = {name: (decrypt, values[name]) for name, _, decrypt in found}
        for what, calls in (("encrypt", encrypting), ("decrypt", decrypting)):
            rates = compare(calls)
            first = next(iter(rates.values()))
            for name, a_second in rates.items():
                print(
                    f"{what} {size:5} B  {name:22}{a_second:9,.0f}/s, {first / a_second:5.1f} "
                    f"times as long, +{len(values[name]) - size} B"
                )
        compare_consumers(size)


if __name__ == "__main__":
    main()
