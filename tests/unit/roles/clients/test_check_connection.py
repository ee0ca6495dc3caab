"""The connection diagnostics in each client bundle (check.py), run as a user runs them."""

import ast
import datetime
import errno
import shutil
import socket
import ssl
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from strongbox.pki import certificate_profiles
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import (
    StoreType,
    build_store_paths,
    encode_pem_certificates,
    encode_pem_keystore,
)
from strongbox.protocol.kafka_api import ClusterMetadata
from strongbox.roles.clients.client_bundle import (
    LIBRDKAFKA,
)
from strongbox.roles.clients.standalone.check_connection import ClientSetupError, load_client_config
from strongbox.roles.kafka.layout import ListenerStores
from tests.support.execution.speed import HANGS_S
from tests.support.pki import signing_ca
from tests.support.pki.tls import CLUSTER, YEAR, make_cluster, rsa_key
from tests.support.protocol.kafka_api import cluster_answer
from tests.support.roles.clients.check_connection import LONG_AGO, NOW, change, check, made
from tests.support.roles.clients.check_connection import cluster as cluster
from tests.support.roles.kafka.partition_state import METADATA, broker

SASL_HANDSHAKE, NO_LOGIN = 17, struct.pack(">ihi", 1, 34, 0)


@pytest.fixture
def bundle(cluster, tmp_path):
    return made(cluster, tmp_path)


def test_check_script_parses_as_python_3_8(bundle):
    ast.parse((bundle / "check.py").read_text(), feature_version=(3, 8))


def test_check_script_runs_with_only_the_standard_library(bundle, monkeypatch):
    """Uses the oldest supported Python if it is installed."""
    monkeypatch.setenv("PYENV_VERSION", "3.8")
    python = shutil.which("python3.8")
    if not python or subprocess.run([python, "-c", ""], check=False).returncode:
        python = sys.executable
    result = subprocess.run(
        [python, "-I", "-S", "check.py", "client-spring.properties"],
        cwd=bundle, capture_output=True, text=True, check=False, timeout=HANGS_S,
    )  # fmt: skip
    assert (result.returncode, result.stderr) == (1, "")
    assert "nothing listens there" in result.stdout


def use_key(bundle):
    """Set a separate key file, which librdkafka also accepts."""
    properties = bundle / "librdkafka.properties"
    change(properties, f"key.location={bundle}/keystore.pem", f"key.location={bundle}/key.pem")
    (bundle / "key.pem").chmod(0o600)
    (bundle / "client.properties").unlink()


def encrypted_key(bundle):
    words = ["openssl", "pkcs8", "-topk8", "-in", "keystore.pem", "-out", "key.pem"]
    subprocess.run([*words, "-passout", "pass:secret"], cwd=bundle, check=True)
    use_key(bundle)


def another_key(bundle):
    other = made(make_cluster(NOW), bundle.parent / "other")
    shutil.copy(other / "keystore.pem", bundle / "key.pem")
    use_key(bundle)


def moved(bundle):
    change(bundle / "client.properties", str(bundle), "/nowhere")


def incomplete(bundle):
    for name in ("client.properties", "librdkafka.properties"):
        (bundle / name).unlink()


def open_to_all(bundle):
    (bundle / "keystore.pem").chmod(0o644)


def plaintext(bundle):
    change(bundle / "client.properties", "security.protocol=SSL\n", "")


def no_type(bundle):
    change(bundle / "client.properties", "ssl.truststore.type=PEM\n", "")


def blocks(bundle):
    """Return the PEM blocks of the key and its certificate."""
    key, begin, certificate = (bundle / "keystore.pem").read_text().partition("-----BEGIN CERT")
    return key, begin + certificate


def older_key(bundle):
    words = ["openssl", "pkey", "-traditional", "-in", "keystore.pem"]
    made = subprocess.run(words, cwd=bundle, check=True, capture_output=True, text=True)
    (bundle / "keystore.pem").write_text(made.stdout + blocks(bundle)[1])


def no_certificate(bundle):
    (bundle / "keystore.pem").write_text(blocks(bundle)[0])


def issuer_first(bundle):
    key, certificate = blocks(bundle)
    issuer = signing_ca.root("Company root", NOW, key=rsa_key()).certificate
    (bundle / "keystore.pem").write_text(key + signing_ca.pem(issuer).decode() + certificate)


def no_authority(bundle):
    (bundle / "truststore.pem").write_text("-----BEGIN CERTIFICATE-----\n")


def without_domain(bundle):
    (bundle / "messages.properties").write_text("strongbox.writer = orders\n")


def open_signing_key(bundle):
    without_signing_key(bundle)
    (bundle / "writer.pem").touch()
    (bundle / "writer.pem").chmod(0o644)


def without_signing_key(bundle):
    (bundle / "messages.properties").write_text(
        f"strongbox.domain = payments\nstrongbox.writer.key.file = {bundle}/writer.pem\n"
    )


@pytest.mark.parametrize(
    ("spoil", "message"),
    [
        (moved, "/nowhere/truststore.pem: No such file or directory\n      put it there"),
        (incomplete, "client.properties: No such file or directory\n      put it there"),
        (open_to_all, "everybody on this machine can read"),
        (plaintext, "security.protocol is PLAINTEXT, and brokers speak TLS only"),
        (no_authority, "truststore.pem is not a PEM file in UTF-8"),
        (no_type, "truststore.pem is PEM, but ssl.truststore.type is not"),
        (older_key, "keystore.pem is not PKCS#8"),
        (no_certificate, "there is no certificate in"),
        (issuer_first, "is not the key of the first certificate in"),
        (another_key, "key.pem is not the key of"),
        (encrypted_key, "key.pem cannot be read\n      set ssl.key.password"),
        (without_domain, "strongbox.domain is not set"),
        (without_signing_key, "writer.pem: No such file or directory"),
        (open_signing_key, "can read"),
        (lambda _: None, "localhost:1: nothing listens there"),
    ],
)
def test_local_bundle_problems_are_reported_with_the_fix(bundle, spoil, message):

    spoil(bundle)
    code, output = check(bundle)
    assert code == 1
    assert message in output


def test_encrypted_private_key_is_opened_with_its_password(bundle):
    encrypted_key(bundle)
    with (bundle / "librdkafka.properties").open("a") as file:
        file.write("ssl.key.password=secret\n")
    assert "nothing listens there" in check(bundle)[1]


def test_pkcs12_stores_are_opened_and_a_wrong_password_is_reported(bundle):
    properties = bundle / "client-pkcs12.properties"
    assert "nothing listens there" in check(bundle, str(properties))[1]
    change(properties, "ssl.truststore.password=", "ssl.truststore.password=not-")
    code, output = check(bundle, str(properties))
    assert code == 1
    assert (
        "truststore.p12 is not a PEM file, and openssl cannot open it with its password" in output
    )


def saved(file, encoding):
    def spoil(bundle):
        (bundle / file).write_text((bundle / file).read_text(), encoding)

    return spoil


def written(old, new, file="client.properties"):
    return lambda bundle: change(bundle / file, old, new)


def without_comments(bundle):
    properties = bundle / "client.properties"
    lines = properties.read_text().splitlines(keepends=True)
    properties.write_text("\ufeff" + "".join(line for line in lines if line[0] != "#"))


def is_reported(message, properties):
    """Return whether the check reports this problem; an empty string means no problem."""
    try:
        load_client_config(properties)
    except ClientSetupError as problem:
        return bool(message) and message in " ".join(problem.args)
    return not message


TRUSTSTORE = "ssl.truststore.location="


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (written("=", ": "), ""),
        (written("localhost:1", "SSL://localhost:1, [::1]:1,"), ""),
        (written("\n", "\r"), ""),
        (saved("client.properties", "utf-8-sig"), ""),  # the BOM precedes a comment
        (saved("truststore.pem", "utf-8-sig"), ""),
        (written("\n", "\n\n  ", "keystore.pem"), ""),
        (
            without_comments,
            "begins with a byte-order mark, which Java takes for a part of the name",
        ),
        (saved("client.properties", "utf-16"), "it is UTF-16 save it again as UTF-8"),
        (saved("keystore.pem", "utf-16"), "keystore.pem is not a PEM file in UTF-8"),
        (written(TRUSTSTORE, f"{TRUSTSTORE}/b\xfccher"), r"write /b\u00fccher/"),
        (written(TRUSTSTORE, f"{TRUSTSTORE}C:\\kafka"), "write '/' in place of"),
        (written(TRUSTSTORE, f"{TRUSTSTORE}C:\\users"), "has '\\u' without four digits after it"),
        (written(TRUSTSTORE, f"{TRUSTSTORE}~"), "write the full path"),
        (written(TRUSTSTORE, f'{TRUSTSTORE}"'), "write the path alone"),
        (written(f"{TRUSTSTORE}/", TRUSTSTORE), "starts at the client's working directory, now /"),
        (written("type=PEM", "type=pem"), "store.type=PEM"),
        (written(TRUSTSTORE, f"ssl.truststore.password=x\n{TRUSTSTORE}"), "Java refuses for PEM"),
        (written(TRUSTSTORE, f"ssl.key.password=x\n{TRUSTSTORE}"), "is not encrypted"),
        (written("=https", "=none"), "is 'none', which the client does not know"),
    ],
)
def test_java_properties_are_parsed_as_by_the_java_client(bundle, change, message):
    change(bundle)
    assert is_reported(message, bundle / "client.properties")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (written("localhost:1", "ssl://localhost", LIBRDKAFKA), ""),
        (
            written("localhost:1", "sasl_ssl://localhost", LIBRDKAFKA),
            "does not match security.protocol",
        ),
        (saved(LIBRDKAFKA, "utf-8-sig"), "byte-order mark save it again without one"),
        (written("=ssl", " ssl", LIBRDKAFKA), "has no '=' in line 4"),
        (written("=https", "=", LIBRDKAFKA), "is '', which the client does not know"),
        (written("ssl.certificate.location", "#", LIBRDKAFKA), "no certificate in the properties"),
    ],
)
def test_librdkafka_properties_are_parsed_as_by_librdkafka_clients(bundle, change, message):
    change(bundle)
    assert is_reported(message, bundle / LIBRDKAFKA)


def test_expired_client_certificate_is_reported(cluster, tmp_path):
    code, output = check(made(cluster, tmp_path, at=LONG_AGO))
    assert code == 1
    assert "keystore.pem has expired (this machine's time is 20" in output
    assert "or your corporate CA" in output


def test_client_certificate_from_a_clock_that_is_ahead_is_reported(cluster, tmp_path):
    code, output = check(made(cluster, tmp_path, at=NOW + datetime.timedelta(hours=3)))
    assert code == 1
    assert "keystore.pem is not yet valid: it starts at 20" in output and "set the clock" in output


@contextmanager
def listening(cluster, folder, since=NOW, answers=None):
    """The CLIENT listener of a broker, whose certificate lasts a year."""
    authorities, keyring = cluster
    spec = certificate_profiles.broker_client_listener(CLUSTER, "localhost")
    own = keyring.issue_certificate(
        spec, authorities.get_host_cert_issuer(CaName.CLIENTS, since), YEAR, since
    )
    (folder / "server.pem").write_bytes(encode_pem_keystore(own))
    (folder / "trusted.pem").write_bytes(
        encode_pem_certificates(authorities.trusted_certificates(CaName.CLIENTS, NOW))
    )
    store = build_store_paths(str(folder / "client"), StoreType.PEM)
    with broker(ListenerStores(store, store), answers or {}) as port:
        yield port


def test_expired_broker_certificate_is_reported(cluster, tmp_path):
    with listening(cluster, tmp_path, since=LONG_AGO) as port:
        code, output = check(made(cluster, tmp_path, port))
    assert code == 1
    assert "its certificate is not valid now (this machine's time is 20" in output


@pytest.mark.parametrize(
    ("does", "message"),
    [
        (socket.socket.close, "it closes the connection, as a port without TLS does"),
        (lambda client: client.sendall(b"SSH-2.0-OpenSSH\r\n"), "it does not speak TLS"),
        (lambda _: None, "it accepts connections, but does not answer in 1 s"),
    ],
)
def test_port_that_does_not_speak_kafka_over_tls_is_reported(cluster, tmp_path, does, message):
    with socket.create_server(("127.0.0.1", 0)) as server:
        bundle = made(cluster, tmp_path, server.getsockname()[1])
        change(
            bundle / "check.py",
            "_ANSWERED_S, _AT_ONCE = 5, 15,",
            f"_ANSWERED_S, _AT_ONCE = 5, {1 if 'in 1 s' in message else HANGS_S},",
        )
        program = subprocess.Popen(
            [sys.executable, "-S", bundle / "check.py"], stdout=subprocess.PIPE, text=True
        )
        with server.accept()[0] as client:
            # Closing with unread bytes would send a TCP reset.
            client.recv(1 << 16)
            does(client)
            output = program.communicate(timeout=HANGS_S)[0]
    assert program.returncode == 1
    assert message in output


def test_unreachable_advertised_broker_address_is_reported(cluster, tmp_path):
    """As behind a load balancer that only the first connection goes through."""
    answers = {
        SASL_HANDSHAKE: NO_LOGIN,
        METADATA: cluster_answer(ClusterMetadata({2: "localhost:1"}, 2, [])),
    }
    with listening(cluster, tmp_path, answers=answers) as port:
        code, output = check(made(cluster, tmp_path, port))
    assert code == 1
    assert f"ok    localhost:{port}\n" in output
    assert (
        "FAIL  localhost:1, advertised by the brokers: nothing listens there (connection refused)\n"
        "      ask the cluster" in output
    )


@pytest.mark.parametrize("file", ["client.properties", "client-spring.properties", LIBRDKAFKA])
def test_invisible_characters_in_properties_are_named(bundle, file):
    path = bundle / file
    text, prefix = path.read_text(), "spring.kafka.properties." if "spring" in file else ""
    for line, encoding, message in [
        ("{}security.protocol\xa0=SSL", "utf-8", "U+00A0 (no-break space) in the name of"),
        ("\xa0{}security.protocol=SSL", "cp1252", "U+00A0 (no-break space) in the name of"),
        ("\ufeff{}group.id=a", "utf-8", "U+FEFF"),
        ("{}security.protocol=SSL\u200b", "utf-8", "(zero width space) in the value of"),
        ("{}sasl.password=s3cret\u202f", "utf-8", "U+202F"),
        ("{}sasl.password\xa0s3cret", "utf-8", "sasl.password, which"),
        ("{}sasl.jaas.config=M required password=\u201cs3cret\u201d;", "utf-8", "quotation mark"),
        ("{}sasl.password=s3\xa0cret\xe0\n# a\xa0comment", "utf-8", ""),
    ]:
        path.write_text(text + line.format(prefix), encoding)
        assert is_reported(message, path), line


@pytest.mark.parametrize(
    ("command", "java", "message"),
    [
        ("pkcs8 -topk8 -v2 aes256", "17.0.15", "PBES2, which needs Java 19"),
        ("pkcs8 -topk8 -v2 aes256", "25.0.3", ""),
        ("pkcs8 -topk8 -v2 des3", "25.0.3", "a form of PBES2"),
        ("pkcs8 -topk8 -scrypt", "25.0.3", "a form of PBES2"),
        ("pkcs8 -topk8 -v1 PBE-SHA1-2DES", "25.0.3", "two-key Triple DES"),
        ("pkcs8 -topk8 -v1 PBE-SHA1-3DES", "17.0.15", ""),
        ("ec -aes256", "17.0.15", "is not PKCS#8"),
    ],
)
def test_encrypted_key_that_java_cannot_read_is_reported(
    bundle, monkeypatch, command, java, message
):
    """The expectations are those of Kafka 4.4's client on these versions of Java."""
    (bundle / "bin").mkdir()
    (bundle / "bin/java").write_text(f"#!/bin/sh\necho openjdk {java}")
    (bundle / "bin/java").chmod(0o700)
    monkeypatch.setenv("JAVA_HOME", str(bundle))
    words = ["openssl", *command.split(), "-in", "keystore.pem", "-passout", "pass:s3cret"]
    key = subprocess.check_output(words, cwd=bundle, text=True)
    (bundle / "keystore.pem").write_text(key + blocks(bundle)[1])
    change(bundle / "client.properties", TRUSTSTORE, f"ssl.key.password=s3cret\n{TRUSTSTORE}")
    assert is_reported(message, bundle / "client.properties")


@pytest.mark.parametrize("kind", ["ed25519", "rsa-pss"])
def test_key_type_that_only_librdkafka_reads_from_pem_is_reported(bundle, kind):
    words = f"openssl req -x509 -newkey {kind} -nodes -keyout - -subj /CN=orders".split()
    (bundle / "keystore.pem").write_bytes(subprocess.check_output(words))
    assert is_reported("Java clients do not read from PEM", bundle / "client.properties")
    assert is_reported("", bundle / LIBRDKAFKA)


def test_unreachable_broker_may_be_powered_off(bundle, monkeypatch):
    def connect(*_):
        raise OSError(errno.EHOSTUNREACH, "No route to host")

    monkeypatch.setattr(socket, "create_connection", connect)
    assert "whether that broker's machine is running" in check(bundle)[1]


def close_at_the_end_of_the_handshake(server, tls):
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    engine = tls.wrap_bio(incoming, outgoing, server_side=True)
    server.settimeout(HANGS_S)
    with server.accept()[0] as client:
        while data := client.recv(1 << 16):
            incoming.write(data)
            try:
                engine.do_handshake()
                return
            except ssl.SSLWantReadError:
                client.sendall(outgoing.read())


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_connection_closed_without_an_alert_names_revocation(cluster, tmp_path, version):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.maximum_version = version
    with listening(cluster, tmp_path):
        tls.load_cert_chain(tmp_path / "server.pem")
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
        bundle = made(cluster, tmp_path, server.getsockname()[1])
        pool.submit(close_at_the_end_of_the_handshake, server, tls)
        code, output = check(bundle)
    words = ["openssl", "x509", "-noout", "-serial", "-in", bundle / "keystore.pem"]
    serial = subprocess.check_output(words, text=True).strip().replace("=", " ")
    assert code == 1 and f"this certificate ({serial}) is revoked" in output
