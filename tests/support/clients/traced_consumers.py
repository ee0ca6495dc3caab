"""Reads a record with each decrypting consumer under a tracing agent, and prints the agent's spans.

``python -m tests.support.clients.traced_consumers AGENT SETTINGS``. No span leaves the process.
"""

from __future__ import annotations

import asyncio
import json
import sys

import confluent_kafka
from strongbox_messages import AsyncDecryptingConsumer, DecryptingConsumer, Decryptor, Encryptor

MESSAGE = "plaintext canary"


def start_opentelemetry(spans):
    from opentelemetry.instrumentation.confluent_kafka import ConfluentKafkaInstrumentor
    from opentelemetry.sdk.trace import SpanProcessor, TracerProvider

    class Collector(SpanProcessor):
        def on_end(self, span):
            spans.append(span.to_json())

    (provider := TracerProvider()).add_span_processor(Collector())
    ConfluentKafkaInstrumentor().instrument(tracer_provider=provider)


def start_datadog(spans):
    import ddtrace
    from ddtrace.trace import TraceFilter, tracer

    class Collector(TraceFilter):
        def process_trace(self, trace):
            spans.extend(str(span.get_tags()) for span in trace)  # and returns no trace to send

    tracer.configure(trace_processors=[Collector()])
    ddtrace.patch(kafka=True)


def read(config, decryptor):
    with DecryptingConsumer(config, decryptor) as consumer:
        consumer.assign([confluent_kafka.TopicPartition("orders", 0, 0)])
        records = [consumer.poll(), *consumer.consume(2)]
        consumer.commit(message=records[0], asynchronous=False)
        consumer.commit(asynchronous=False)
    return records


async def read_async(config, decryptor):
    async with await AsyncDecryptingConsumer(config, decryptor) as consumer:
        await consumer.assign([confluent_kafka.TopicPartition("orders", 0, 0)])
        records = [await consumer.poll(), *await consumer.consume(2)]
        await consumer.commit(message=records[0], asynchronous=False)
    return records


if __name__ == "__main__":
    agent, settings = sys.argv[1:]
    producer = confluent_kafka.Producer({"test.mock.num.brokers": 1, "log_level": 0})
    (broker,) = producer.list_topics("orders").brokers.values()
    for _ in range(3):
        value = Encryptor(settings).encrypt(MESSAGE.encode(), "orders")
        producer.produce("orders", value, partition=0)
    producer.flush()
    config = {"bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "billing"}
    spans = []
    {"opentelemetry": start_opentelemetry, "datadog": start_datadog}[agent](spans)
    records = read(config, Decryptor(settings)) + asyncio.run(
        read_async(config, Decryptor(settings))
    )
    print(json.dumps({"values": [record.value().decode() for record in records], "spans": spans}))
