"""Delivery of client bundles by a declared command, and `clients renew --due`."""

import datetime
import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from cryptography import x509

from strongbox.operator_io.atomic_write import lock_folder
from strongbox.pki import revoked_certificates
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import RotationStage
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.roles.clients.client_bundle import ClientCertIssuer
from tests.support.cli.client import site as site
from tests.support.pki import ca_directory
from tests.support.pki.ca_directory import anchor_of
from tests.support.roles.messages import bundles
from tests.support.roles.messages.bundles import INVENTORY, ORDERS

encrypting = bundles.site
CA = Path("ca/payments")
COPY = """env >variables; to=store/$STRONGBOX_CLIENT
test ! -e down && mkdir -p $to && cp "$STRONGBOX_BUNDLE"/* $to"""


def entry(script=COPY, **more):
    return {"command": ["sh", "-c", script], "location": "/etc/app"} | more


def run(site, *words, code=0):
    result = site.run("clients", *words, *INVENTORY)
    assert result.exit_code == code, result.output
    return result.output


def renew_due(site, code=0):
    return run(site, "renew", "--due", code=code)


def serials(site, *words):
    return [int(it["serial"], 16) for it in json.loads(run(site, "list", "--json", *words))]


def delivered_serial(name):
    pem = Path("store", name, "keystore.pem").read_bytes()
    return x509.load_pem_x509_certificate(pem).serial_number


def read_ca_directory():
    return {path: path.read_bytes() for path in CA.rglob("*") if path.is_file()}


def test_only_due_bundles_with_a_delivery_are_renewed(site, monkeypatch):
    site.write(tls_client_delivery={"a": entry(), "b": entry()})
    for name, days in (("a", "30"), ("b", "300"), ("manual", "30")):
        run(site, "issue", name, "--days", days)
    before, real = serials(site), ClientCertIssuer.from_settings
    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=25)
    monkeypatch.setattr(
        ClientCertIssuer, "from_settings", lambda *it: replace(real(*it), now=later)
    )
    assert "manual: renewal is due, but it is not in tls_client_delivery" in renew_due(site)
    assert serials(site) == [delivered_serial("a"), *before[1:]] != before
    files = read_ca_directory()
    assert "0 bundles renewed" in renew_due(site)
    assert read_ca_directory() == files


def test_damaged_record_stops_no_other_renewal(site):
    run(site, "issue", "a")
    (CA / "issued/client-b.pem").write_text("damaged")
    site.write(tls_client_delivery={"a": entry()})
    output = renew_due(site, code=1)
    assert "client-b.pem" in output and "1 bundle renewed" in output and delivered_serial("a")


def test_command_gets_no_passphrase_and_no_bundle_is_left(site):
    site.write(tls_client_delivery={"billing/PARTNERS": entry()})
    run(site, "issue", "billing", "--listener", "PARTNERS")
    variables = dict(it.partition("=")[::2] for it in Path("variables").read_text().splitlines())
    assert "STRONGBOX_CA_PASSPHRASE" not in variables
    assert not Path(variables["STRONGBOX_BUNDLE"]).exists() and not Path("clients").exists()
    assert "=/etc/app/" in Path("store/billing/PARTNERS/client.properties").read_text()
    assert "0 bundles renewed" in renew_due(site)


def test_failed_delivery_is_repeated_from_another_clone(site, monkeypatch, tmp_path_factory):
    site.write(tls_client_delivery={"a": entry()})
    run(site, "issue", "a")
    Path("down").touch()
    assert "failed with exit code 1" in run(site, "renew", "a", "--days", "20", code=1)
    assert serials(site) == [delivered_serial("a")]
    assert "undelivered" in run(site, "list")
    clone = tmp_path_factory.mktemp("clone")
    for folder in ("ca", "ca-trust"):
        shutil.copytree(folder, clone / folder, ignore=shutil.ignore_patterns(".local"))
    monkeypatch.chdir(clone)
    assert "a: its last delivery did not succeed" in renew_due(site)
    assert serials(site) == [delivered_serial("a")]
    assert len({*serials(site, "--superseded")}) == 3
    assert json.loads(run(site, "list", "--json"))[0]["days_left"] == 19


def test_new_location_and_missing_ca_make_a_bundle_due(site):
    run(site, "issue", "a", "--operator")
    site.write(tls_client_delivery={"a@operators": entry()})
    assert "has not been delivered yet" in renew_due(site)
    site.write(tls_client_delivery={"a@operators": entry(location="C:\\app\\")})
    assert "location has changed" in renew_due(site)
    ca_directory.rotate(CA, CaName.CLUSTER, RotationStage.ANNOUNCED)
    assert "truststore lacks a CA" in renew_due(site)
    assert "0 bundles renewed" in renew_due(site)


def test_failures_stop_no_other_delivery_and_revoked_clients_get_none(site):
    declared = {
        "a": entry(command="./missing"),
        "b": entry("sleep 600", timeout_s=1),
        "c": entry(),
        "revoked": entry(),
    }
    for name in declared:
        run(site, "issue", name)
    (CA / "revoked.txt").write_text("revoked\n")
    site.write(tls_client_delivery=declared | {"typo": entry()})
    output = renew_due(site, code=1)
    for words in ("cannot be run", "took longer", "typo: is in tls_client_delivery, but not"):
        assert words in output
    assert [path.name for path in Path("store").iterdir()] == ["c"]


@pytest.mark.parametrize(
    "quote",
    [
        "sed -n 3p keystore.pem",
        "base64 -w0 keystore.p12",
        "cat password",
        "sed -n s/sasl.password=//p librdkafka.properties",
    ],
)
def test_secrets_in_the_commands_errors_are_masked(site, quote):
    script = f'(cd "$STRONGBOX_BUNDLE"; {quote}) >quoted; echo "bad $(cat quoted)" >&2; exit 3'
    site.write(tls_client_delivery={"billing/BOTH": entry(script)})
    output = run(site, "issue", "billing", "--listener", "BOTH", code=1)
    assert "exit code 3: 'bad " in output and Path("quoted").read_text()[:16] not in output


def test_other_folder_needless_signing_key_and_parallel_run_are_refused(site):
    site.write(tls_client_delivery={"a": entry()})
    run(site, "issue", "a")
    files = read_ca_directory()
    assert "leave out --out" in run(site, "renew", "a", "--out", "here", code=1)
    assert "is no writer" in run(site, "renew", "a", "--new-signing-key", code=1)
    for words in ("a", "--all", "--new-signing-key"):
        assert run(site, "renew", "--due", words, code=1).startswith("Usage:")
    with lock_folder(CA / "issued"):
        assert "is delivering a bundle" in run(site, "renew", "a", code=1)
    assert read_ca_directory() == files


def test_writer_keeps_its_signing_key_unless_a_new_one_is_requested(encrypting):
    site, key = encrypting, Path("store/payments/writer.pem")

    def declare(**more):
        delivery = {"payments": entry(**more)}
        site.write(messages_topics={"orders": ORDERS}, tls_client_delivery=delivery)

    run(site, "issue", "payments")
    first = site.bundle("payments", "writer.pem").read_bytes()
    declare()
    renew_due(site)
    assert "set its signing_key_command" in run(site, "renew", "payments", code=1)
    declare(signing_key_command="openssl genpkey -algorithm EC -pkeyopt group:P-256")
    assert "readers do not accept" in run(site, "renew", "payments", code=1)
    declare(signing_key_command=f"cat {key}")
    run(site, "renew", "payments")
    assert key.read_bytes() == first

    Path("down").touch()
    run(site, "renew", "payments", "--new-signing-key", code=1)
    Path("down").unlink()
    assert "still needs a new signing key" in renew_due(site, code=1)
    run(site, "renew", "payments", "--new-signing-key")
    second = key.read_bytes()
    run(site, "renew", "payments")
    assert key.read_bytes() == second != first


def test_local_bundle_gets_a_new_signing_key_on_request(encrypting):
    run(encrypting, "issue", "payments")
    key = encrypting.bundle("payments", "writer.pem")
    leaked = key.read_bytes()
    assert "until you remove it" in run(encrypting, "renew", "payments", "--new-signing-key")
    assert key.read_bytes() != leaked


def test_passphrase_file_replaces_the_declared_source(site):
    run(site, "issue", "a")
    site.write(tls_client_delivery={"a": entry()}, tls_passphrase_file="on-a-laptop")
    assert "on-a-laptop" in renew_due(site, code=1)
    Path("on-a-runner").touch(0o600)
    Path("on-a-runner").write_text("correct horse battery staple")
    assert "1 bundle renewed" in run(site, "renew", "--due", "--passphrase-file", "on-a-runner")


def test_revoked_certificate_is_replaced_only_by_name(site):
    """The place to which it is delivered may be how its key leaked."""
    run(site, "issue", "a")
    site.write(tls_client_delivery={"a": entry()})
    revoked = RevocationEntry("CN=a,OU=clients,O=payments", f"{serials(site)[0]:x}")
    revoked_certificates.add_revoked_certificates(anchor_of(CA), [revoked])
    for flag in ("--due", "--all"):
        assert "a: is revoked" in run(site, "renew", flag)
    assert not Path("store").exists()
    run(site, "renew", "a")
    listed = json.loads(run(site, "list", "--superseded", "--json"))
    assert [it["revoked"] for it in listed] == [False, True]


@pytest.mark.parametrize(
    ("command", "warning"),
    [
        ("sh store.sh ~/app", "gets ~ unchanged"),
        ("sh store.sh --to=~billing/app", "gets ~ unchanged"),
        ("sh store.sh $HOME/app", "gets $HOME unchanged"),
        ("sh store.sh host:~/app", ""),
        (["sh", "-c", "~/missing || true"], ""),
    ],
)
def test_home_folder_that_no_shell_expands_gets_a_warning(site, command, warning):
    Path("store.sh").write_text(":")
    site.write(tls_client_delivery={"a": entry(command=command)})
    for output in (run(site, "issue", "a"), run(site, "renew", "a")):
        assert warning in output and ("unchanged" in output) == bool(warning)
        assert (f"delete that folder, '{Path.cwd()}/" in output) == bool(warning)
