"""Measures messages per second on one core, compared with the AWS Encryption SDK and Tink.

Run ``python bench.py`` with `aws-encryption-sdk`, `six` and `tink`; a missing library is
skipped. It counts CPU time, so other load has little effect. All wrapping keys are local, so the
latency of a key service is excluded, although Tink would call it for each message.
The consumers read from librdkafka's mock broker, whose threads and librdkafka's are not counted.
"""

from __future__ import annotations

import asyncio
import os
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

from strongbox_messages import (
    AsyncDecryptingConsumer,
    DecryptingConsumer,
    Decryptor,
    Encryptor,
    signing_key,
)
from strongbox_messages.custody import age

SIZES = (100, 1024)  # bytes
ROUNDS, SECONDS = 8, 0.2
RECORDS = 3000  # the mock broker keeps 5 MB of a partition
BATCH = 500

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


def read_rate(consumer: Any, count: int, decrypt: Callable[[bytes], bytes] | None = None) -> float:
    """Return the records that a new consumer reads per second of this thread's CPU time.

    :param count: the records in each batch, or 1 for ``poll``.
    """
    consumer.assign([TopicPartition("orders", 0, 0)])
    consumer.poll(30)  # connects, and unwraps the key
    start = time.thread_time()
    for _ in range(RECORDS // count):
        for record in consumer.consume(count, 30) if count > 1 else [consumer.poll(30)]:
            if decrypt:
                decrypt(record.value())
    used = time.thread_time() - start
    assert consumer.position([TopicPartition("orders", 0)])[0].offset == RECORDS + 1
    consumer.close()
    return RECORDS / used


async def read_rate_async(config: dict[str, Any], reader: Decryptor, count: int) -> float:
    """Return the same for `AsyncDecryptingConsumer`, with the CPU time of its worker thread."""
    with ThreadPoolExecutor(1) as worker:

        def clock() -> float:
            return time.thread_time() + worker.submit(time.thread_time).result()

        consumer = await AsyncDecryptingConsumer(config, reader, executor=worker)
        await consumer.assign([TopicPartition("orders", 0, 0)])
        await consumer.poll(30)
        start = clock()
        for _ in range(RECORDS // count):
            await (consumer.consume(count, 30) if count > 1 else consumer.poll(30))
        used = clock() - start
        assert (await consumer.position([TopicPartition("orders", 0)]))[0].offset == RECORDS + 1
        await consumer.close()
    return RECORDS / used


def fill_topic(size: int, encrypt: Callable[[bytes], bytes]) -> tuple[Producer, dict[str, Any]]:
    """Return a mock broker's owner, and a consumer's configuration for it."""
    producer = Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics("orders", 30).brokers.values()
    for _ in range(RECORDS + 1):
        producer.produce("orders", encrypt(os.urandom(size)), partition=0)
    producer.flush(30)
    config = {"bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "bench"}
    return producer, config | {"enable.auto.commit": False, "log_level": 0}


def compare_consumers(size: int, peers: list[Bench]) -> None:
    """Print the consumers' rates, and those of a plain consumer with and without a peer."""
    writer, reader = make_writer_and_reader()
    _owner, config = fill_topic(size, lambda value: writer.encrypt(value, "orders"))
    consumers: dict[str, Callable[[int], float]] = {
        "DecryptingConsumer": lambda count: read_rate(DecryptingConsumer(config, reader), count),
        "AsyncDecryptingConsumer": lambda count: asyncio.run(
            read_rate_async(config, reader, count)
        ),
        "Consumer": lambda count: read_rate(Consumer(config), count),
    }
    for name, encrypt, decrypt in peers:
        topic = fill_topic(size, encrypt)
        consumers[f"Consumer, {name}"] = lambda count, topic=topic, decrypt=decrypt: read_rate(
            Consumer(topic[1]), count, decrypt
        )
    for what, count in (("poll", 1), ("consume", BATCH)):
        rounds = [[measure(count) for measure in consumers.values()] for _ in range(ROUNDS)]
        for name, rates in zip(consumers, zip(*rounds, strict=True), strict=True):
            print(f"{what:7} {size:5} B  {name:32}{max(rates):9,.0f}/s")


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
        compare_consumers(size, found[1:])


if __name__ == "__main__":
    main()
