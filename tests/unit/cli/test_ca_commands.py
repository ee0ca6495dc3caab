"""Commands use nothing from the CA directory that its trust anchor does not list."""

import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pyrage
import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.engine.settings import SettingsError
from strongbox.migrations.ca_directory import prove_unconverted_directory, remove_manifests
from strongbox.operator_io import atomic_write
from strongbox.pki import (
    anchor_conversions,
    ca_lifecycle,
    ca_passphrase,
    keystores,
    revoked_clients,
)
from strongbox.pki.certificate_profiles import CaName
from strongbox.pki.cluster_cas import CaKeyring, RotationStage
from strongbox.pki.settings import TlsSettings
from strongbox.roles.messages import signing_keys
from tests.support.cli.site import create_site
from tests.support.pki import signing_ca
from tests.support.pki.ca_directory import (
    NOW,
    anchor_of,
    as_format,
    as_format_5,
    as_released,
    directory_of,
    plant,
    remove_anchor,
    rotate,
    snapshot,
)
from tests.support.pki.tls import CLUSTER
from tests.support.roles.messages.bundles import INVENTORY, ORDERS

CA = Path("ca", CLUSTER)
BILLING = ("clients", "issue", "billing")
SETTINGS = ("messages", "settings", "billing")
PARTNER = ("clients", "issue", "partner", "--listener", "PARTNERS")
SIGN = ("ca", "sign", "--yes")
REPLACE = ("ca", "init", "--replace-lost")


def renewal(words):
    """Return the command that renews what *words* issue."""
    return ("clients", "renew", *words[2:]) if words[0] == "clients" else (*words, "--renew")


CHECK = ("ca", "show", "--check")
UNCONVERTED = "or convert it with `strongbox ca sign"
ANCHOR = anchor_of(CA)
REAL_AGE = pyrage.passphrase
READER = str(pyrage.x25519.Identity.generate().to_public())


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    (tmp_path / "password").touch(0o600)
    (tmp_path / "password").write_text("a password that is long enough")
    settings = {
        "messages_age_recipients": {"orders": [READER]},
        "messages_age_identity_file": "/etc/orders.age",
        "messages_topics": {"orders": ORDERS},
        "metrics_port": 9100,
        "kafka_listeners": {"PARTNERS": {"port": 9095, "auth": "scram"}},
        "kafka_users": {"partner": {"sha512_file": "password"}},
    }
    return create_site(tmp_path, monkeypatch, settings)


def works(cluster, *words):
    result = cluster.run(*words, *INVENTORY)
    assert result.exit_code == 0, result.output
    return result


def refused(cluster, reason, *words):
    before = snapshot(cluster.folder)
    result = cluster.run(*words, *INVENTORY)
    assert result.exit_code == 1 and reason in result.output, result.output
    assert snapshot(cluster.folder) == before


def plant_writer_key():
    signing_keys.add_accepted_public_key(
        CA / "issued", "payments", signing_keys.generate_signing_key()
    )


def add_root():
    root = signing_ca.root("Bank root", NOW - signing_ca.DAY).root
    (CA / "external").mkdir()
    (CA / "external/trusted.pem").write_bytes(signing_ca.pem(root))
    return root


def edit_record(name, line):
    path = CA / "issued" / name
    path.write_text(f"{line}\n" + re.sub(rf"(?m)^{line.split()[0]}.*\n", "", path.read_text()))


@pytest.mark.parametrize("data_format", [4, 5, 6])
@pytest.mark.parametrize(
    ("name", "words"),
    [
        (CaName.CLIENTS, BILLING),
        (CaName.CLIENTS, ("clients", "issue", "partner", "--listener", "PARTNERS")),
        (CaName.CLUSTER, ("clients", "issue", "ann", "--operator")),
        (CaName.CLUSTER, ("metrics",)),
        (CaName.CLUSTER, ("ca", "sign", "--yes")),
    ],
)
def test_planted_ca_is_refused_before_it_reaches_a_truststore(cluster, name, words, data_format):
    as_format(data_format, CA)
    plant(CA, name, 2, RotationStage.ANNOUNCED)
    is_stopped_earlier = data_format < 6 and words != SIGN
    refused(cluster, UNCONVERTED if is_stopped_earlier else f"{name}-g2.announced.crt", *words)


def without_passphrase(monkeypatch, *words):
    monkeypatch.setattr(ca_passphrase, "_taken", {})
    return CliRunner().invoke(main, [*words, *INVENTORY])


def test_replaced_ca_directory_is_refused_even_for_a_bundle_without_a_certificate(cluster):
    shutil.rmtree(CA)
    other = ca_passphrase.Passphrase("somebody else's words")
    ca_lifecycle.create_initial_cas("other", CLUSTER, other, NOW).folder.rename(CA)
    refused(cluster, "does not list clients-g1.crt", *PARTNER)


def test_external_root_ca_is_trusted_only_after_ca_sign_confirms_it(cluster):
    root = add_root()
    refused(cluster, "does not list the root 'CN=Bank root", *BILLING)
    refused(cluster, "+ the root 'CN=Bank root", "ca", "sign")
    works(cluster, "ca", "sign", "--yes")
    assert "nothing to do" in works(cluster, "ca", "sign").output
    works(cluster, *BILLING)
    assert root in keystores.parse_pem_certificates(
        cluster.bundle("billing", "truststore.pem").read_bytes()
    )


@pytest.mark.parametrize("words", [BILLING, SETTINGS, ("clients", "renew", "payments")])
def test_writer_public_key_planted_in_the_ca_directory_is_refused(cluster, words):
    works(cluster, "clients", "issue", "payments")
    genuine = (CA / "issued/writer-payments.pem").read_bytes()
    plant_writer_key()
    refused(cluster, "in issued/writer-payments.pem", *words)
    (CA / "issued/writer-payments.pem").write_bytes(genuine)
    works(cluster, *SIGN)
    works(cluster, "clients", "renew", "payments")


def test_conversion_takes_what_a_manifest_does_not_sign_only_with_anchor_lost(cluster):
    works(cluster, "clients", "issue", "payments")
    as_format_5(CA)
    plant_writer_key()
    refused(cluster, "has no signature for the key ending in", *SIGN)
    remove_manifests(directory_of(CA))
    refused(cluster, "is missing, though this CA directory was signed", *SIGN)
    works(cluster, *SIGN, "--anchor-lost")


def test_public_key_of_one_writer_copied_to_another_writers_file_is_refused(cluster):
    cluster.declare(orders=ORDERS, tills=ORDERS | {"writers": ["till"]})
    works(cluster, "clients", "issue", "till")
    shutil.copy(CA / "issued/writer-till.pem", CA / "issued/writer-payments.pem")
    refused(cluster, "in issued/writer-payments.pem", *SETTINGS)


def test_removed_writer_key_cannot_be_restored_after_the_removal_is_signed(cluster):
    works(cluster, "clients", "issue", "payments")
    record = CA / "issued/writer-payments.pem"
    before = record.read_bytes()
    record.unlink()
    works(cluster, *SETTINGS)
    assert "- writer payments" in works(cluster, "ca", "sign", "--yes").output
    record.write_bytes(before)
    refused(cluster, "does not list the key", *SETTINGS)


def test_trust_anchor_authenticates_the_ca_directory_without_the_passphrase(cluster, monkeypatch):
    works(cluster, "clients", "issue", "payments")
    proven = works(cluster, *SETTINGS)
    result = without_passphrase(monkeypatch, *SETTINGS)
    assert (result.exit_code, result.stdout, result.stderr) == (0, proven.stdout, "")
    for words in ((*PARTNER, "--out", "elsewhere"), renewal(PARTNER)):
        result = without_passphrase(monkeypatch, *words)
        assert (result.exit_code, result.stderr) == (0, "")


@pytest.mark.parametrize("data_format", [4, 5])
def test_commands_name_the_conversion_of_an_older_directory_and_work_after_it(
    cluster, monkeypatch, data_format
):
    add_root()
    works(cluster, *SIGN)
    works(cluster, "clients", "issue", "payments")
    as_format(data_format, CA)
    commands = (BILLING, PARTNER, SETTINGS, CHECK, ("metrics",), ("clients", "renew", "payments"))
    for words in commands:
        refused(cluster, UNCONVERTED, *words)
    with monkeypatch.context() as patch:
        assert "STRONGBOX_CA_PASSPHRASE" in without_passphrase(patch, *SIGN).output
    for shown in ("+ the root 'CN=Bank root", "writer-payments.pem", "+ the record of payments"):
        refused(cluster, shown, "ca", "sign")  # unconfirmed
    works(cluster, *SIGN)
    for words in commands:
        works(cluster, *words)
    assert "nothing to do" in works(cluster, "ca", "sign").output
    plant_writer_key()
    refused(cluster, "does not list the key", *SETTINGS)


def test_ca_sign_moves_the_revocations_of_an_earlier_release_to_the_anchor(cluster):
    entry = "serial a1 CN=shop,OU=clients,O=payments"
    (CA / "revoked.txt").write_text("# Revoked principals.\nbilling\n")
    (CA / "revoked-certificates.txt").write_text(f"# Revoked.\n{entry}\ninvalid\n")
    refused(cluster, "+ the revocation billing", "ca", "sign")  # unconfirmed
    assert f"+ the revocation {entry}" in works(cluster, *SIGN).output
    for name, line in {"principals": "billing", "certificates": entry}.items():
        assert revoked_clients.read_anchored_revocations(ANCHOR, name) == {line}
    assert [path.name for path in CA.glob("revoked*")] == ["revoked-certificates.txt"]
    (CA / "revoked-certificates.txt").write_text(f"{entry}\n")  # without the invalid line
    assert works(cluster, "ca", "sign").output.startswith("signed: commit")
    assert not [*CA.glob("revoked*")]


@pytest.mark.parametrize("data_format", [4, 5, 6])
@pytest.mark.parametrize(
    ("words", "record"),
    [(BILLING, "client-billing.pem"), (("metrics",), "operator-prometheus@METRICS.pem")],
)
def test_renewal_refuses_an_output_folder_that_was_edited_into_the_certificate_entry(
    cluster, words, record, data_format
):
    works(cluster, *words, "--out", "safe")
    works(cluster, *renewal(words))
    as_format(data_format, CA)
    works(cluster, *SIGN)
    edit_record(record, "out: ca/shared")
    refused(cluster, "names 'ca/shared' as the folder for its private key", *renewal(words))
    works(cluster, *renewal(words), "--out", "safe")


def test_renewal_refuses_a_recorded_lifetime_above_825_days(cluster):
    works(cluster, *BILLING, "--days", "825")
    works(cluster, *renewal(BILLING))
    edit_record("client-billing.pem", "days: 826")
    refused(cluster, "826 days exceeds the maximum of 825", *renewal(BILLING))
    works(cluster, *renewal(BILLING), "--days", "30")


def git(*words):
    identity = ("-c", "user.name=Operator", "-c", "user.email=operator@example.com")
    return subprocess.run(["git", *identity, *words], check=True, capture_output=True).stdout


def restore_ca(files):
    shutil.rmtree(CA)
    for path, data in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)


@pytest.mark.parametrize("data_format", [5, 6])
@pytest.mark.parametrize("removed", ["the root", "the key ending", "clients-g1.crt"])
def test_restoring_an_older_ca_directory_does_not_restore_trust_in_removed_cas_or_keys(
    cluster, removed, data_format
):
    """In data format 5 the older copy has validly signed manifests, and must still be refused."""
    add_root()
    works(cluster, *SIGN)
    works(cluster, "clients", "issue", "payments")
    as_format(data_format, CA)
    earlier = snapshot(CA)
    works(cluster, *SIGN)
    if removed == "clients-g1.crt":
        rotate(CA, CaName.CLIENTS, RotationStage.ISSUING)
        (CA / removed).rename(CA / "clients-g1.retired.crt")
    else:
        (
            CA / ("external/trusted.pem" if "root" in removed else "issued/writer-payments.pem")
        ).unlink()
    works(cluster, *SIGN)
    restore_ca(earlier)
    for words in (BILLING, PARTNER, SETTINGS):
        refused(cluster, f"does not list {removed}", *words)


def test_unlisted_ca_is_fixed_by_restoring_both_folders_not_by_ca_sign(cluster):
    earlier = snapshot(CA)
    shutil.rmtree(CA)
    works(cluster, *REPLACE)
    restore_ca(earlier)
    for words in (BILLING, SIGN, CHECK):
        refused(cluster, "restore both from the same commit, normally the newest", *words)
        assert "ca sign" not in cluster.run(*words, *INVENTORY).output


@pytest.mark.parametrize("data_format", [4, 5, 6])
@pytest.mark.parametrize("deleted", ["clients-g1.crt", "clients-*", "cluster-g1.crt"])
def test_ca_init_does_not_replace_a_ca_unasked(cluster, deleted, data_format):
    as_format(data_format, CA)
    for path in CA.glob(deleted):
        path.unlink()
    refused(cluster, f"has had ({deleted.partition('-')[0]})", "ca", "init")


def test_ca_init_does_not_replace_a_deleted_ca_directory_unasked(cluster):
    shutil.rmtree(CA)
    refused(cluster, "--replace-lost", "ca", "init")


@pytest.mark.parametrize("has_git", [False, True])
def test_ca_sign_does_not_recreate_a_deleted_anchor_unasked(cluster, has_git):
    if has_git:
        git("init", "-q")
    shutil.rmtree(ANCHOR)
    refused(cluster, "--anchor-lost", *BILLING)
    refused(cluster, "could trust a retired CA again", *SIGN)
    works(cluster, *SIGN, "--anchor-lost")
    works(cluster, *BILLING)


def test_ca_init_says_when_it_replaces_the_cas_of_a_trust_anchor(cluster):
    shutil.rmtree(CA)
    assert "listed other CAs (clients-g1, cluster-g1" in works(cluster, *REPLACE).stderr
    assert works(cluster, "ca", "init").stderr == ""
    shutil.rmtree(CA)
    shutil.rmtree(ANCHOR)
    assert works(cluster, "ca", "init").stderr == ""


def test_ca_check_needs_no_passphrase_and_changes_nothing(cluster, monkeypatch):
    before = snapshot(cluster.folder)
    result = without_passphrase(monkeypatch, *CHECK)
    assert result.exit_code == 0, result.output
    assert snapshot(cluster.folder) == before


def test_ca_check_refuses_one_missing_folder_but_accepts_a_cluster_without_cas(cluster):
    shutil.move(ANCHOR, "kept")
    refused(cluster, "is missing, though this cluster has one", *CHECK)
    works(cluster, "ca", "show")
    shutil.rmtree(CA)
    assert works(cluster, *CHECK, "--json").stdout.strip() == "[]"
    shutil.move("kept", ANCHOR)
    refused(cluster, "no CAs in ca/payments", *CHECK)


def test_ca_check_accepts_a_checkout_whose_ca_directory_is_kept_elsewhere(cluster):
    cluster.settings |= {"tls_ca_dir": "../not-in-git", "tls_trust_dir": "ca-trust"}
    cluster.declare(orders=ORDERS)
    assert "nothing to compare" in works(cluster, *CHECK).stderr


def test_clients_commands_say_that_a_bundle_is_not_recorded(cluster):
    assert "no bundle is recorded in ca/payments" in works(cluster, "clients", "list").output
    output = cluster.run("clients", "renew", "orders", *INVENTORY).output
    assert "`strongbox clients list" in output and "renew" not in output


@pytest.mark.parametrize("deleted", ["", "clients-"], ids=["all CAs", "one CA"])
def test_ca_init_refuses_the_leftover_key_of_a_replaced_ca(cluster, deleted):
    rotate(CA, CaName.CLIENTS, RotationStage.ISSUING)
    restore_ca(
        {
            path: data
            for path, data in snapshot(CA).items()
            if "-g1.key" in path.name or not path.name.startswith(deleted)
        }
    )
    for _ in ("first run", "rerun"):
        refused(cluster, "clients-g1.key.age is the key of a replaced CA", "ca", "init")
    shutil.rmtree(CA)
    works(cluster, *REPLACE)
    works(cluster, *BILLING)


def test_ca_init_refuses_the_first_key_also_if_the_anchor_lists_only_the_third_ca(cluster):
    key = CA / "clients-g1.key.age"
    leaked = key.read_bytes()
    for _ in range(2):
        rotate(CA, CaName.CLIENTS, RotationStage.ISSUING)
    for path in CA.glob("clients-g[12]*"):
        path.unlink()
    works(cluster, *BILLING, "--out", "elsewhere")  # updates the anchor
    assert "clients-g2" not in (ANCHOR / "cas.txt").read_text()
    for path in CA.glob("clients-*"):
        path.unlink()
    key.write_bytes(leaked)
    refused(cluster, "clients-g1.key.age is the key of a replaced CA", "ca", "init")


def test_dangling_link_as_ca_key_does_not_make_the_anchor_forget_a_rotation(cluster):
    rotate(CA, CaName.CLIENTS, RotationStage.ISSUING)
    for path in CA.glob("clients-*"):
        path.unlink()
    (CA / "clients-g1.key.age").symlink_to("nowhere")
    refused(cluster, "clients-g1.key.age is the key of a replaced CA", "ca", "init")
    assert "ca clients-g2 " in (ANCHOR / "cas.txt").read_text()


@pytest.mark.parametrize("has_anchor", [True, False])
def test_ca_init_never_certifies_an_existing_key_file(cluster, caplog, has_anchor):
    def public_key():
        return directory_of(CA).cas.get_generation(CaName.CLIENTS, 1).certificate.public_key()

    key, known = CA / "clients-g1.key.age", public_key()
    planted = key.read_bytes()
    (CA / "clients-g1.crt").unlink()
    if not has_anchor:
        restore_ca({key: planted})
        shutil.rmtree(ANCHOR)
    output = works(cluster, *REPLACE).stderr + caplog.text
    assert public_key() != known
    assert "clients-g1.key.age had no certificate, so it is set aside" in output
    assert [path.read_bytes() for path in CA.glob("*.unused-*")] == [planted]
    works(cluster, *BILLING)


def test_ca_init_leaves_the_new_key_of_a_running_one_alone(cluster):
    (CA / "clients-g1.crt").unlink()
    with atomic_write.lock_folder(CA.parent):
        refused(cluster, "another command is creating CAs", "ca", "init")


@pytest.mark.parametrize("data_format", [4, 5])
def test_deleted_trust_anchor_is_refused_even_if_the_ca_directory_is_reverted_to_an_old_format(
    cluster, data_format
):
    as_format(data_format, CA)
    earlier = snapshot(CA)
    works(cluster, *SIGN)
    git("init", "-q")
    shutil.move(ANCHOR, "kept")
    refused(cluster, "is missing, though this cluster has one", *BILLING)
    shutil.move("kept", ANCHOR)
    git("add", "-A")
    git("commit", "-qm", "Convert")
    remove_anchor(CA)
    restore_ca(earlier)
    git("commit", "-qam", "Go back")
    refused(cluster, "is missing, though this cluster has one", *BILLING)
    refused(cluster, "but Git has it", *SIGN)


@pytest.mark.parametrize("is_committed", [False, True])
@pytest.mark.parametrize("deleted", ["ca-trust", ANCHOR / "cas.txt"], ids=str)
def test_ca_sign_does_not_revive_a_retired_ca_while_git_has_the_anchor(
    cluster, deleted, is_committed
):
    earlier = snapshot(CA)
    rotate(CA, CaName.CLIENTS, RotationStage.ISSUING)
    (CA / "clients-g1.crt").rename(CA / "clients-g1.retired.crt")
    works(cluster, *SIGN)
    git("init", "-q")
    git("add", "ca", "ca-trust")
    git("commit", "-qm", "Rotate")
    restore_ca(earlier)
    git("rm", "-qr", deleted)
    if is_committed:
        git("commit", "-qam", "Go back")
    output = cluster.run(*SIGN, *INVENTORY).output
    git(*re.search("but Git has it.*`git (.*)`", output)[1].split())
    refused(cluster, "does not list clients-g1.crt", *SIGN)


def test_ca_sign_creates_an_anchor_only_if_git_can_tell_that_it_has_none(cluster, monkeypatch):
    git("init", "-q")
    shutil.rmtree(ANCHOR)
    works(cluster, *SIGN, "--anchor-lost")
    shutil.rmtree(ANCHOR)
    git("commit", "-qm", "First", "--allow-empty")
    Path(".git/shallow").write_bytes(git("rev-parse", "HEAD"))
    refused(cluster, "git fetch --unshallow", *SIGN, "--anchor-lost")
    monkeypatch.setenv("PATH", "")
    refused(cluster, "Git may have it", *SIGN)


def test_ca_directory_reverted_to_an_old_format_is_still_checked_against_its_trust_anchor(cluster):
    shutil.copytree(ANCHOR, "kept")
    add_root()
    as_released(CA)
    shutil.move("kept", ANCHOR)
    refused(cluster, "does not list the root", *BILLING)


def test_trust_anchor_with_a_merge_conflict_is_refused_until_ca_sign_rewrites_it(cluster):
    path = ANCHOR / "cas.txt"
    text = path.read_text()
    path.write_text(f"<<<<<<< HEAD\n{text}=======\n>>>>>>> other\n")
    refused(cluster, "cas.txt is damaged", *BILLING)
    works(cluster, *SIGN)
    assert path.read_text() == text
    path.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    works(cluster, *BILLING)


def test_ca_sign_lists_a_root_that_only_one_side_of_a_merge_conflict_trusts(cluster):
    add_root()
    works(cluster, *SIGN)
    (path,) = (it for it in ANCHOR.glob("*.txt") if "\nroot " in it.read_text())
    conflict = r"<<<<<<< HEAD\n=======\n\g<0>>>>>>>> other\n"
    path.write_text(re.sub(r"(?m)^root .*\n", conflict, path.read_text()))
    refused(cluster, "(kept from a merge conflict)", "ca", "sign")  # unconfirmed
    _, kept, _ = works(cluster, *SIGN).output.splitlines()
    assert "Bank root" in kept
    works(cluster, *BILLING)


def test_edited_creation_date_of_a_signing_key_is_refused(cluster):
    works(cluster, "clients", "issue", "payments")
    path = CA / "issued/dates-payments.json"
    path.write_text(re.sub(r"\d{4}-\d\d-\d\d", "2020-02-02", path.read_text()))
    refused(cluster, "does not list the date 2020-02-02 in issued/dates-payments.json", *SETTINGS)


def test_ca_sign_refuses_a_writer_key_file_name_with_a_newline(cluster):
    signing_keys.add_accepted_public_key(
        CA / "issued", "a\nroot", signing_keys.generate_signing_key()
    )
    refused(cluster, "has control characters", *SIGN)


def test_tls_trust_dir_sets_the_location_of_the_trust_anchor(cluster):
    cluster.settings["tls_trust_dir"] = "reviewed"
    cluster.declare(orders=ORDERS)
    refused(cluster, "reviewed/payments is missing", *BILLING)
    ANCHOR.parent.rename("reviewed")
    works(cluster, "clients", "issue", "payments")
    assert Path("reviewed/payments/client-payments.txt").exists() and not ANCHOR.exists()


@pytest.mark.parametrize("folder", ["ca", "./ca/", "ca/trust", "other/../ca"])
def test_trust_anchor_folder_inside_the_ca_directory_is_refused(folder):
    with pytest.raises(SettingsError, match="tls_trust_dir is in tls_ca_dir"):
        TlsSettings.load({"tls_trust_dir": folder})
    assert TlsSettings.load({"tls_ca_dir": ".", "tls_trust_dir": "reviewed"}).trust_dir


@pytest.mark.parametrize("killed_at", range(1, 8))
def test_interrupted_conversion_is_finished_with_the_same_result(cluster, monkeypatch, killed_at):
    add_root()
    works(cluster, *SIGN)
    works(cluster, "clients", "issue", "payments", "--out", "safe")
    for name in ("salts", "origin", "recipients"):  # no conversion writes these
        shutil.rmtree(ANCHOR / name)
    converted = snapshot(CA) | snapshot(ANCHOR)
    as_format_5(CA)
    left = [None] * killed_at

    def sync_folder(_):
        left.pop()
        if not left:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(atomic_write, "sync_folder", sync_folder)
        assert cluster.run(*SIGN, *INVENTORY).exit_code
    works(cluster, *SIGN)
    (line,) = anchor_conversions.read_conversions(ANCHOR).lines
    assert line.startswith("signed ")
    works(cluster, *SIGN, "--anchor-lost")  # which only removes that line
    assert snapshot(CA) | snapshot(ANCHOR) == converted


@pytest.mark.parametrize("words", [BILLING, ("metrics",)])
def test_absolute_bundle_output_folder_is_remembered_for_renewal_but_kept_out_of_git(
    cluster, tmp_path_factory, words
):
    out = tmp_path_factory.mktemp("bundles")
    works(cluster, *words, "--out", str(out))
    assert str(out) in works(cluster, *renewal(words)).output
    (local,) = CA.glob("issued/.local/[!.]*")
    # Earlier releases stored the output folder in the issued certificate's file.
    edit_record(f"{local.name}.pem", local.read_text().strip())
    shutil.rmtree(local.parent)
    as_format_5(CA)
    works(cluster, *SIGN)
    assert str(out) in works(cluster, *renewal(words)).output
    git("init", "-q")
    git("add", "ca", "ca-trust")
    assert str(out).encode() not in git("diff", "--cached")
    local.write_text("out: /mnt/shared\n")
    refused(cluster, "names '/mnt/shared' as the folder", *renewal(words))
    git("clean", "-qfdx", "ca", "ca-trust")  # leaves only what another clone would have
    assert str(out) not in works(cluster, *renewal(words)).output


@pytest.mark.parametrize("fixture", ["format-5", "format-6"])
def test_format_5_and_format_6_fixtures_produce_the_same_trust_anchor(
    cluster, monkeypatch, fixture
):
    """Both fixtures are in the middle of a CA rotation, with an external root and a signing key."""
    data = Path(__file__).parents[2] / "data"
    shutil.rmtree("ca")
    shutil.rmtree("ca-trust")
    shutil.copytree(data / fixture, ".", dirs_exist_ok=True)
    words = ca_passphrase.Passphrase(Path("ca-passphrase").read_text().strip())
    directory = directory_of(CA, CaKeyring(lambda: words))
    then = directory.cas.get_generation(CaName.CLIENTS, 2).certificate.not_valid_before_utc
    directory = replace(directory, now=then)
    if fixture == "format-5":
        monkeypatch.setattr(pyrage, "passphrase", REAL_AGE)
        directory.write_anchor(
            directory.list_entries(prove_unconverted_directory(directory).anchor)
        )
        remove_manifests(directory)
    entries = directory.update_anchor().entries
    assert {entry.split()[0] for entry in entries} >= {"ca", "trusted", "root", "writer", "output"}
    for folder in (CA, ANCHOR):
        stored = data / "format-6" / folder
        assert snapshot(folder) == {
            folder / path.relative_to(stored): content for path, content in snapshot(stored).items()
        }


@pytest.mark.parametrize("words", [BILLING, ("metrics",)])
def test_new_private_key_is_not_written_to_a_file_that_git_tracks(cluster, words):
    git("init", "-q")
    works(cluster, *words, "--out", "safe")
    git("add", "--force", "safe")
    refused(cluster, "Git tracks safe/", *renewal(words))
