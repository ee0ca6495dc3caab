"""Where a host's pin is, and the settings that are refused before connecting."""

import datetime
import ssl
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from pyinfra.api import Config, Inventory, State

from strongbox.engine import host_identity, ssh_channel
from strongbox.engine.host_identity import CONFIRM_SETTING, get_pin, prepare_pinned_hosts
from strongbox.engine.run_options import SessionError
from strongbox.pki.cluster_cas import cluster_ca_folder
from strongbox.pki.settings import TlsSettings
from strongbox.pki.trust_anchor import locate_anchor
from tests.support.hosts.ssh_host import SshHost

PEM = serialization.Encoding.PEM
DATA = {"common_cluster": "payments", "common_hostname": "kafka1.test"}
CONFIRMED = {"given": {CONFIRM_SETTING: "kafka1"}}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def make_host(name="kafka1", given=None, **data):
    inventory = Inventory(([(name, DATA | data)], {}), override_data=given)
    (host,) = State(inventory, Config()).inventory
    return host


def make_identity(year=2020, curve=ec.SECP256R1):
    key, name = ec.generate_private_key(curve()), x509.Name.from_rfc4514_string("CN=host")
    day = datetime.datetime(year, 1, 1, tzinfo=datetime.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day)
    private = key.private_bytes(
        PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return builder.sign(key, hashes.SHA256()).public_bytes(PEM), private


def write_pin(name, content):
    path = Path(f"ca-trust/payments/hosts/{name}.pem")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return path


@pytest.mark.parametrize(
    "settings",
    [{}, {"tls_ca_dir": "a/b"}, {"tls_ca_dir": "/a/b/"}, {"tls_trust_dir": "anchor"}],
)
def test_pin_is_in_the_trust_anchor(settings):
    tls = TlsSettings.load(settings)
    anchor = locate_anchor(cluster_ca_folder(tls.ca_dir, "payments"), tls.trust_dir)
    assert get_pin(make_host(**CONFIRMED, **settings)).path == anchor / "hosts/kafka1.test.pem"


@pytest.mark.parametrize("name", ["../../x", ".".join(["a" * 63] * 3 + ["a" * 61])])
def test_any_host_name_has_a_usable_pin_file(name):
    write_pin("other", b"")
    assert get_pin(make_host(common_hostname=name)) is None
    path = get_pin(make_host(common_hostname=name, **CONFIRMED)).path
    path.touch()
    assert path.parent == Path("ca-trust/payments/hosts")


@pytest.mark.parametrize(
    "data",
    [{}, {"volumes_host": "old.test"},
     {"common_hostname": "new.test", "volumes_host": "kafka1.test"}],
)  # fmt: skip
def test_pin_follows_the_volumes(data):
    certificate, _ = make_identity()
    write_pin("kafka1.test", certificate.replace(b"\n", b"\r\n"))  # as Git may check it out
    assert get_pin(make_host("renamed", **data)).certificate == certificate.decode()


def test_certificate_with_another_kind_of_key_is_refused():
    with pytest.raises(ValueError, match="P-256"):
        host_identity.normalize_certificate(make_identity(curve=ec.SECP192R1)[0])


@pytest.mark.parametrize("year", [1999, 2999])
def test_dates_of_a_pinned_certificate_are_ignored(year):
    certificate, key = make_identity(year)
    Path("identity").write_bytes(key + certificate)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    client.load_cert_chain("identity")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    host = client.wrap_bio(down, up)
    operator = ssh_channel._get_tls_context(certificate.decode()).wrap_bio(up, down, True)
    for end in (host, operator):
        with pytest.raises(ssl.SSLWantReadError):
            end.do_handshake()
    host.do_handshake()
    operator.do_handshake()
    assert operator.getpeercert(True) == ssl.PEM_cert_to_DER_cert(certificate.decode())


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        ({"ssh_password": "x"}, "an SSH password is set"),
        ({"ssh_paramiko_connect_kwargs": {"password": "x"}}, "an SSH password is set"),
        ({"ssh_forward_agent": True}, "ssh_forward_agent lends out your keys"),
        ({"name": "@chroot/tmp"}, "only over SSH"),
    ],
)
def test_login_that_defeats_a_pin_is_refused_only_with_one(data, problem):
    assert prepare_pinned_hosts([make_host(**data)]) == []
    write_pin("kafka1.test", make_identity()[0])
    (found,) = prepare_pinned_hosts([make_host(**data)])
    assert problem in found


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        ({CONFIRM_SETTING: "kafka1"}, "is for one run"),
        ({"given": {CONFIRM_SETTING: "kafka1,all"}}, "there is no host 'all'"),
        ({"given": {CONFIRM_SETTING: True}}, "there is no host 'True'"),
        ({"given": {CONFIRM_SETTING: "kafka1:12ab-34cd"}}, "'12ab-34cd' is no fingerprint"),
    ],
)
def test_stored_unknown_or_incomplete_confirmation_is_refused(data, problem):
    (found,) = prepare_pinned_hosts([make_host(**data)])
    assert problem in found


@pytest.mark.parametrize("problem", ["the login used a password", "the SSH agent is forwarded"])
def test_unsafe_login_that_has_happened_gets_no_command(tmp_path, problem):
    write_pin("kafka1.test", make_identity()[0])
    server = SshHost(tmp_path / "kafka1", **DATA)
    try:
        if "password" in problem:
            server.client.auth_handler.auth_method = "password"
        else:
            server.client.open_session().request_forward_agent(print)
        with pytest.raises(SessionError, match=problem):
            server.host.run_shell_command("true", _sudo=True)
        assert not server.read("commands")
    finally:
        server.close()


def test_pinned_host_that_presents_no_certificate_is_refused():
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    host = client.wrap_bio(down, up)
    operator = ssh_channel._get_tls_context(make_identity()[0].decode()).wrap_bio(up, down, True)
    for end in (host, operator):
        with pytest.raises(ssl.SSLWantReadError):
            end.do_handshake()
    host.do_handshake()
    with pytest.raises(ssl.SSLError, match="PEER_DID_NOT_RETURN_A_CERTIFICATE"):
        operator.do_handshake()
