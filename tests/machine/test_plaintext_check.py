"""The brokers' check of a batch, compared with the Python library's reader. Without a broker."""

import base64
import json
import re
import subprocess
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from strongbox_messages import DecryptionError
from strongbox_messages.session_header import TEXTS, SessionHeader, parse, split

from strongbox.roles.messages.streams_framing import unwrap_messages
from tests.support.clients.produce_requests import CODECS, make_header, make_message
from tests.support.execution.speed import JAVA
from tests.support.execution.thorough import examples
from tests.support.local.access import RELEASES, compile_ours
from tests.support.local.software import jars

PROJECT = Path(__file__).parents[2]
TOPIC = "orders"
HEADER = make_header(TOPIC)
REFUSALS = {
    "clear": "PLAINTEXT", "version": "MALFORMED", "malformed": "MALFORMED", "flags": "MALFORMED",
    "topic": "OTHER_TOPIC",
}  # fmt: skip
SUFFIXES = [
    "changelog", "repartition", "subscription-registration-topic", "subscription-response-topic",
    "subscription-store-changelog",
]  # fmt: skip


@pytest.fixture(scope="module", params=RELEASES, ids=lambda release: release.version)
def java(request, tmp_path_factory):
    """The command that runs a test program with a broker's classes."""
    folder, libs = tmp_path_factory.mktemp("check"), jars(request.param)
    ours = compile_ours(libs)
    records = "common.record." if ours.release.zookeeper else "common.record.internal."
    for name in ("CheckBatches.java", "WithoutRequest.java"):
        source = (PROJECT / "tests/data" / name).read_text()
        (folder / name).write_text(source.replace("common.record.", records))
    compiler = [*JAVA, "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none", "-nowarn"]
    path = ":".join([*map(str, libs.glob("kafka-clients-*")), ours.classpath])
    subprocess.run([*compiler, "-cp", path, "-d", folder, *folder.iterdir()], check=True)
    return [*JAVA, "-Xmx256m", *ours.options, "-cp", f"{ours.classpath}:{folder}"]


@pytest.fixture(scope="module")
def check(java):
    """Returns the refusal of a batch or, if it passes, the values that Kafka then reads."""
    with subprocess.Popen(
        [*java, "strongbox.CheckBatches"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    ) as process:  # fmt: skip

        def ask(values, codec="none", topic=TOPIC, damage=(-1, 0)):
            words = ("null" if it is None else f"={base64.b64encode(it).decode()}" for it in values)
            print(topic, codec, *damage, *words, file=process.stdin, flush=True)
            result, *read = process.stdout.readline().split()
            if result != "OK":
                return result
            return [None if it == "null" else base64.b64decode(it[1:]) for it in read]

        yield ask


def find_refusal(value):
    """Return what follows from a reader's checks 1 to 6, or None if they pass."""
    try:
        is_for_topic = value is None or parse(split(value)).header.topic == TOPIC
    except DecryptionError as error:
        return REFUSALS[error.reason]
    return None if is_for_topic else "OTHER_TOPIC"


@st.composite
def messages(draw, *topics):
    texts = {name: draw(st.from_regex(form, fullmatch=True)) for name, form in TEXTS.items()}
    texts = {name: text.decode() for name, text in texts.items()} | {
        "topic": draw(st.sampled_from(topics))
    }
    wrapped = bytes(draw(st.sampled_from([1, 200, 16384])))
    header = SessionHeader(salt=bytes(16), wrapped=wrapped, **texts).pack() + bytes(96)
    return header + draw(st.binary(min_size=28, max_size=60))


@st.composite
def damaged_messages(draw):
    value = bytearray(HEADER + bytes(30))
    at = draw(st.integers(0, 90) | st.integers(0, len(value) - 1))
    value[at : at + draw(st.integers(0, 1))] = draw(st.binary(max_size=1))
    return bytes(value[: len(value) - draw(st.integers(0, 3) | st.integers(0, len(value)))])


ACCEPTED = st.none() | messages(TOPIC) | st.binary(min_size=28).map(HEADER.__add__)
ANY = damaged_messages() | st.binary() | messages(TOPIC, "order", "orders2")


@examples(40, most=1000)
@given(st.lists(ACCEPTED, max_size=3), ANY, st.lists(ACCEPTED, max_size=1), st.sampled_from(CODECS))
@example([HEADER + bytes(28)], HEADER + bytes(27), [], "none")
@example([], b"", [], "lz4")
def test_batch_passes_unchanged_exactly_if_a_reader_accepts_the_form_of_each_value(
    check, before, value, after, codec
):
    values = [*before, value, *after]
    assert check(values, codec) == (find_refusal(value) or values)


@examples(40, most=1000)
@given(
    st.permutations([HEADER + bytes(28), None, b"4111 1111 1111 1111"]),
    st.sampled_from(CODECS),
    st.tuples(st.integers(0, 110) | st.integers(0, 999), st.integers(1, 255)),
)
def test_no_damage_to_a_batch_gets_its_plaintext_past_the_check(check, values, codec, damage):
    result = check(values, codec, damage=damage)
    assert isinstance(result, str) or not any(map(find_refusal, result))


def test_vectors_pass_unless_a_reader_refuses_them_without_settings_and_keys(check):
    vectors = json.loads((PROJECT / "libraries/vectors/messages.json").read_text())
    for vector in [*vectors["taken"], *vectors["refused"]]:
        if vector["topic"] == TOPIC and vector["value"] is not None:
            value = bytes.fromhex(vector["value"])
            assert check([value]) == REFUSALS.get(vector.get("reason"), [value]), vector["name"]


def test_values_of_kafka_streams_pass_unless_they_wrap_plaintext(check):
    for line in (PROJECT / "tests/data/streams/values.txt").read_text().splitlines():
        _, topic, encoded = line.split()
        value = base64.b64decode(encoded)
        expected = "PLAINTEXT" if b"canary" in value else [value]
        assert check([value], "lz4", topic) == expected, line
        if not value.startswith(b"\xf8SB"):
            assert check([value]) == "PLAINTEXT", line


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_text_is_refused_in_each_kind_of_streams_topic(check, suffix):
    for value in (b"", b"4", b'{"card": "4111 1111 1111 1111"}' * 9):
        assert check([value], topic=f"shop-{suffix}") == "PLAINTEXT"


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_value_with_a_schema_id_is_refused_in_each_kind_of_streams_topic(check, suffix):
    for schema_id in (1, 300, 100_001, 5_000_000):
        avro = b"\0" + schema_id.to_bytes(4) + b"&4111 1111 1111 1111"
        assert check([avro], topic=f"shop-{suffix}") == "PLAINTEXT"


def test_changed_values_without_a_message_pass_exactly_if_verify_accepts_them(check):
    lines = (PROJECT / "tests/data/streams/values.txt").read_text().splitlines()
    values = {(topic, base64.b64decode(value)) for _, topic, value in map(str.split, lines)}
    empty = sorted(it for it in values if not unwrap_messages(*it))
    assert len({topic for topic, _ in empty}) > 3
    for topic, value in empty:
        for at in range(len(value)):
            for changed in (
                value[:at],
                *(value[:at] + it + value[at + 1 :] for it in (b"\0", b"@")),
            ):
                expected = "PLAINTEXT" if unwrap_messages(topic, changed) else [changed]
                assert check([changed], topic=topic) == expected, (topic, changed)


@pytest.mark.parametrize("codec", CODECS)
def test_batch_larger_than_the_buffer_is_checked_to_its_end(check, codec):
    values = [HEADER + bytes(1_500_000), *(make_message(TOPIC) for _ in range(3000))]
    assert check(values, codec) == values
    assert check([*values, b"4111"], codec) == "PLAINTEXT"


def test_only_encrypted_topics_are_denied_if_kafka_hides_the_request_also_with_a_damaged_rule(java):
    closed = [
        "EncryptedTopic:cards",
        "EncryptedTopic:cards:2099-13-45",
        "EncryptedTopic:",
        "a:b:c:d",
    ]
    command = [*java, "strongbox.WithoutRequest", *closed, "EncryptedTopic:cards:2099-12-31"]
    results = re.findall(r"(?m)^\[([A-Z, ]+)\]$", subprocess.check_output(command, text=True))
    assert results == [*["DENIED, ALLOWED"] * len(closed), "ALLOWED, ALLOWED"]
