"""A bundle's files for Spring Boot, imported by real applications.

The rule: each of an application's settings takes effect, or else check.py reports it.
"""

import re
from collections import defaultdict
from contextlib import closing
from itertools import product
from textwrap import dedent

import pytest
import yaml
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from lab.state import PROJECT
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.clients.client_bundle import render_java_properties
from strongbox.roles.clients.spring_properties import to_spring_properties
from strongbox.roles.clients.standalone.spring_overrides import find_overridden_settings
from tests.machine.conftest import running
from tests.support.execution.speed import HANGS_S, JAVA
from tests.support.execution.thorough import takes_long
from tests.support.local.frameworks import AGE_JARS, CANARY, LIBRARY, run_for_output
from tests.support.roles.messages.bundles import site as site

pytestmark = takes_long

PROGRAMS = PROJECT / "tests/machine/spring_boot"
CLIENTS = ("producer", "consumer", "admin", "streams")
OF_ONE_CLIENT = {"value.serializer": "producer", "value.deserializer": "consumer"}
SERIALIZATION = "org.apache.kafka.common.serialization"
GUARD_CHECK = "strongbox.messages.PlaintextGuardCheck"
# Spring's own names after `spring.kafka.`, with Kafka's name and a value that no bundle has.
TYPED = {
    "bootstrap-servers": ("bootstrap.servers", "127.0.0.1:1,127.0.0.1:2"),
    "security.protocol": ("security.protocol", "SASL_PLAINTEXT"),
    "ssl.key-store-location": ("ssl.keystore.location", "file:/own/keys"),
    "ssl.key-store-type": ("ssl.keystore.type", "JKS"),
    "ssl.trust-store-location": ("ssl.truststore.location", "file:/own/trust"),
    "ssl.trust-store-type": ("ssl.truststore.type", "JKS"),
}
TYPED_BY_CLIENT = {
    "producer": {
        "acks": ("acks", "1"),
        "batch-size": ("batch.size", "1000"),
        "compression-type": ("compression.type", "zstd"),
        "value-serializer": ("value.serializer", f"{SERIALIZATION}.LongSerializer"),
    },
    "consumer": {
        "auto-offset-reset": ("auto.offset.reset", "latest"),
        "enable-auto-commit": ("enable.auto.commit", "true"),
        "value-deserializer": ("value.deserializer", f"{SERIALIZATION}.LongDeserializer"),
    },
}


@pytest.fixture(scope="module", params=["boot3", "boot4"])
def java(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("classes")
    run_for_output(
        "mvn", "-q", "-B", "--strict-checksums", "-P", request.param,
        "dependency:copy-dependencies", f"-DoutputDirectory={folder}/jars", cwd=PROGRAMS,
    )  # fmt: skip
    resources = ":".join(f"{LIBRARY}/{module}/src/main/resources" for module in ("age", "messages"))
    path = f"{folder}:{folder}/jars/*:{AGE_JARS}/*:{resources}"
    run_for_output(
        "javac", "-proc:none", "-encoding", "UTF-8", "--release", "17", "-d", folder, "-cp", path,
        "-sourcepath", LIBRARY / "messages/src/main/java", *PROGRAMS.glob("*.java"),
        *LIBRARY.glob("age/src/main/**/*.java"),
        *(file for name in ("Vault", "PlaintextGuardCheck", "DecryptingDeserializer")
          for file in LIBRARY.glob(f"messages/src/main/**/{name}.java")), cwd=folder,
    )  # fmt: skip
    return (*JAVA, "-Xmx256m", "-cp", path)


@pytest.fixture
def bundle(site):
    """The folder of an application that reads and writes encrypted topics."""
    topic = {"keys": ["age:orders"], "writers": ["payments"], "readers": ["payments"]}
    site.declare(**{"orders*": topic})
    site.client("payments")
    return site.folder / "clients/payments"


def start_applications(java, files):
    """Return the settings that Spring Boot gives to Kafka, by file and client."""
    output = run_for_output(*java, "ClientSettings", *files, cwd=files[0].parent)
    found = defaultdict(dict)
    for file, client, name, value in re.findall(r"(?m)^result\t(.*)\t(.*)\t(.*)\t(.*)", output):
        found[file, client][name] = value
    return {file: {client: found[str(file), client] for client in CLIENTS} for file in files}


def read(file):
    return parse_java_properties(file.read_text("latin-1"))


def test_application_without_settings_gets_all_of_the_bundles(java, bundle, tmp_path):
    expected = {
        bundle / f"{name}-spring.properties": read(bundle / f"{name}.properties")
        for name in ("client", "client-messages")
    }
    for at, text in enumerate(["a ${user.home} b", "}{", r"\" \\ \: $ é", "a:b,c #d", "${x"]):
        file = tmp_path / f"{at}.properties"
        expected[file] = {"sasl.jaas.config": f'password="{text}";', "ssl.keystore.location": text}
        file.write_bytes(render_java_properties((), to_spring_properties(expected[file])))
    applications = {tmp_path / f"application{at}.properties": it for at, it in enumerate(expected)}
    for application, imported in applications.items():
        application.write_text(f"spring.config.import=file:{imported}")
    for application, found in start_applications(java, [*applications]).items():
        for (name, value), client in product(expected[applications[application]].items(), CLIENTS):
            if OF_ONE_CLIENT.get(name, client) == client:
                assert found[client].get(name) == value, (client, name)


def test_settings_from_before_the_bundle_keep_its_checks(java, bundle, tmp_path):
    application = tmp_path / "application.properties"
    application.write_text(
        f"spring.config.import=file:{bundle}/client-messages-spring.properties\n"
        "spring.kafka.properties.ssl.endpoint.identification.algorithm=\n"
        "spring.kafka.properties.metric.reporters=a.Own,b.Own\n"
    )
    for found in start_applications(java, [application])[application].values():
        assert found["ssl.endpoint.identification.algorithm"] == "https"
        assert found["metric.reporters"] == f"a.Own,b.Own,{GUARD_CHECK}"


def test_settings_in_a_profile_and_the_environment_take_effect(java, bundle, tmp_path, monkeypatch):
    application = tmp_path / "application.properties"
    application.write_text(f"spring.config.import=file:{bundle}/client-messages-spring.properties")
    application.with_stem("application-own").write_text(
        f"spring.kafka.producer.value-serializer={SERIALIZATION}.LongSerializer\n"
        "spring.kafka.properties.enable.idempotence=false\n"
    )
    for name, value in {
        "PROFILES_ACTIVE": "own",
        "KAFKA_BOOTSTRAP_SERVERS": "127.0.0.1:1",
        "KAFKA_PROPERTIES_LINGER_MS": "77",
        "KAFKA_CONSUMER_VALUE_DESERIALIZER": f"{SERIALIZATION}.LongDeserializer",
    }.items():
        monkeypatch.setenv(f"SPRING_{name}", value)
    found = start_applications(java, [application])[application]
    names = ("value.serializer", "enable.idempotence", "bootstrap.servers", "linger.ms")
    expected = [f"{SERIALIZATION}.LongSerializer", "false", "127.0.0.1:1", "77"]
    assert [found["producer"][name] for name in names] == expected
    assert found["consumer"]["value.deserializer"] == f"{SERIALIZATION}.LongDeserializer"


def list_forms(names):
    """Yield the clients and settings of each way to write Kafka's properties *names*."""
    for clients in (CLIENTS, *zip(CLIENTS, strict=True)):
        prefix = "spring.kafka." + ("" if clients == CLIENTS else f"{clients[0]}.")
        for form in ("properties.{}", "properties[{}]"):
            yield clients, {prefix + form.format(name): (name, "own") for name in names}
        typed = TYPED | (TYPED_BY_CLIENT.get(clients[0], {}) if clients != CLIENTS else {})
        if clients == ("admin",):
            del typed["bootstrap-servers"]
        for dash in (r"-\1", lambda found: found[1].upper(), r"_\1"):
            yield clients, {prefix + re.sub("-(.)", dash, key): it for key, it in typed.items()}


def nest(settings):
    """Return settings as a tree, in which a Kafka property is one key."""
    tree = {}
    for name, value in settings.items():
        path, *property_ = re.split(r"(?<=properties)\.?(?=.)", name, maxsplit=1)
        *parents, last = *path.split("."), *property_
        node = tree
        for parent in parents:
            node = node.setdefault(parent, {})
        node[last] = value
    return tree


def write_application(path, documents):
    if path.suffix == ".properties":
        text = b"#---\n".join(render_java_properties((), it) for it in documents).decode()
    else:
        is_flow = path.suffix == ".yml"
        text = yaml.dump_all(map(nest, documents), default_flow_style=is_flow and None, width=9999)
    path.write_text(text)


def test_each_setting_takes_effect_or_is_reported(java, bundle, tmp_path):
    settings = read(bundle / "client-messages.properties") | {
        "compression.type": "lz4", "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": 'a="b";',
    }  # fmt: skip
    imported = tmp_path / "client-messages-spring.properties"
    imported.write_bytes(render_java_properties((), to_spring_properties(settings)))
    line, cases = {"spring.config.import": f"file:{imported}"}, {}
    for (clients, own), suffix, is_below in product(
        list_forms(settings), ("properties", "yaml", "yml"), (False, True)
    ):
        path = tmp_path / f"application{len(cases)}.{suffix}"
        values = {name: value for name, (_, value) in own.items()}
        write_application(path, [line, values] if is_below else [line | values])
        cases[path] = clients, own
    reported = set()
    for path, found in start_applications(java, [*cases]).items():
        clients, own = cases[path]
        overridden = find_overridden_settings(path, path.read_bytes(), read(imported))
        for name, (kafka_name, value) in own.items():
            users = [it for it in clients if OF_ONE_CLIENT.get(kafka_name, it) == it]
            if users and (users, kafka_name) != (["streams"], "bootstrap.servers"):
                used = [found[it][kafka_name].removesuffix(f",{GUARD_CHECK}") for it in users]
                effects = {it == value.removeprefix("file:") for it in used}
                assert all(effects) != (name in overridden), (name, path.read_text())
        reported |= overridden.keys()
    # Apart from these, only names in brackets and other spellings of the same are overridden.
    assert {name for name in reported if not re.search(r"[\[A-Z_]|bootstrap\.", name)} == {
        "spring.kafka.bootstrap-servers",
        "spring.kafka.properties.acks",
        "spring.kafka.properties.ssl.endpoint.identification.algorithm",
        "spring.kafka.properties.value.serializer",
        "spring.kafka.properties.value.deserializer",
        *(f"spring.kafka.{name}" for name in TYPED if name.startswith("ssl.")),
    }


def test_steps_of_the_manual_give_encrypted_dead_letters(java, libs, site, bundle, tmp_path):
    section = (PROJECT / "docs/messages-java.md").read_text().split("## Spring\n")[1]
    first, dead_letters = re.findall(r"(?s)```properties\n(.*?)```", section.split("\n## ")[0])
    (line,) = re.findall(r"`(spring\.config\.import.*?)`", section)
    application = tmp_path / "application.properties"
    application.write_text(
        "\n".join([line.replace("/etc/payments", str(bundle)), *first.splitlines()[4:], ""])
        + dedent(dead_letters)
        + "topic=orders\nspring.kafka.properties.security.protocol=PLAINTEXT\n"
    )
    (tmp_path / "broker").mkdir()
    with running(libs, tmp_path / "broker") as broker:
        with application.open("a") as file:
            file.write(f"#---\nspring.kafka.bootstrap-servers={broker.address}\n")
        config = {"bootstrap.servers": broker.address}
        admin = AdminClient(config)
        names = ("orders", "orders-dlt", "orders.DLT")  # the last is that of Spring Boot 3.3
        for created in admin.create_topics([NewTopic(name, 1, 1) for name in names]).values():
            created.result()
        producer = Producer(config)
        producer.produce("orders", b"unreadable")
        assert producer.flush(HANGS_S) == 0

        log = run_for_output(*java, "DeadLetters", cwd=tmp_path)

        with closing(Consumer(config | {"group.id": "test"})) as consumer:
            consumer.assign([TopicPartition(name, 0, 0) for name in names[1:]])
            letters = consumer.consume(2, HANGS_S)
    reader = site.reader("payments")
    assert [reader.decrypt(it.value(), it.topic()) for it in letters] == [
        b"unreadable", f"rejected {CANARY}".encode(),
    ]  # fmt: skip
    segments = [*tmp_path.glob("broker/data/orders*/*.log")]
    assert segments and not any(CANARY.encode() in it.read_bytes() for it in segments), log
