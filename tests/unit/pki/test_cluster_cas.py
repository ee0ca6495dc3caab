import base64
import datetime
import errno
import os
import shutil
import stat
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from itertools import chain, repeat
from pathlib import Path
from unittest.mock import Mock

import pyrage
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from strongbox.operator_io.secret_source import SecretError
from strongbox.pki import ca_lifecycle, cluster_cas, private_keys
from strongbox.pki.ca_passphrase import Passphrase
from strongbox.pki.certificate_profiles import (
    CaName,
    CertificateIssueError,
    broker_internal,
    build_ca_subject,
    client,
)
from strongbox.pki.cluster_cas import (
    CaError,
    CaExistsError,
    CaKeyring,
    CaMissingError,
    ClusterCas,
    RotationStage,
    WrongPassphraseError,
)
from strongbox.pki.private_keys import KeyType
from tests.support.pki.tls import CLUSTER, NOW, YEAR, FastAge, canary, make_authority, make_key

DAY = datetime.timedelta(days=1)
FIRST = next(iter(CaName))


@pytest.fixture(scope="module")
def real(tmp_path_factory):
    """CAs whose first key is encrypted by real age; scrypt takes a second."""
    folder = tmp_path_factory.mktemp("ca")
    passphrase = Passphrase(canary())
    encrypt = chain([pyrage.passphrase.encrypt], repeat(FastAge.encrypt))
    with pytest.MonkeyPatch.context() as patch:
        age = Mock(encrypt=lambda *given, **options: next(encrypt)(*given, **options))
        patch.setattr(pyrage, "passphrase", age)
        ca_lifecycle.create_initial_cas(folder, CLUSTER, passphrase, NOW)
    return folder, passphrase


@pytest.fixture
def fast(monkeypatch):
    monkeypatch.setattr(pyrage, "passphrase", FastAge)


@pytest.fixture
def passphrase():
    return Passphrase(canary())


@pytest.fixture
def made(tmp_path, fast, passphrase):
    """New CAs in that folder."""
    return ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)


def first(made):
    return made.get_host_cert_issuer(CaName.CLUSTER, NOW)


def names(folder):
    return {path.name for path in (folder / CLUSTER).iterdir()}


SUFFIXES = ("-g1.crt", "-g1.key.age")
EVERYTHING = {f"{name}{suffix}" for name in CaName for suffix in SUFFIXES} | {"format"}


def test_ca_keys_are_private_and_age_encrypted_and_certificates_public(real):
    folder, _ = real
    assert names(folder) == EVERYTHING
    armoured = (folder / CLUSTER / f"{FIRST}-g1.key.age").read_bytes()
    assert armoured.startswith(b"-----BEGIN AGE ENCRYPTED FILE-----\n")
    for path in (folder / CLUSTER).iterdir():
        mode = stat.S_IMODE(path.stat().st_mode)
        if path.suffix == ".age":
            assert mode == 0o600
            assert b"PRIVATE KEY" not in path.read_bytes()
        else:
            assert mode == 0o644


def test_ca_key_encrypted_with_real_age_decrypts_and_issues(real):
    folder, passphrase = real
    loaded = cluster_cas.load_cluster_cas(folder, CLUSTER)
    current = loaded.get_host_cert_issuer(FIRST, NOW)
    leaf = CaKeyring(lambda: passphrase).issue_certificate(
        broker_internal(CLUSTER, "a"), current, YEAR, NOW
    )
    leaf.certificate.verify_directly_issued_by(current.certificate)


def test_a_wrong_passphrase_is_tried_once_for_all_hosts(made, monkeypatch):
    tried, decrypt = [], FastAge.decrypt
    monkeypatch.setattr(FastAge, "decrypt", lambda *given: tried.append(1) or decrypt(*given))
    secret = canary()
    keyring = CaKeyring(lambda: Passphrase(secret))
    for _ in range(3):
        with pytest.raises(
            WrongPassphraseError, match=r"does not decrypt .*cluster-g1\.key\.age"
        ) as error:
            keyring.get_private_key(first(made))
        assert secret not in str(error.value)
    assert len(tried) == 1


@pytest.mark.parametrize("refusals", [3, 1000])
def test_age_work_factor_refusal_is_retried_and_blamed_on_machine_load(
    made, passphrase, monkeypatch, refusals
):
    left, decrypt = [None] * refusals, FastAge.decrypt

    def measured(data, word):
        if left:
            left.pop()
            raise pyrage.DecryptError("Excessive work parameter for passphrase.")
        return decrypt(data, word)

    monkeypatch.setattr(FastAge, "decrypt", measured)
    monkeypatch.setattr(cluster_cas.time, "sleep", lambda _seconds: None)
    if refusals < 20:
        CaKeyring(lambda: passphrase).get_private_key(first(made))
        return
    with pytest.raises(CaError, match="when this machine is less busy"):
        CaKeyring(lambda: passphrase).get_private_key(first(made))


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda path, _: path.read_bytes()[:0], "damaged: restore it from a backup"),
        (lambda path, _: path.read_bytes()[:30], "damaged: restore it from a backup"),
        (lambda path, _: path.read_bytes()[:300], "damaged: restore it from a backup"),
        (lambda path, _: path.read_bytes()[:-60], "damaged: restore it from a backup"),
        (lambda path, _: path.with_name("clients-g1.key.age").read_bytes(), "not the key of its c"),
        (lambda _, word: FastAge.encrypt(b"this is no key", word), "no usable key"),
    ],
    ids=["empty", "only its head", "half", "without its end", "of another authority", "no key"],
)
def test_damaged_or_mismatched_ca_key_is_refused(made, passphrase, change, reason):
    path = first(made).key_path
    path.write_bytes(change(path, passphrase.reveal()))
    with pytest.raises(CaError, match=reason):
        CaKeyring(lambda: passphrase).get_private_key(first(made))


def test_ca_certificate_has_the_expected_subject_and_extensions():
    item, key = make_authority(CaName.CLUSTER, 3)
    certificate = item.certificate
    assert certificate.subject.rfc4514_string() == "CN=payments cluster CA g3,O=payments"
    assert certificate.issuer == certificate.subject
    basic = certificate.extensions.get_extension_for_class(x509.BasicConstraints)
    assert basic.critical and basic.value == x509.BasicConstraints(ca=True, path_length=0)
    usage = certificate.extensions.get_extension_for_class(x509.KeyUsage)
    assert usage.critical and usage.value.key_cert_sign and usage.value.crl_sign
    assert not usage.value.digital_signature
    identifier = certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    assert identifier == x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    assert 0 < certificate.serial_number.bit_length() <= 159
    assert certificate.not_valid_after_utc - NOW == 3650 * DAY
    assert certificate.not_valid_before_utc == NOW - datetime.timedelta(minutes=5)


def test_ca_can_be_created_with_an_rsa_key_and_custom_lifetime(tmp_path, fast, monkeypatch):
    monkeypatch.setattr(private_keys, "generate_private_key", make_key)
    made = ca_lifecycle.create_initial_cas(
        tmp_path, CLUSTER, Passphrase(canary()), NOW, key_type=KeyType.RSA_3072, days=30
    )
    certificate = made.get_host_cert_issuer(CaName.ZOOKEEPER, NOW).certificate
    assert private_keys.detect_key_type(certificate.public_key()) is KeyType.RSA_3072
    assert certificate.not_valid_after_utc - NOW == 30 * DAY


def test_the_three_cas_have_distinct_subjects_and_keys(real):
    loaded = cluster_cas.load_cluster_cas(real[0], CLUSTER)
    current = [loaded.get_host_cert_issuer(name, NOW).certificate for name in CaName]
    assert len({item.subject for item in current}) == 3
    assert len({private_keys.spki_sha256(item) for item in current}) == 3


def test_cluster_without_zookeeper_has_no_zookeeper_ca(tmp_path, fast):
    passphrase, own = Passphrase(canary()), [CaName.CLUSTER, CaName.CLIENTS]
    ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW, names=own)
    loaded = cluster_cas.load_cluster_cas(tmp_path, CLUSTER)
    assert [*loaded.generations] == own
    for needed in (loaded.get_host_cert_issuer, loaded.trusted_certificates):
        with pytest.raises(CaMissingError, match=r"no zookeeper CA in .*: restore"):
            needed(CaName.ZOOKEEPER, NOW)
    with pytest.raises(CaExistsError):
        ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW, names=own)
    more = ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)
    assert [*more.generations] == [*CaName]


def test_second_init_changes_nothing(made, passphrase, tmp_path):
    before = {path: path.read_bytes() for path in made.folder.iterdir()}
    with pytest.raises(CaExistsError, match="never overwritten"):
        ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)
    assert {path: path.read_bytes() for path in made.folder.iterdir()} == before


@pytest.mark.parametrize("fails_at", range(1, 7))
def test_interrupted_ca_init_is_finished_by_a_rerun_without_overwriting_files(
    tmp_path, fast, monkeypatch, fails_at
):
    passphrase = Passphrase(canary())
    real_link, calls = os.link, 0

    def link(source, target):
        nonlocal calls
        calls += 1
        if calls == fails_at:
            raise KeyboardInterrupt
        real_link(source, target)

    with monkeypatch.context() as patch:
        patch.setattr(os, "link", link)
        with pytest.raises(KeyboardInterrupt):
            ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)
    before = {path: path.read_bytes() for path in (tmp_path / CLUSTER).iterdir()}
    written = len(before)
    before = {path: data for path, data in before.items() if path.name != "format"}
    assert len(before) == fails_at - 1
    assert set(before) <= {tmp_path / CLUSTER / name for name in EVERYTHING}
    if before:
        with pytest.raises(WrongPassphraseError):
            ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, Passphrase(canary()), NOW)
        assert len(names(tmp_path)) == written
        with pytest.raises(CaMissingError):
            cluster_cas.load_cluster_cas(tmp_path, CLUSTER)
    made = ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)
    unused = {path.with_suffix(""): path for path in made.folder.glob("*.unused-*")}
    assert len(unused) == len(before) % 2  # the key that had no certificate yet
    assert {*names(tmp_path)} == {*EVERYTHING, *(path.name for path in unused.values())}
    assert all(unused.get(path, path).read_bytes() == data for path, data in before.items())
    ring = CaKeyring(lambda: passphrase)
    for name in CaName:
        ring.get_private_key(made.get_host_cert_issuer(name, NOW))


def test_full_disk_leaves_no_half_file(tmp_path, fast, monkeypatch):
    def full(descriptor):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(CaError, match=r"No space left on device: .* run the same command"):
        ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, Passphrase(canary()), NOW)
    assert names(tmp_path) == set()


def test_init_race_overwrites_nothing(tmp_path, fast, monkeypatch):
    other = Passphrase(canary())
    real_encrypt = FastAge.encrypt

    def encrypt(data, passphrase, armored=False):
        monkeypatch.setattr(FastAge, "encrypt", staticmethod(real_encrypt))
        with pytest.raises(CaError, match="another command is creating CAs"):
            ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, Passphrase(canary()), NOW)
        return real_encrypt(data, passphrase)

    monkeypatch.setattr(FastAge, "encrypt", staticmethod(encrypt))
    ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, other, NOW)
    loaded = cluster_cas.load_cluster_cas(tmp_path, CLUSTER)
    CaKeyring(lambda: other).get_private_key(loaded.get_host_cert_issuer(CaName.CLUSTER, NOW))


def test_short_passphrase_is_refused_and_creates_no_files(tmp_path, fast):
    with pytest.raises(SecretError):
        ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, Passphrase("short"), NOW)
    assert list(tmp_path.iterdir()) == []


def test_missing_ca_key_is_refused_not_regenerated(made, passphrase, tmp_path):
    (made.folder / "zookeeper-g1.key.age").unlink()
    with pytest.raises(CaMissingError, match="restore it from a backup"):
        ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)
    with pytest.raises(CaMissingError, match="restore it from a backup"):
        cluster_cas.load_cluster_cas(tmp_path, CLUSTER)


@pytest.mark.parametrize("made", [False, True])
def test_missing_cas_error_advises_restore_or_init(tmp_path, made):
    if made:
        (tmp_path / CLUSTER).mkdir()
    with pytest.raises(CaMissingError, match=r"no CAs in .*: restore .* new cluster only, create"):
        cluster_cas.load_cluster_cas(tmp_path, CLUSTER)


def test_ca_files_saved_as_utf_16_are_read(made, passphrase, tmp_path):
    for path in made.folder.iterdir():
        data = path.read_bytes()
        if path.suffix == ".age":
            lines = base64.encodebytes(data).replace(b"\n", b"")
            data = b"\n".join([
                b"-----BEGIN AGE ENCRYPTED FILE-----",
                *(lines[at : at + 64] for at in range(0, len(lines), 64)),
                b"-----END AGE ENCRYPTED FILE-----",
            ])  # fmt: skip
        path.write_text(data.decode(), "utf-16")
    found = cluster_cas.load_cluster_cas(tmp_path, CLUSTER)
    assert found.all_certificates() == made.all_certificates()
    CaKeyring(lambda: passphrase).get_private_key(first(found))


def without_authority(_):
    name, key = (
        build_ca_subject(CLUSTER, CaName.CLUSTER, 1),
        private_keys.generate_private_key(KeyType.EC_P256),
    )
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, NOW, NOW + DAY)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    builder = builder.add_extension(identifier, False)
    builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), True)
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)


def signed_by_another(path):
    der = bytearray(x509.load_pem_x509_certificate(path.read_bytes()).public_bytes(Encoding.DER))
    der[-1] ^= 1
    return x509.load_der_x509_certificate(bytes(der)).public_bytes(Encoding.PEM)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda _: b"", r"cluster-g1\.crt is damaged"),
        (lambda _: b"not a certificate", r"cluster-g1\.crt is damaged"),
        (lambda path: path.read_bytes()[:-100], r"cluster-g1\.crt is damaged"),
        (signed_by_another, r"cluster-g1\.crt is damaged"),
        (
            lambda path: path.with_name("clients-g1.crt").read_bytes(),
            "payments clients CA g1",
        ),
        (without_authority, "is the certificate of"),
    ],
    ids=["empty", "no certificate", "cut", "signed by another", "of another", "of no authority"],
)
def test_damaged_or_mismatched_ca_certificate_is_refused(made, tmp_path, change, reason):
    path = made.folder / "cluster-g1.crt"
    path.write_bytes(change(path))
    with pytest.raises(CaError, match=reason):
        cluster_cas.load_cluster_cas(tmp_path, CLUSTER)


def test_expired_or_not_yet_valid_ca_does_not_issue():
    item, _ = make_authority(CaName.CLUSTER, days=10)
    authorities = ClusterCas(CLUSTER, Path("ca"), {CaName.CLUSTER: (item,)})
    assert authorities.get_host_cert_issuer(CaName.CLUSTER, NOW + 10 * DAY) is item
    with pytest.raises(CaError, match="cluster g1 expired on 2030-05-11"):
        authorities.get_host_cert_issuer(CaName.CLUSTER, NOW + 11 * DAY)
    with pytest.raises(CaError, match="this machine's clock"):
        authorities.get_host_cert_issuer(CaName.CLUSTER, NOW - DAY)


def succeed(folder, passphrase, days, stage):
    """Create a new generation of the cluster CA, at that stage."""
    loaded = cluster_cas.load_cluster_cas(folder, CLUSTER)
    made = ca_lifecycle.create_next_ca_generation(
        loaded, CaName.CLUSTER, passphrase, NOW, days=days
    )
    ca_lifecycle.set_rotation_stage(made, stage)
    return cluster_cas.load_cluster_cas(folder, CLUSTER)


def test_issuer_and_trusted_cas_follow_the_rotation_stages(made, passphrase, tmp_path):
    name = CaName.CLUSTER

    def seen(loaded):
        trusted = [
            it.subject.rfc4514_string().split()[3][:2]
            for it in loaded.trusted_certificates(name, NOW)
        ]
        issuers = loaded.get_host_cert_issuer(name, NOW), loaded.get_client_cert_issuer(name, NOW)
        return *(issuer.generation for issuer in issuers), trusted

    assert seen(succeed(tmp_path, passphrase, 100, RotationStage.ANNOUNCED)) == (1, 1, ["g2", "g1"])
    again = ca_lifecycle.create_next_ca_generation(
        cluster_cas.load_cluster_cas(tmp_path, CLUSTER), name, passphrase, NOW
    )
    assert again.generation == 2, "one successor at a time"
    assert seen(succeed(tmp_path, passphrase, 100, RotationStage.OFFERED)) == (1, 2, ["g2", "g1"])
    loaded = succeed(tmp_path, passphrase, 100, RotationStage.ISSUING)
    assert seen(loaded) == (2, 2, ["g2", "g1"])
    assert [item.generation for item in loaded.list_superseded_generations(name)] == [1]
    ca_lifecycle.set_rotation_stage(loaded.get_generation(name, 1), RotationStage.RETIRED)
    loaded = cluster_cas.load_cluster_cas(tmp_path, CLUSTER)
    assert seen(loaded) == (2, 2, ["g2"])
    assert not loaded.list_superseded_generations(name)
    assert len(loaded.all_certificates()) == 4, "what it issued is still recognised"
    with pytest.raises(CaExistsError):
        ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW)


def test_expired_generations_are_not_trusted(tmp_path, fast, passphrase):
    ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW, days=10)
    loaded = succeed(tmp_path, passphrase, 100, RotationStage.ISSUING)
    assert len(loaded.trusted_certificates(CaName.CLUSTER, NOW)) == 2
    (left,) = loaded.trusted_certificates(CaName.CLUSTER, NOW + 50 * DAY)
    assert left.subject.rfc4514_string() == "CN=payments cluster CA g2,O=payments"


def test_cas_load_without_the_key_of_a_superseded_generation(made, passphrase, tmp_path):
    succeed(tmp_path, passphrase, 100, RotationStage.ISSUING)
    (made.folder / "cluster-g1.key.age").unlink()
    assert (
        len(
            cluster_cas.load_cluster_cas(tmp_path, CLUSTER).trusted_certificates(
                CaName.CLUSTER, NOW
            )
        )
        == 2
    )


def test_new_ca_generation_requires_the_existing_passphrase(made, tmp_path):
    with pytest.raises(WrongPassphraseError):
        ca_lifecycle.create_next_ca_generation(made, CaName.CLUSTER, Passphrase(canary()), NOW)
    assert names(tmp_path) == EVERYTHING


def test_one_generation_at_two_stages_is_refused(made, tmp_path):
    """As when an older copy was put beside the current files."""
    shutil.copy(first(made).path, made.folder / "cluster-g1.retired.crt")
    with pytest.raises(CaError, match="are the same CA"):
        cluster_cas.load_cluster_cas(tmp_path, CLUSTER)


def test_keyring_opens_each_key_once_for_many_threads(made, passphrase, monkeypatch):
    opened, read, open_key = [], [], cluster_cas.decrypt_ca_key_with_label
    monkeypatch.setattr(
        cluster_cas, "decrypt_ca_key_with_label", lambda *of: opened.append(of) or open_key(*of)
    )
    ring = CaKeyring(lambda: read.append(1) or passphrase)
    start = threading.Barrier(8)

    def work(_):
        start.wait()
        for name in CaName:
            ring.get_private_key(made.get_host_cert_issuer(name, NOW))

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(work, range(8)))
    assert len(opened) == 3
    assert read == [1]


def test_loading_ca_certificates_does_not_read_the_passphrase(real):
    def never():
        raise AssertionError("the passphrase was read")

    loaded = cluster_cas.load_cluster_cas(real[0], CLUSTER)
    CaKeyring(never)
    loaded.trusted_certificates(CaName.CLUSTER, NOW)
    loaded.get_host_cert_issuer(CaName.CLUSTER, NOW)


def test_issuing_from_the_wrong_or_an_expired_ca_is_refused():
    item, key = make_authority(CaName.CLUSTER, days=30)
    ring = CaKeyring(lambda: Passphrase(""))
    ring._keys[item.key_path] = key
    with pytest.raises(CertificateIssueError, match="clients was requested from the CA cluster"):
        ring.issue_certificate(client(CLUSTER, "orders"), item, YEAR, NOW)
    other, _ = make_authority(CaName.CLIENTS, days=30)
    with pytest.raises(CaError, match="expired on"):
        ring.issue_certificate(client(CLUSTER, "orders"), other, YEAR, NOW + 31 * DAY)


def test_no_error_or_trace_shows_passphrase_or_key(made, passphrase, tmp_path):
    wrong, current = Passphrase(canary()), first(made)
    key = CaKeyring(lambda: passphrase).get_private_key(current)
    secret_lines = [
        line
        for line in private_keys.private_key_to_pem(key).decode().splitlines()
        if len(line) > 40
    ]
    texts = [repr(made), repr(current), repr(CaKeyring(lambda: passphrase)), repr(passphrase)]

    def fail(attempt):
        with pytest.raises((CaError, CertificateIssueError, SecretError)):
            try:
                attempt()
            except Exception:
                texts.append(traceback.format_exc())
                raise

    fail(lambda: ca_lifecycle.create_initial_cas(tmp_path, CLUSTER, passphrase, NOW))
    fail(lambda: CaKeyring(lambda: wrong).get_private_key(current))
    fail(
        lambda: CaKeyring(lambda: passphrase).issue_certificate(
            client(CLUSTER, "a"), current, YEAR, NOW
        )
    )
    whole = current.key_path.read_bytes()
    for data in (
        b"",
        whole[:50],
        FastAge.encrypt(private_keys.private_key_to_pem(key)[:-30], passphrase.reveal()),
    ):
        current.key_path.write_bytes(data)
        fail(lambda: CaKeyring(lambda: passphrase).get_private_key(current))
    assert len(texts) == 10
    for secret in [passphrase.reveal(), wrong.reveal(), *secret_lines]:
        assert not any(secret in text for text in texts)
