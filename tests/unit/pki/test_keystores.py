"""Java, OpenSSL and Python read the generated stores, and reject the wrong peers with them."""

import json
import shutil
import ssl
import subprocess
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.serialization import pkcs12

from strongbox.engine.host.probe_dispatcher import to_json_value
from strongbox.pki import certificate_profiles, keystores, private_keys
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.keystores import StoreError, StoreType
from strongbox.pki.private_keys import KeyType
from strongbox.roles.tls.facts import make_keystores_probe, parse_host_keystore_report
from strongbox.roles.tls.host import keystore_probe
from strongbox.roles.tls.keystore_diff import ObservedStore
from tests.support.execution.java_programs import java_command
from tests.support.execution.thorough import takes_long
from tests.support.pki.pkcs12_stores import parse_pkcs12_certificates
from tests.support.pki.tls import CLUSTER, build, canary, make_authority, make_key
from tests.support.roles.tls.keystores import (
    ISSUERS,
    NOW,
    Files,
    handshake,
    issue,
    java_compiles,
)

SECOND_CLUSTER, _ = make_authority(CaName.CLUSTER, 2, now=NOW)

needs_keytool = pytest.mark.skipif(not shutil.which("keytool"), reason="no keytool (JRE)")
needs_openssl = pytest.mark.skipif(not shutil.which("openssl"), reason="no openssl")


@pytest.fixture(autouse=True)
def one_rsa_key(monkeypatch):
    monkeypatch.setattr(certificate_profiles, "generate_private_key", make_key)


@pytest.fixture
def real_rounds(pkcs12_rounds, monkeypatch):
    monkeypatch.setattr(keystores, "_ROUNDS", pkcs12_rounds)


def test_pkcs12_keys_are_derived_in_10_000_rounds(real_rounds):
    store = keystores.encode_pkcs12_truststore([SECOND_CLUSTER.certificate], canary())
    assert b"\x02\x02" + (10_000).to_bytes(2) in store  # a DER integer
    assert "-iter 10000 " in " ".join(keystores.pem_to_pkcs12_command("a", "b", "c"))


def test_store_paths_follow_the_store_type():
    base = "/srv/strongbox/kafka/tls/internal"
    assert keystores.build_store_paths(base, StoreType.PEM).all_paths() == [
        f"{base}.pem",
        f"{base}-trust.pem",
    ]
    assert keystores.build_store_paths(base, StoreType.PKCS12).all_paths() == [
        f"{base}.p12",
        f"{base}-trust.p12",
        f"{base}.password",
    ]


@pytest.mark.parametrize("key_type", KeyType)
def test_pem_and_pkcs12_keystores_round_trip(key_type):
    made = issue(replace(certificate_profiles.client(CLUSTER, "orders"), key_type=key_type))
    data = keystores.encode_pem_keystore(made)
    assert data.startswith(b"-----BEGIN PRIVATE KEY-----"), "the key comes first"
    assert keystores.parse_pem_certificates(data) == (made.certificate,)
    built = build(StoreType.PKCS12, made, [SECOND_CLUSTER.certificate])
    assert parse_pkcs12_certificates(built.keystore, built.password) == (made.certificate,)


def test_pem_and_pkcs12_truststores_round_trip():
    trusted = (SECOND_CLUSTER.certificate, ISSUERS[CaName.CLUSTER][0].certificate)
    password = canary()
    assert keystores.parse_pem_certificates(keystores.encode_pem_certificates(trusted)) == trusted
    read = parse_pkcs12_certificates(
        keystores.encode_pkcs12_truststore(trusted, password), password
    )
    assert keystores.certificate_fingerprints(read) == keystores.certificate_fingerprints(trusted)


def test_store_passwords_are_long_unique_and_url_safe():
    passwords = {keystores.generate_store_password() for _ in range(100)}
    assert len(passwords) == 100
    for password in passwords:
        assert len(password) >= 24
        assert password.replace("-", "a").replace("_", "a").isalnum()


@pytest.mark.parametrize(
    "data",
    [b"", b"garbage", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"],
)
def test_unreadable_pem_raises_store_error(data):
    with pytest.raises(StoreError):
        keystores.parse_pem_certificates(data)


def test_cas_with_the_same_subject_get_distinct_pkcs12_aliases():
    """Java keeps one entry for each alias, so a shared one would drop a CA."""
    twins = [make_authority(CaName.CLUSTER, now=NOW)[0].certificate for _ in range(2)]
    data = keystores.encode_pkcs12_truststore(twins, "a password of some length")
    read = pkcs12.load_pkcs12(data, b"a password of some length").additional_certs
    aliases = [(entry.friendly_name or b"").decode() for entry in read]
    assert len(set(aliases)) == 2
    assert all(alias == alias.lower() for alias in aliases)


@needs_keytool
@needs_openssl
def test_host_builds_pkcs12_stores_with_its_local_password(tmp_path, real_rounds, monkeypatch):
    """The password exists only on the host, so the host converts the uploaded stores."""
    made, password = (
        issue(certificate_profiles.broker_internal(CLUSTER, "kafka1")),
        tmp_path / "password",
    )
    password.write_text(canary())
    trusted = (SECOND_CLUSTER.certificate, ISSUERS[CaName.CLUSTER][0].certificate)
    came = {
        "key": keystores.encode_pem_keystore(made),
        "trust": keystores.encode_truststore_for_upload(StoreType.PKCS12, trusted),
    }
    java = shutil.which("java") or ""
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
    for name, command in (
        ("key", partial(keystores.pem_to_pkcs12_command, str(password))),
        ("trust", partial(keystores.truststore_import_command, java, str(password))),
    ):
        source, target = tmp_path / name, tmp_path / f"{name}.p12"
        source.write_bytes(came[name])
        words = command(str(source), str(target))
        assert password.read_text() not in " ".join(words)
        subprocess.run(words, check=True, capture_output=True)
    listed = keytool(str(tmp_path / "key.p12"), str(password))
    assert "PrivateKeyEntry" in listed and keystores.ALIAS in listed
    read = {
        name: parse_pkcs12_certificates(
            (tmp_path / f"{name}.p12").read_bytes(), password.read_text()
        )
        for name in came
    }
    assert read["key"] == (made.certificate,)
    assert {*read["trust"]} == {*trusted}, "keytool takes over what Java trusts, and nothing else"


def keytool(path, password_file):
    result = subprocess.run(
        f"keytool -J-Duser.language=en -list -storetype PKCS12 -storepass:file {password_file} "
        f"-keystore {path}".split(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout
    return result.stdout


def asked(*bases, store_type):
    def paths(base):
        return keystores.build_store_paths(base, store_type)

    of = SimpleNamespace(stores=bases, get_store_type=lambda _: store_type, get_store_paths=paths)
    return make_keystores_probe(of).arguments["asked"].arguments


def observed(*bases, store_type):
    """Return the store probe's result, both parsed and as sent."""
    there = keystore_probe.probe_stores(*asked(*bases, store_type=store_type))
    return parse_host_keystore_report(there), json.dumps(there, default=to_json_value)


@needs_openssl
@pytest.mark.parametrize("store_type", StoreType)
def test_store_probe_reports_certificates_and_key_digests_without_secrets(tmp_path, store_type):
    files = Files(
        tmp_path / "two words", certificate_profiles.zookeeper_server(CLUSTER, "zk1"), store_type
    )
    base, absent = str(tmp_path / "two words/store"), str(tmp_path / "absent")
    new = private_keys.generate_private_key(KeyType.EC_P256)
    Path(keystores.key_awaiting_cert_path(base)).write_bytes(private_keys.private_key_to_pem(new))
    seen, reply = observed(base, absent, store_type=store_type)
    store = seen.stores[base]
    trusted = ISSUERS[CaName.ZOOKEEPER][0].certificate
    assert store.keystore and store.truststore
    assert store.chain == (files.leaf.certificate,)
    assert store.trusted == (trusted,)
    assert store.key_spki_sha256 == private_keys.spki_sha256(files.leaf.key)
    assert store.key_awaiting_cert_sha256 == private_keys.spki_sha256(new)
    assert not store.left_over
    assert seen.stores[absent] == ObservedStore()
    assert set(seen.files) == set(files.paths.all_paths())
    assert "PRIVATE KEY" not in reply
    assert not files.stores.password or files.stores.password not in reply
    other = next(item for item in StoreType if item is not store_type)
    assert observed(base, store_type=other)[0].stores[base].left_over
    assert seen.unused == [] and observed(absent, store_type=other)[0].unused == []
    for name in ("ours-trust.properties", "killed-trust.pem.strongbox-new"):
        (tmp_path / "two words" / name).touch()
    assert observed(str(tmp_path / "two words/other"), store_type=other)[0].unused == [base]
    same = f"{tmp_path}//two words/./store"
    assert observed(same, store_type=store_type)[0].unused == []


@needs_openssl
def test_store_read_error_raises_instead_of_reporting_empty_stores(tmp_path):
    Files(tmp_path / "s", certificate_profiles.zookeeper_server(CLUSTER, "zk1"), StoreType.PEM)
    # Reading that is an input/output error.
    (tmp_path / "broken-trust.pem").symlink_to("/proc/self/mem")
    with pytest.raises(OSError, match="Input/output error"):
        observed(str(tmp_path / "broken"), str(tmp_path / "s/store"), store_type=StoreType.PEM)


@needs_openssl
def test_store_probe_prints_no_key_after_an_unterminated_certificate(tmp_path):
    files = Files(
        tmp_path / "s", certificate_profiles.zookeeper_server(CLUSTER, "zk1"), StoreType.PEM
    )
    certificate = keystores.encode_pem_certificates([files.leaf.certificate])
    half = certificate[: len(certificate) // 2] + b"\n"
    Path(files.paths.keystore).write_bytes(half + files.stores.keystore)
    Path(files.paths.truststore).write_bytes(half)
    seen, reply = observed(str(tmp_path / "s/store"), store_type=StoreType.PEM)
    assert "PRIVATE KEY" not in reply
    assert private_keys.private_key_to_pem(files.leaf.key).decode().splitlines()[1] not in reply
    (store,) = seen.stores.values()
    assert store.keystore and store.truststore
    assert (store.chain, store.trusted) == ((), ())


def in_pem(tmp_path, **specs):
    return {name: Files(tmp_path / name, spec, StoreType.PEM) for name, spec in specs.items()}


@pytest.mark.parametrize("key_type", KeyType)
def test_brokers_complete_a_mutual_tls_handshake(tmp_path, key_type):
    files = in_pem(
        tmp_path,
        one=replace(
            certificate_profiles.broker_internal(CLUSTER, "kafka1", ["10.0.0.1"]), key_type=key_type
        ),
        two=replace(
            certificate_profiles.broker_internal(CLUSTER, "kafka2", ["10.0.0.2"]), key_type=key_type
        ),
    )
    server, client = handshake(files["one"], files["two"], "kafka1")
    assert server.version() == client.version() == "TLSv1.3"
    handshake(files["two"], files["one"], "10.0.0.2")


@pytest.mark.parametrize(
    ("server", "client"),
    [
        (
            certificate_profiles.broker_internal(CLUSTER, "host"),
            certificate_profiles.operator(CLUSTER, "admin"),
        ),
        (
            certificate_profiles.broker_client_listener(CLUSTER, "host"),
            certificate_profiles.client(CLUSTER, "orders"),
        ),
        (
            certificate_profiles.zookeeper_server(CLUSTER, "host"),
            certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
        ),
        (
            certificate_profiles.zookeeper_server(CLUSTER, "host"),
            certificate_profiles.zookeeper_server(CLUSTER, "other"),
        ),
    ],
)
def test_each_client_profile_can_connect_to_its_listener(tmp_path, server, client):
    files = in_pem(tmp_path, server=server, client=client)
    handshake(files["server"], files["client"], "host")


@pytest.mark.parametrize(
    ("server", "client"),
    [
        (
            certificate_profiles.broker_internal(CLUSTER, "host"),
            certificate_profiles.client(CLUSTER, "orders"),
        ),
        (
            certificate_profiles.broker_internal(CLUSTER, "host"),
            certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
        ),
        (
            certificate_profiles.broker_client_listener(CLUSTER, "host"),
            certificate_profiles.operator(CLUSTER, "admin"),
        ),
        (
            certificate_profiles.zookeeper_server(CLUSTER, "host"),
            certificate_profiles.client(CLUSTER, "orders"),
        ),
        (
            certificate_profiles.zookeeper_server(CLUSTER, "host"),
            certificate_profiles.operator(CLUSTER, "admin"),
        ),
        (
            certificate_profiles.zookeeper_server(CLUSTER, "host"),
            certificate_profiles.broker_internal(CLUSTER, "kafka1"),
        ),
    ],
)
def test_certificate_from_another_ca_is_refused(tmp_path, server, client):
    files = in_pem(tmp_path, server=server, client=client)
    # The client trusts the server here, so that it is the server who refuses.
    with pytest.raises(ssl.SSLError, match="CERTIFICATE_VERIFY_FAILED"):
        handshake(files["server"], files["client"], "host", trusted=files["server"])
    with pytest.raises(ssl.SSLError, match="CERTIFICATE_VERIFY_FAILED"):
        handshake(files["server"], files["client"], "host")


KAFKA1 = certificate_profiles.broker_internal(CLUSTER, "kafka1", ["10.0.0.1"])
LISTENER = certificate_profiles.broker_client_listener(CLUSTER, "host")
UNSUITABLE = "unsuitable certificate purpose"


@pytest.mark.parametrize(
    ("server", "client", "name", "reason"),
    [
        (KAFKA1, None, "kafka1", "PEER_DID_NOT_RETURN_A_CERTIFICATE"),
        (KAFKA1, certificate_profiles.operator(CLUSTER, "admin"), "kafka2", "mismatch"),
        (KAFKA1, certificate_profiles.operator(CLUSTER, "admin"), "localhost", "mismatch"),
        (
            KAFKA1,
            certificate_profiles.operator(CLUSTER, "admin"),
            "10.0.0.2",
            r"mismatch|not valid for",
        ),
        (
            certificate_profiles.client(CLUSTER, "host"),
            certificate_profiles.client(CLUSTER, "peer"),
            "host",
            UNSUITABLE,
        ),
        (
            certificate_profiles.zookeeper_client_cert_spec(CLUSTER),
            certificate_profiles.zookeeper_server(CLUSTER, "peer"),
            "host",
            UNSUITABLE,
        ),
        (LISTENER, LISTENER, "host", UNSUITABLE),
    ],
)
def test_handshake_fails_without_a_certificate_or_with_a_wrong_name_or_usage(
    tmp_path, server, client, name, reason
):
    files = in_pem(tmp_path, server=server, **({"client": client} if client else {}))
    with pytest.raises(ssl.SSLError, match=reason):
        handshake(files["server"], files.get("client"), name)


@pytest.mark.skipif(not java_compiles(), reason="no JDK that runs a .java file")
@pytest.mark.parametrize("accepted", [True, pytest.param(False, marks=takes_long)])
def test_java_handshake_with_pkcs12_stores_succeeds_only_for_a_trusted_client(tmp_path, accepted):
    # An RSA key; the other tests here use EC keys.
    spec = replace(
        certificate_profiles.broker_internal(CLUSTER, "localhost"), key_type=KeyType.RSA_3072
    )
    server = Files(tmp_path / "s", spec, StoreType.PKCS12)
    spec = (
        certificate_profiles.operator(CLUSTER, "admin")
        if accepted
        else certificate_profiles.client(CLUSTER, "admin")
    )
    client = Files(tmp_path / "c", spec, StoreType.PKCS12)
    if not accepted:
        # Trusts the server, so that it is the server who refuses.
        Path(client.paths.truststore).write_bytes(
            keystores.encode_pkcs12_truststore(
                [ISSUERS[CaName.CLUSTER][0].certificate], client.stores.password
            )
        )
    result = subprocess.run(
        java_command("ProgramRunner.java"),  # compiled once, for the CLI's tests too
        input="\t".join(["TlsHandshake", *server.paths.all_paths(), *client.paths.all_paths()]),
        stdout=subprocess.PIPE,
        text=True,
        check=False,
    )
    if accepted:
        assert result.stdout.splitlines() == [
            "TLSv1.3 | CN=admin,OU=operators,O=payments | CN=localhost,OU=brokers,O=payments",
            "done",
        ]
    else:
        assert result.returncode == 3
        assert result.stdout.startswith("refused: ")
