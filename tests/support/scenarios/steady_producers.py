"""A Java and a librdkafka producer that send one record on request, and keep their connections."""

import subprocess
import sys
from contextlib import ExitStack, contextmanager

from lab import network
from lab.dist.__main__ import KAFKA_4
from lab.state import PROJECT
from tests.support.execution.speed import JAVA, WAIT_S
from tests.support.local.software import jars

# Each reads a line with the seconds to wait, sends a record, and prints whether it was stored.
_JAVA = """
import java.nio.file.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

class Send {
    public static void main(String[] given) throws Exception {
        var settings = new java.util.Properties();
        settings.load(Files.newBufferedReader(Path.of(given[0], "client.properties")));
        var text = new StringSerializer();
        var producer = new KafkaProducer<>(settings, text, text);
        for (var lines = new java.util.Scanner(System.in); lines.hasNextInt(); ) {
            try {
                producer.send(new ProducerRecord<>(given[1], "java"))
                        .get(lines.nextInt(), java.util.concurrent.TimeUnit.SECONDS);
                System.out.println("stored True");
            } catch (Exception failed) {
                System.out.println("stored False");
            }
        }
    }
}
"""
_PYTHON = """
import os, sys
from pathlib import Path
from confluent_kafka import Producer
from lab.load import read_properties
producer = Producer(read_properties(Path(sys.argv[1], "librdkafka.properties")))
for line in sys.stdin:
    errors = []
    producer.produce(sys.argv[2], "librdkafka", on_delivery=lambda error, _: errors.append(error))
    producer.flush(int(line))
    print("stored", errors == [None], flush=True)
os._exit(0)
"""


@contextmanager
def steady_producers(cluster, bundle, topic):
    """Yield a function that has both send a record, and returns whether each was stored."""
    source = cluster.lab.folder / "Send.java"
    source.write_text(_JAVA)
    commands = ([*JAVA, "-cp", f"{jars(KAFKA_4)}/*", source], [sys.executable, "-c", _PYTHON])
    with ExitStack() as running:
        processes = [
            running.enter_context(
                subprocess.Popen(
                    [*network.inside_with_names(cluster.lab), *command, bundle, topic],
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=PROJECT,
                )
            )
            for command in commands
        ]  # fmt: skip

        def send(seconds=WAIT_S):
            for process in processes:
                print(int(seconds), file=process.stdin, flush=True)
            replies = (next(ln for ln in it.stdout if ln.startswith("stored ")) for it in processes)
            return ["True" in line for line in replies]

        yield send
