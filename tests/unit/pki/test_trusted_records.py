"""Only what the trust anchor lists makes `clients renew --due` and `--all` sign."""

import datetime
import os
import shutil
import signal
import subprocess
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from strongbox.pki import issued_client_certs, revoked_certificates
from strongbox.pki.host.revocation_entry import RevocationEntry
from strongbox.pki.trusted_records import TrustedRecords
from strongbox.roles.clients import delivery
from strongbox.roles.clients.client_bundle import ClientCertIssuer
from strongbox.roles.tls import crypto_assets
from tests.support.cli.client import site as site
from tests.support.pki.ca_directory import load, snapshot
from tests.support.roles.messages.bundles import INVENTORY

CA, ANCHOR = Path("ca/payments"), Path("ca-trust/payments")
RECORD, RECORDS = CA / "issued/operator-admin.pem", TrustedRecords(CA, ANCHOR)
ADMIN = ("admin", "--operator")
DUE, SIGN = ("clients", "renew", "--due"), ("ca", "sign", "--yes")


def run(site, *words, code=0):
    result = site.run(*words, *INVENTORY)
    assert result.exit_code == code, result.output
    return result.output


def declare(site, script='test ! -e down && cp "$STRONGBOX_BUNDLE/keystore.pem" .', **more):
    entry = {"command": ["sh", "-c", script], "location": "/etc/app"}
    site.write(tls_client_delivery={"admin@operators": entry}, **more)


@pytest.fixture
def delivered(site):
    declare(site)
    run(site, "clients", "issue", *ADMIN, "--days", "30")
    return site


def edit(old, new):
    assert old in RECORD.read_text()
    RECORD.write_text(RECORD.read_text().replace(old, new))


def refuses(site, message, flags=("--due", "--all")):
    before = snapshot(site.folder)
    for flag in flags:
        assert message in run(site, "clients", "renew", flag, code=1)
    assert snapshot(site.folder) == before


def as_earlier_release():
    for name in ("records", "complete"):
        shutil.rmtree(ANCHOR / name)


def let_days_pass(monkeypatch, days):
    real = ClientCertIssuer.from_settings
    later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days)
    monkeypatch.setattr(
        ClientCertIssuer, "from_settings", lambda *it: replace(real(*it), now=later)
    )


@pytest.mark.parametrize(
    "change",
    [
        ("delivery: done", "delivery: pending"),
        ("delivery: done\n", ""),
        ("location: /etc/app", "location: /tmp"),
        ("days: 30", "days: 825"),
        ("days: 30\n", ""),
    ],
)
def test_edited_record_is_refused(delivered, change):
    edit(*change)
    refuses(delivered, "its record is not the one that ca-trust/payments lists")
    assert "the record of admin@operators" in run(delivered, "ca", "show", "--check", code=1)
    (asset,) = crypto_assets.list_client_cert_inventory_entries(load(CA), RECORDS)
    assert "is not the one" in asset.date_error


def test_renewal_by_name_takes_no_option_from_an_edited_record(delivered):
    edit("days: 30", "days: 825")
    assert "give --days" in run(delivered, "clients", "renew", *ADMIN, code=1)
    assert "previous record is not" in run(delivered, "clients", "renew", *ADMIN, "--days", "30")
    assert "0 bundles renewed" in run(delivered, *DUE)


def test_prometheus_record_is_not_listed_without_a_new_certificate(site):
    site.write(metrics_port=9100)
    run(site, "metrics", "--location", "/etc/prometheus")
    (record,) = CA.glob("issued/*METRICS.pem")
    record.write_text(record.read_text().replace("/etc/prometheus", "/tmp"))
    assert "give --location" in run(site, "metrics", code=1)
    record.write_text(record.read_text().rpartition("-----BEGIN")[0])
    run(site, "metrics", "--location", "/etc/prometheus")
    run(site, "ca", "show", "--check", code=1)
    run(site, "metrics", "--forget")
    run(site, "ca", "show", "--check")


@pytest.mark.parametrize("is_listed", [True, False])
def test_forged_record_is_refused_and_never_listed(delivered, is_listed):
    run(delivered, "clients", "issue", "other", "--operator")
    shutil.copy(CA / "issued/operator-other.pem", RECORD)
    run(delivered, "clients", "forget", "other", "--operator")
    if not is_listed:
        as_earlier_release()
    refuses(delivered, "holds the certificate of another client")
    assert "stays unlisted" in run(delivered, *SIGN)
    refuses(delivered, "holds the certificate of another client")


@pytest.mark.parametrize("is_listed", [True, False])
def test_forgotten_client_is_not_renewed_from_a_record_that_was_put_back(delivered, is_listed):
    former = RECORD.read_bytes()
    if not is_listed:
        as_earlier_release()
    run(delivered, "clients", "forget", *ADMIN)
    RECORD.write_bytes(former)
    refuses(delivered, "is not listed")


def test_revocation_outlasts_its_line_until_a_renewal_by_name_is_delivered(delivered, monkeypatch):
    as_earlier_release()
    (record,) = issued_client_certs.load_issued_cert_records(CA)
    entry = RevocationEntry(*revoked_certificates.identify_certificate(record.certificate)[:2])
    (CA / revoked_certificates.FILE).write_text(f"{entry}\n")
    run(delivered, *SIGN)
    revoked_certificates.locate_revoked_certificates(ANCHOR).unlink()
    let_days_pass(monkeypatch, 25)
    run(delivered, *SIGN)
    refuses(delivered, "suspends its renewal")
    Path("down").touch()
    assert "fixed, run `strongbox clients" in run(delivered, "clients", "renew", *ADMIN, code=1)
    Path("down").unlink()
    refuses(delivered, "suspends its renewal")
    run(delivered, "clients", "renew", *ADMIN)
    assert "0 bundles renewed" in run(delivered, *DUE)


def test_earlier_releases_record_is_renewed_only_after_its_conversion(delivered, monkeypatch):
    as_earlier_release()
    let_days_pass(monkeypatch, 25)
    refuses(delivered, "records of an earlier release with `strongbox ca sign -i cluster.py`")
    assert "run this again with -y" in run(delivered, "ca", "sign", code=1)  # there is no input
    assert "+ the record of admin@operators" in run(delivered, *SIGN)
    assert "1 bundle renewed" in run(delivered, *DUE)


@pytest.mark.parametrize("auth", ["scram", "certificate+scram"])
def test_all_renews_an_earlier_releases_bundle_with_a_password(site, auth):
    (password := Path("password")).touch(0o600)
    password.write_text("a long enough password for SCRAM")
    site.write(
        kafka_listeners={"PARTNERS": {"port": 9096, "auth": auth}},
        kafka_users={"shop": {"sha512_file": str(password)}},
    )
    run(site, "clients", "issue", "shop", "--listener", "PARTNERS")
    as_earlier_release()
    run(site, *SIGN)
    assert "1 bundle renewed" in run(site, "clients", "renew", "--all")


def test_record_is_listed_in_the_declared_trust_folder(site):
    Path("ca-trust").rename("reviewed")
    declare(site, tls_trust_dir="reviewed")
    run(site, "clients", "issue", *ADMIN)
    RECORD.write_bytes(RECORD.read_bytes().replace(b"\n", b"\r\n"))  # as Git may check it out
    assert "0 bundles renewed" in run(site, *DUE)
    run(site, "clients", "forget", *ADMIN)
    assert not Path("ca-trust").exists() and not [*Path("reviewed").rglob("admin*")]


@pytest.mark.parametrize("is_written", [False, True])
def test_record_stays_listed_if_its_renewal_is_killed(delivered, monkeypatch, is_written):
    save = issued_client_certs.save_issued_cert_record

    def killed(*arguments):
        if is_written:
            save(*arguments)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(issued_client_certs, "save_issued_cert_record", killed)
        assert delivered.run("clients", "renew", *ADMIN, *INVENTORY).exit_code
    assert f"{int(is_written)} bundle" in run(delivered, *DUE)


@pytest.fixture
def temporary(tmp_path_factory, monkeypatch):
    folder = tmp_path_factory.mktemp("temporary")
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    return folder


def test_hangup_during_a_delivery_leaves_no_key(site, temporary, monkeypatch):
    def hang_up(*_, **__):
        assert signal.getsignal(signal.SIGHUP) != signal.SIG_DFL
        assert [*temporary.rglob("keystore.pem")]
        os.kill(os.getpid(), signal.SIGHUP)

    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)  # the tests may run under nohup
    declare(site)
    monkeypatch.setattr(delivery.unattended_command, "run_unattended", hang_up)
    try:
        run(site, "clients", "issue", *ADMIN, code=129)
    finally:
        signal.signal(signal.SIGHUP, before)
    assert not [*temporary.iterdir()]


@pytest.mark.parametrize("words", [DUE, ("clients", "renew", *ADMIN)])
def test_bundle_of_a_killed_delivery_is_deleted_but_not_one_in_use(delivered, temporary, words):
    (other := Path("other-cluster")).mkdir()
    with delivery.open_staging_folder(other) as in_use:
        (in_use / "keystore.pem").touch()
        top = temporary / in_use.relative_to(temporary).parts[0]
        subprocess.run(["cp", "-a", top, f"{top}-killed"], check=True)
        Path(f"{top}-link").symlink_to(delivered.folder)
        run(delivered, *words)
        assert sorted(temporary.iterdir()) == [top, Path(f"{top}-link")]
        assert (in_use / "keystore.pem").exists() and RECORD.exists()


@pytest.mark.parametrize("out", ["clients", "elsewhere"])
def test_renewal_reads_no_other_clients_record(site, monkeypatch, out):
    for name in ("stock", "stock-2"):
        run(site, "clients", "issue", name, "--out", out)
    run(site, "clients", "renew", "--all")
    read, names = issued_client_certs._read_issued_cert_record, set()
    monkeypatch.setattr(
        issued_client_certs,
        "_read_issued_cert_record",
        lambda path, name: names.add(name[2]) or read(path, name),
    )
    run(site, "clients", "renew", "stock")
    assert names == {"stock"}


def test_renewal_of_many_bundles_prints_a_line_for_each(site):
    for number in range(11):
        run(site, "clients", "issue", f"app{number}")
    *lines, total = run(site, "clients", "renew", "--all").splitlines()
    assert (len(lines), total) == (11, "11 bundles renewed")
