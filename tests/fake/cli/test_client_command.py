"""`strongbox clients` for SCRAM users, for which it needs no CA key."""

import re
import shutil

import pytest

from strongbox.pki.trust_anchor import list_required_entries
from tests.fake.conftest import ended
from tests.support.pki.ca_directory import directory_of
from tests.support.pki.tls import canary
from tests.support.recorded import access
from tests.support.recorded.recorded_certificates import NOW, Recorded

CLIENTS = ("-m", "strongbox", "clients")


@pytest.fixture
def password(tmp_path):
    file = tmp_path / "secret"
    file.touch(0o600)
    file.write_text(canary())
    return file.read_text()


@pytest.fixture
def declared(inventory, tmp_path, password):
    source = str(tmp_path / "secret")
    for name in ("kafka1", "kafka2", "kafka3"):
        inventory.data(name).update(
            kafka_listeners={
                "EDGE": {"port": 9096},
                "PARTNERS": {"port": 9095, "auth": "scram", "advertised": "lb.example:1909{id}"},
            },
            kafka_users={
                "billing": {"sha512_file": source},
                "two": {"sha512_file": source, "sha256_file": source},
            },
        )
    made = Recorded(inventory, tmp_path / "ca")
    directory_of(made.authorities.folder).write_anchor(list_required_entries(made.authorities, NOW))
    return made


def test_scram_bundle_contains_the_password_and_is_recorded_as_issued(
    declared, pyinfra, tmp_path, password
):
    def client(*more, verb="issue"):
        out = ("--out", str(tmp_path / "out"), "--listener", "PARTNERS")
        return pyinfra(declared.inventory, "billing", *out, *more, before=(*CLIENTS, verb, "-i"))

    made = client()
    assert made.returncode == 0, made.stdout + made.stderr
    assert password not in made.stdout + made.stderr
    files = {path.name: path for path in (tmp_path / "out/billing").iterdir()}
    assert {path.stat().st_mode & 0o777 for path in files.values()} == {0o600}
    assert "keystore.pem" not in files
    settings = files["librdkafka.properties"].read_text().splitlines()
    assert f"sasl.password={password}" in settings
    assert "bootstrap.servers=lb.example:19091,lb.example:19092,lb.example:19093" in settings
    assert "already exists" in client().stderr
    assert client(verb="renew").returncode == 0
    # The bundle is listed like a client certificate, so a CA rotation waits for its renewal.
    declared.record()
    listed = pyinfra(declared.inventory, before=("-m", "strongbox", "certs"))
    assert listed.returncode == 0, listed.stdout + listed.stderr
    assert "- identity billing PARTNERS" in re.sub(" +", " ", listed.stdout)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (
            "billing --listener PARTNER",
            "PARTNER is not in kafka_listeners, which declares EDGE, PARTNERS",
        ),
        ("biling --listener PARTNERS", "biling is not in kafka_users"),
        ("two --listener PARTNERS", "--mechanism sha512 or --mechanism sha256"),
        ("billing --listener PARTNERS --mechanism sha256", "--mechanism sha512"),
        (
            "billing --listener EDGE",
            "billing would share its principal and ACLs with the application",
        ),
        ("billing", "billing would share its principal and ACLs with the application"),
        ("admin --operator --listener PARTNERS", "operators connect to INTERNAL"),
    ],
)
def test_invalid_client_request_is_refused_and_writes_no_bundle(
    declared, pyinfra, tmp_path, words, message
):
    out = tmp_path / "out"
    ended(
        pyinfra(
            declared.inventory, *words.split(), "--out", str(out), before=(*CLIENTS, "issue", "-i")
        ),
        1,
        message,
    )
    assert not out.exists()


@pytest.mark.parametrize("kept", ["record", "bundle"])
def test_bundle_renewal_keeps_the_scram_mechanism(declared, pyinfra, tmp_path, kept):
    """The bundle may have been deleted, and the record of an earlier release has no mechanism."""

    def client(*more, verb="issue"):
        out = ("--out", str(tmp_path / "out"), "--listener", "PARTNERS")
        ended(pyinfra(declared.inventory, "two", *out, *more, before=(*CLIENTS, verb, "-i")), 0)
        return (tmp_path / "out/two/librdkafka.properties").read_text()

    client("--mechanism", "sha256")
    if kept == "record":
        shutil.rmtree(tmp_path / "out")
    else:
        (record,) = (declared.authorities.folder / "issued").glob("*.pem")
        record.write_text(re.sub("mechanism: .*\n", "", record.read_text()))
    assert "=SCRAM-SHA-256\n" in client(verb="renew")
    assert "=SCRAM-SHA-512\n" in client("--mechanism", "sha512", verb="renew")


def test_access_names_the_bundle_of_a_reader_that_becomes_a_writer(declared, pyinfra, tmp_path):
    inventory, step = declared.inventory, "renew the bundle of billing/PARTNERS, as it may write"
    inventory.everywhere(access_acls={"billing": {"consumes": ["orders"]}})
    options = ("billing", "--out", str(tmp_path / "out"), "--listener", "PARTNERS")
    ended(pyinfra(inventory, *options, before=(*CLIENTS, "issue", "-i")), 0)
    access.answer(inventory, changes=["+ billing: Read topic orders"])
    assert "renew the bundle" not in ended(pyinfra(inventory, "deploys/access.py", "-y"), 0)
    inventory.everywhere(access_acls={"billing": {"produces": ["orders"]}})
    ended(pyinfra(inventory, "deploys/access.py", "-y"), 0, step, "--listener PARTNERS billing")
