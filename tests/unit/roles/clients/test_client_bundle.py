from __future__ import annotations

import datetime
import errno
import fcntl
import os
import shutil
import ssl
import stat
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from cryptography import x509

from strongbox.operator_io.secret_source import Secret
from strongbox.pki import certificate_profiles, issued_client_certs, keystores
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaError
from strongbox.pki.keystores import StoreType
from strongbox.pki.trust_anchor import TrustError
from strongbox.protocol.java_properties import parse_java_properties
from strongbox.roles.clients import client_bundle
from strongbox.roles.clients.client_bundle import (
    LIBRDKAFKA,
    Bundle,
    BundleClient,
    BundleError,
    ClientCertIssuer,
    ScramLogin,
    create_bundle,
)
from strongbox.roles.clients.standalone.client_properties import parse_client_properties
from tests.support.pki.pkcs12_stores import parse_pkcs12_certificates
from tests.support.pki.tls import CLUSTER, YEAR, build, make_cluster, with_anchor
from tests.support.roles.tls.keystores import Files, handshake

NOW = datetime.datetime.now(datetime.UTC)
AUTHORITIES, KEYRING = make_cluster(NOW)


@pytest.fixture(autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    """The folder with the list of issued certificates."""
    here = with_anchor(AUTHORITIES, tmp_path_factory.mktemp("folder") / "ca/payments")
    monkeypatch.setattr(f"{__name__}.AUTHORITIES", here)


def make(parent: Path, name: str = "orders", **options: Any) -> Bundle:
    who = {key: options.pop(key) for key in ("operator", "listener", "login") if key in options}
    return create_bundle(
        parent,
        BundleClient(name, **who),
        ClientCertIssuer(AUTHORITIES, KEYRING, YEAR, NOW),
        **options,
    )


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def properties(path: Path) -> dict[str, str]:
    lines = path.read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if not line.startswith("#"))


def test_folder_and_files_are_private_whatever_the_umask(tmp_path: Path) -> None:
    before = os.umask(0)
    try:
        bundle = make(tmp_path / "clients")
    finally:
        os.umask(before)
    assert bundle.folder == tmp_path / "clients" / "orders"
    assert set(contents(bundle.folder)) == client_bundle.FILES
    assert stat.S_IMODE(bundle.folder.stat().st_mode) == 0o700
    assert stat.S_IMODE(bundle.folder.parent.stat().st_mode) == 0o700
    for path in bundle.folder.iterdir():
        assert stat.S_IMODE(path.stat().st_mode) == 0o600, path
    assert [path.name for path in bundle.folder.parent.iterdir()] == ["orders"]


@pytest.mark.parametrize(
    ("operator", "subject", "principal", "authority"),
    [
        (False, "CN=admin,OU=clients,O=payments", "User:admin", CaName.CLIENTS),
        (True, "CN=admin,OU=operators,O=payments", "User:admin@operators", CaName.CLUSTER),
    ],
)
def test_bundle_has_the_expected_subject_principal_and_trusted_cas(
    tmp_path: Path, operator: bool, subject: str, principal: str, authority: CaName
) -> None:
    bundle = make(tmp_path, "admin", operator=operator)
    assert bundle.principal == principal
    assert bundle.certificate.subject.rfc4514_string() == subject
    trusted = AUTHORITIES.trusted_certificates(authority, NOW)
    bundle.certificate.verify_directly_issued_by(trusted[0])
    files = contents(bundle.folder)
    password = files["password"].decode()
    assert keystores.parse_pem_certificates(files["keystore.pem"]) == (bundle.certificate,)
    assert keystores.parse_pem_certificates(files["truststore.pem"]) == trusted
    assert parse_pkcs12_certificates(files["keystore.p12"], password) == (bundle.certificate,)
    assert parse_pkcs12_certificates(files["truststore.p12"], password) == trusted
    assert not password.endswith("\n") and len(password) >= 24


def test_properties_use_ssl_and_point_at_existing_store_files(tmp_path: Path) -> None:
    bundle = make(tmp_path, bootstrap=["kafka1:9094", "[fd00::1]:9094"])
    for name in ("client.properties", "client-pkcs12.properties", "librdkafka.properties"):
        values = properties(bundle.folder / name)
        assert values["bootstrap.servers"] == "kafka1:9094,[fd00::1]:9094"
        assert values["security.protocol"].upper() == "SSL"
        assert values["ssl.endpoint.identification.algorithm"] == "https"
        locations = [value for key, value in values.items() if key.endswith(".location")]
        assert len(locations) >= 2
        for location in locations:
            assert Path(location).is_absolute() and Path(location).is_file()


@pytest.mark.parametrize(
    ("name", "timeout"),
    [
        ("client.properties", "request.timeout.ms"),
        ("client-pkcs12.properties", "request.timeout.ms"),
        ("client-spring.properties", "request.timeout.ms"),
        ("librdkafka.properties", "socket.timeout.ms"),
    ],
)
def test_producers_write_safely_and_give_up_on_a_frozen_broker(
    tmp_path: Path, name: str, timeout: str
) -> None:
    values = parse_client_properties((make(tmp_path).folder / name).read_bytes())
    expected = {"acks": "all", "enable.idempotence": "true", "linger.ms": "5", timeout: "20000"}
    assert {key: values.get(key) for key in expected} == expected


def test_only_the_pkcs12_properties_contain_the_store_password(tmp_path: Path) -> None:
    files = contents(make(tmp_path).folder)
    password = files["password"]
    holding = {name for name, data in files.items() if password in data}
    assert holding == {"password", "client-pkcs12.properties"}
    assert "password" not in files["client.properties"].decode()
    assert files["client-pkcs12.properties"].count(password) == 3


@pytest.mark.skipif(not shutil.which("git"), reason="no git")
def test_bundle_is_ignored_by_git(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    make(tmp_path / "elsewhere")
    (tmp_path / "other").write_text("")
    status = ["git", "-C", str(tmp_path), "status", "--porcelain", "--untracked-files=all"]
    result = subprocess.run(status, stdout=subprocess.PIPE, text=True, check=True)
    assert result.stdout == "?? other\n"


def test_bundle_without_a_gitignore_can_be_renewed(tmp_path: Path) -> None:
    (make(tmp_path).folder / ".gitignore").unlink()
    assert (make(tmp_path, renew=True).folder / ".gitignore").read_text() == "*\n"


def test_bootstrap_servers_line_is_omitted_when_none_are_given(tmp_path: Path) -> None:
    files = contents(make(tmp_path).folder)
    assert not any(b"bootstrap.servers=" in data for data in files.values())


@pytest.mark.parametrize(
    ("location", "place"),
    [
        ("/etc/orders/kafka/", "/etc/orders/kafka"),
        ("C:/kafka/orders", "C:/kafka/orders"),
        ("C:\\kafka\\orders\\", "C:/kafka/orders"),
        ("\\\\server\\kafka\\orders", "//server/kafka/orders"),
    ],
)
def test_location_option_sets_the_store_paths_in_the_properties(
    tmp_path: Path, location: str, place: str
) -> None:
    files = contents(make(tmp_path, location=location).folder)
    for name, setting in (("client", "ssl.keystore"), ("librdkafka", "ssl.certificate")):
        assert f"{setting}.location={place}/keystore.pem\n".encode() in files[f"{name}.properties"]
    assert str(tmp_path).encode() not in b"".join(files.values())


@pytest.mark.parametrize("password", ["a secret word", "a ${user.home} b", 'a }"\\ b'])
def test_spring_properties_match_the_java_properties(tmp_path: Path, password: str) -> None:
    login = ScramLogin("SCRAM-SHA-512", Secret(password))
    folder = make(tmp_path, bootstrap=["a:1", "b:1"], listener="P", login=login).folder
    java, spring = (folder / f"client{of}.properties" for of in ("", "-spring"))
    assert "${user.home}" not in spring.read_text()
    assert parse_client_properties(spring.read_bytes()) == parse_client_properties(
        java.read_bytes()
    )


def test_header_comment_of_client_properties_names_the_supported_java_clients(
    tmp_path: Path,
) -> None:
    """Before Kafka 3.3 Java's clients refused a key in PEM that has no password."""
    login = ScramLogin("SCRAM-SHA-512", Secret("a secret word"))
    files = [contents(make(tmp_path, name, login=how).folder) for name, how in
             (("orders", None), ("billing", login))]  # fmt: skip
    assert [found["client.properties"].partition(b":")[0] for found in files] == [
        b"# Java clients from Kafka 3.3 on", b"# Java clients from Kafka 2.7 on"
    ]  # fmt: skip


def test_relative_parent_gives_absolute_paths(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    make(Path("clients"))
    values = properties(tmp_path / "clients" / "orders" / "librdkafka.properties")
    assert values["ssl.ca.location"] == f"{tmp_path}/clients/orders/truststore.pem"


REFUSED = ("", ".", "..", ".hidden", "-rf", "a/b", "a b", "a@operators", "a\n", "ü", "x" * 65)


@pytest.mark.parametrize("name", REFUSED)
def test_invalid_client_name_is_refused_and_nothing_is_written(tmp_path: Path, name: str) -> None:
    with pytest.raises(BundleError) as error:
        make(tmp_path, name)
    assert "\n" not in str(error.value)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("name", ["ANONYMOUS", "anonymous"])
def test_client_name_anonymous_is_refused(tmp_path: Path, name: str) -> None:
    with pytest.raises(BundleError, match="and not anonymous"):
        make(tmp_path, name)


@pytest.mark.parametrize("name", ["admin", "a", "Orders_2.eu-west", "x" * 64])
def test_valid_client_names_are_accepted(tmp_path: Path, name: str) -> None:
    assert make(tmp_path, name).folder.name == name


@pytest.mark.parametrize(
    "options",
    [
        {"location": "relative"},
        {"location": "C:relative"},
        {"location": "/with\nnewline"},
        {"bootstrap": ["kafka1"]},
        {"bootstrap": ["kafka1:9094\nssl.key.password=x"]},
    ],
)
def test_invalid_location_or_bootstrap_option_is_refused_and_nothing_is_written(
    tmp_path: Path, options: dict[str, Any]
) -> None:
    with pytest.raises(BundleError):
        make(tmp_path, **options)
    assert list(tmp_path.iterdir()) == []


def test_existing_bundle_is_not_overwritten(tmp_path: Path) -> None:
    before = contents(make(tmp_path).folder)
    message = r"already exists, valid until \d{4}-\d\d-\d\d: `strongbox clients renew` replaces it"
    with pytest.raises(BundleError, match=message):
        make(tmp_path)
    assert contents(tmp_path / "orders") == before


def test_renew_is_not_advised_for_the_bundle_of_another_cluster(tmp_path: Path) -> None:
    properties = make(tmp_path).folder / "librdkafka.properties"
    properties.write_text(properties.read_text().replace(" of cluster ", " of cluster other-"))
    with pytest.raises(BundleError, match=r"of cluster other-.*: choose another folder with --out"):
        make(tmp_path)


def test_renewal_replaces_the_certificate_password_and_edited_files(tmp_path: Path) -> None:
    first = make(tmp_path)
    (first.folder / LIBRDKAFKA).write_text("as an editor saves it", "utf-16")
    before = contents(first.folder)
    second = make(tmp_path, renew=True)
    assert second.certificate != first.certificate
    after = contents(second.folder)
    assert set(after) == set(before)
    assert after["password"] != before["password"]
    assert [path.name for path in tmp_path.iterdir()] == ["orders"]


def test_file_manager_metadata_does_not_block_a_renewal(tmp_path: Path) -> None:
    first = make(tmp_path)
    for name in (".DS_Store", "._client.properties", "Thumbs.db", "desktop.ini"):
        (first.folder / name).write_bytes(b"\0")
    assert make(tmp_path, renew=True).certificate != first.certificate


@pytest.mark.parametrize("renew", [False, True])
def test_folder_with_foreign_files_is_refused_and_left_unchanged(
    tmp_path: Path, renew: bool
) -> None:
    (tmp_path / "orders").mkdir()
    (tmp_path / "orders" / "thesis.txt").write_text("mine")
    with pytest.raises(BundleError, match=r"not part of a bundle \(thesis.txt\)"):
        make(tmp_path, renew=renew)
    assert contents(tmp_path / "orders") == {"thesis.txt": b"mine"}


@pytest.mark.parametrize("kind", ["file", "link"])
def test_file_or_symlink_at_the_bundle_path_is_refused(tmp_path: Path, kind: str) -> None:
    if kind == "file":
        (tmp_path / "orders").write_text("mine")
    else:
        (tmp_path / "orders").symlink_to("elsewhere")
    with pytest.raises(BundleError, match="is not a folder"):
        make(tmp_path, renew=True)


def test_parent_path_that_is_a_file_is_refused(tmp_path: Path) -> None:
    (tmp_path / "clients").write_text("")
    with pytest.raises(BundleError, match="clients: File exists"):
        make(tmp_path / "clients")


class Stop(BaseException):
    """Simulates a kill: no exception handler may be relied on."""


class Faulty:
    """Counts the calls that make a bundle durable and fails at one of them."""

    def __init__(self, patch: pytest.MonkeyPatch, at: int, error: BaseException) -> None:
        self.calls, self.at, self.error = 0, at, error
        for name in ("fsync", "rename"):
            patch.setattr(os, name, self.around(getattr(os, name)))
        self.recover = client_bundle._recover_interrupted_write
        if isinstance(error, Stop):
            patch.setattr(client_bundle, "_recover_interrupted_write", self.recover_unless_killed)

    def around(self, real: Callable[..., None]) -> Callable[..., None]:
        def call(*args: object, **options: object) -> None:
            self.calls += 1
            if self.calls == self.at:
                raise self.error
            real(*args, **options)

        return call

    def recover_unless_killed(self, target: Path) -> None:
        if self.calls < self.at:
            self.recover(target)


FULL = OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


@pytest.mark.parametrize("existing", [False, True])
@pytest.mark.parametrize("error", [FULL, Stop()], ids=["full disk", "killed"])
def test_write_failure_at_any_step_leaves_a_complete_bundle_or_none(
    tmp_path: Path, existing: bool, error: BaseException, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A write error is rolled back at once; a kill is rolled back by the next run."""
    for name in ("encode_pkcs12_keystore", "encode_pkcs12_truststore"):  # slow, called 100 times
        monkeypatch.setattr(keystores, name, lambda *_: b"encrypted")
    at, finished = 0, False
    while not finished:
        at += 1
        parent = tmp_path / str(at)
        for superseded in AUTHORITIES.folder.glob("issued/superseded/*"):  # each renewal reads all
            superseded.unlink()
        old = contents(make(parent).folder) if existing else {}
        with pytest.MonkeyPatch.context() as patch:
            faulty = Faulty(patch, at, error)
            try:
                make(parent, renew=existing)
            except (BundleError, TrustError) as refusal:
                assert "No space left on device" in str(refusal)
            except Stop:
                pass
            finished = faulty.calls < at
        if error is FULL:
            assert not [path for path in parent.iterdir() if path.name.startswith(".")]
        target = parent / "orders"
        if target.exists():
            assert set(contents(target)) == client_bundle.FILES
        if existing and error is FULL:
            assert target.exists()
        bundle = make(parent, renew=True)
        assert [path.name for path in parent.iterdir()] == ["orders"]
        assert keystores.parse_pem_certificates((target / "keystore.pem").read_bytes()) == (
            bundle.certificate,
        )
        assert contents(target) != old
    assert at > len(client_bundle.FILES)


def test_issued_certificate_list_holds_only_certificates_of_written_bundles(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A CA rotation waits for the clients that this list shows as not renewed."""

    def recorded() -> list[x509.Certificate]:
        return [
            item.certificate
            for item in issued_client_certs.load_issued_cert_records(AUTHORITIES.folder)
        ]

    first = make(tmp_path).certificate
    with monkeypatch.context() as patch:
        patch.setattr(client_bundle, "_replace_folder_atomically", Mock(side_effect=FULL))
        with pytest.raises(BundleError):
            make(tmp_path, renew=True)
        assert recorded() == [first]
        with pytest.raises(BundleError):
            make(tmp_path, "billing", renew=True)
        assert len(recorded()) == 2
    second = make(tmp_path, renew=True).certificate
    assert second in recorded() and first not in recorded()


def test_old_bundle_left_aside_by_a_killed_renewal_is_restored_by_the_next_command(
    tmp_path: Path,
) -> None:
    old = contents(make(tmp_path).folder)
    (tmp_path / "orders").rename(tmp_path / ".orders.old")
    with pytest.raises(BundleError, match="already exists"):
        make(tmp_path)
    assert contents(tmp_path / "orders") == old


def test_concurrent_bundle_creation_is_refused(tmp_path: Path) -> None:
    descriptor = os.open(tmp_path, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        with pytest.raises(BundleError, match="another `strongbox clients`"):
            make(tmp_path)
    finally:
        os.close(descriptor)
    make(tmp_path)


def test_expired_ca_creates_no_bundle(tmp_path: Path) -> None:
    with pytest.raises(CaError, match="expired on"):
        late = ClientCertIssuer(AUTHORITIES, KEYRING, YEAR, NOW + 11 * YEAR)
        create_bundle(tmp_path / "c", BundleClient("orders"), late)
    assert not (tmp_path / "c").exists()


def broker(tmp_path: Path, spec: certificate_profiles.LeafSpec) -> Files:
    """Return a broker's keystore, signed by this module's CAs."""
    files = Files(tmp_path / "broker", spec, StoreType.PEM)
    made = KEYRING.issue_certificate(
        spec, AUTHORITIES.get_host_cert_issuer(spec.ca_name, NOW), YEAR, NOW
    )
    built = build(StoreType.PEM, made, AUTHORITIES.trusted_certificates(spec.ca_name, NOW))
    Path(files.paths.keystore).write_bytes(built.keystore)
    Path(files.paths.truststore).write_bytes(built.truststore)
    return files


class BundleFiles(Files):
    def __init__(self, bundle: Bundle) -> None:
        self.paths = keystores.StorePaths(
            str(bundle.folder / "keystore.pem"), str(bundle.folder / "truststore.pem")
        )


@pytest.mark.parametrize("operator", [False, True])
def test_bundle_connects_to_its_listener_and_to_no_other(tmp_path: Path, operator: bool) -> None:
    internal = broker(tmp_path, certificate_profiles.broker_internal(CLUSTER, "kafka1"))
    (tmp_path / "second").mkdir()
    clients = broker(
        tmp_path / "second", certificate_profiles.broker_client_listener(CLUSTER, "kafka1")
    )
    mine, other = (internal, clients) if operator else (clients, internal)
    bundle = BundleFiles(make(tmp_path / "c", operator=operator))
    handshake(mine, bundle, "kafka1")
    with pytest.raises(ssl.SSLError):
        handshake(other, bundle, "kafka1")
    with pytest.raises(ssl.SSLError):
        handshake(other, bundle, "kafka1", trusted=other)


def test_librdkafka_accepts_the_generated_properties(tmp_path: Path) -> None:
    kafka = pytest.importorskip("confluent_kafka")
    bundle = make(tmp_path, bootstrap=["127.0.0.1:9"])
    values = properties(bundle.folder / "librdkafka.properties")
    kafka.Producer(values)
    # librdkafka reads the files at once, so a broken one is found here.
    (bundle.folder / "keystore.pem").write_bytes(b"")
    with pytest.raises(kafka.KafkaException):
        kafka.Producer(values)


def test_special_characters_in_store_paths_are_escaped_for_java_properties(tmp_path: Path) -> None:
    place = "/Bücher\\neu/日本 🗝 #=:!"
    folder = make(tmp_path, location=place).folder
    read = parse_java_properties((folder / "client-pkcs12.properties").read_text("latin-1"))
    assert read["ssl.keystore.location"] == f"{place}/keystore.p12"
    assert read["ssl.truststore.location"] == f"{place}/truststore.p12"
    assert read["ssl.key.password"] == (folder / "password").read_text()


def test_errors_show_no_secret(tmp_path: Path) -> None:
    bundle = make(tmp_path)
    files = contents(bundle.folder)
    secret_lines = {line for line in files["keystore.pem"].splitlines() if len(line) > 40}
    secrets = secret_lines | {files["password"]}
    texts = [repr(bundle), str(bundle)]
    attempts: list[dict[str, Any]] = [{}, {"location": "relative"}, {"bootstrap": ["x"]}]
    for attempt in attempts:
        with pytest.raises(BundleError) as error:
            make(tmp_path, **attempt)
        texts += [str(error.value), repr(error.value)]
    assert not any(secret.decode() in text for secret in secrets for text in texts)
