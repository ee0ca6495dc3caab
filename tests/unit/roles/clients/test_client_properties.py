"""The properties and JAAS parsers agree with Java's."""

import base64
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.clients.standalone.client_properties import (
    parse_client_properties,
    parse_jaas_options,
    tokenize_jaas,
)
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import examples
from tests.support.roles.tls.keystores import DATA, java_compiles

pytestmark = pytest.mark.skipif(not java_compiles(), reason="no JDK that runs a .java file")


@pytest.fixture(scope="module")
def java():
    """How Java parses a file: each key and its value, or each token and its kind."""
    with subprocess.Popen(
        [*JAVA, DATA / "ReadProperties.java"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:

        def read(data, how=b""):
            process.stdin.write(how + base64.b64encode(data) + b"\n")
            process.stdin.flush()
            output = base64.b64decode(process.stdout.readline()).decode()
            return output.split("\0") if output else []

        yield read


def texts(*parts):
    return st.lists(st.sampled_from(parts), max_size=12).map("".join)


@examples(100)
@given(texts(*"ab=:#! \t\f\r\n\\ü", r"\u00fc", r"\u00g", "\\\n", "\\t", "a=b\n"))
def test_properties_parser_matches_java(java, text):
    parsed = java(text.encode("latin-1"))
    try:
        found = parse_java_properties(text)
    except ValueError:
        assert parsed == ["refused"]
        return
    # Java turns a trailing '\\' into the key "", which is no setting.
    wanted = dict(zip(parsed[::2], parsed[1::2], strict=True))
    assert {**found, "": ""} == {**wanted, "": ""}


@examples(100)
@given(texts(*"ab=;\"'/*-.19_$ \t\n\\ü", "//", "/*", "*/", r"\"", r"\101", r"\n", 'a="b"'))
def test_jaas_tokenizer_matches_java(java, text):
    parsed = java(f"{text};".encode(), b"words ")
    found = [(kind, "" if kind == "n" else word) for kind, word in tokenize_jaas(f"{text};")]
    assert found == list(zip(parsed[::2], parsed[1::2], strict=True))


LOGIN = 'a.ScramLoginModule required username="orders" password="a\\\\b";'


@pytest.mark.parametrize(
    ("text", "read"),
    [
        (LOGIN, True),
        (LOGIN.replace('"', "'"), True),
        (LOGIN.replace('"orders"', "orders /* ours */"), True),
        (LOGIN.replace(";", ""), False),
        (LOGIN.replace("required ", ""), False),
        (LOGIN.replace("password", '# password="x" password'), False),
        (LOGIN + LOGIN, False),
    ],
)
def test_jaas_config_is_accepted_only_if_kafka_accepts_it(text, read):
    try:
        assert (parse_jaas_options(text) == {"username": "orders", "password": r"a\b"}) is read
    except ValueError:
        assert not read


def test_spring_and_librdkafka_aliases_map_to_standard_property_names():
    spring = (
        b"spring.kafka.bootstrap-servers=a:1\nspring.kafka.properties.ssl.truststore.type=PEM\n"
    )
    assert parse_client_properties(spring)["bootstrap.servers"] == "a:1"
    found = parse_client_properties(
        b"metadata.broker.list=a:1\nsasl.mechanisms=PLAIN\nsasl.password=a\\\nx=y\n"
    )
    assert found == {
        "bootstrap.servers": "a:1", "sasl.mechanism": "PLAIN", "sasl.password": "a\\", "x": "y"
    }  # fmt: skip
