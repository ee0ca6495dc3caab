import json
import os
import subprocess
import sys
from dataclasses import replace
from importlib import import_module
from pathlib import Path

import boto3
import pytest
from moto.server import ThreadedMotoServer

from strongbox.cli import common
from strongbox.compliance.cryptoperiods import today_utc
from strongbox.custody import age_identity, recovery_key_format
from strongbox.custody.aws_kms import AwsKmsCustody
from strongbox.custody.key_backups import KeyBackupStore
from strongbox.custody.protocol import KeyContext
from strongbox.operator_io.secret_source import SecretSource
from tests.support.execution.speed import HANGS_S
from tests.support.key_services.custody import UUID, bao, kmip_settings
from tests.support.key_services.custody_site import Site
from tests.support.key_services.kmip import Platform
from tests.support.key_services.vault import ROOT

__all__ = ["bao"]

PROJECT = Path(__file__).resolve().parents[3]
ARN = "arn:aws:kms:eu-central-1:123456789012:key/00000000-0000-0000-0000-000000000000"
CONTEXT = KeyContext("payments", "zk1.test", "main", "")


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    recipient = age_identity.create_age_identity(tmp_path / "anna.age")
    made = Site(tmp_path, {"custody_recipients": [recipient], "custody_identity_file": "anna.age"})
    made.write()
    # The package has the command of that name, not the module.
    for module in (common, import_module("strongbox.cli.custody")):
        monkeypatch.setattr(module, "read_cluster", made.cluster)
    return made


def test_init_needs_no_inventory(site):
    result = site.run("init", "--identity", "ben.age")
    assert result.exit_code == 0, result.output
    path = site.folder / "ben.age"
    assert path.stat().st_mode & 0o777 == 0o600
    (recipient,) = age_identity.load_age_identities(SecretSource(file=str(path))).recipients
    assert f'custody_recipients = ["{recipient}"]' in result.output
    assert 'custody_identity_file = "ben.age"' in result.output
    assert "AGE-SECRET-KEY" not in result.output


def test_init_expands_the_home_folder_and_prints_the_path_with_a_tilde(site, monkeypatch):
    monkeypatch.setenv("HOME", str(site.folder))
    result = site.run("init", "--identity=~/.config/ben.age")
    assert 'custody_identity_file = "~/.config/ben.age"' in result.output
    assert (site.folder / ".config" / "ben.age").is_file()


def test_init_appends_to_the_existing_recipients(site):
    result = site.run("init", "-i", "cluster.py", "--identity", "ben.age")
    anna = site.settings["custody_recipients"][0]
    assert f'custody_recipients = ["{anna}", "age1' in result.output
    assert "`strongbox custody rewrap -i cluster.py`" in result.output


def test_init_adds_todays_date_to_the_existing_ones(site):
    site.write(evidence_key_dates={"ca-passphrase": "2026-06-15"})
    output = site.run("init", "-i", "cluster.py", "--identity", "ben.age").output
    dates = {"ca-passphrase": "2026-06-15", output.split()[1]: str(today_utc())}
    assert f"evidence_key_dates = {json.dumps(dates)}" in output


def test_init_works_with_an_inventory_that_is_not_complete(site):
    site.write(custody_recipients=[])
    result = site.run("init", "-i", "cluster.py", "--identity", "ben.age")
    assert result.exit_code == 0
    assert "cluster.py has missing or invalid settings" in result.output
    assert 'custody_recipients = ["age1' in result.output


def test_init_never_overwrites_an_identity_file(site):
    before = (site.folder / "anna.age").read_bytes()
    site.refused("never overwritten", "init", "--identity", "anna.age")
    assert (site.folder / "anna.age").read_bytes() == before


def test_show_lists_backup_epochs_and_wrapping_state_per_volume(site):
    records = KeyBackupStore("custody", site.custody(*site.settings["custody_recipients"]))
    records.save_recovery_key(
        CONTEXT, UUID, 2, recovery_key_format.generate_recovery_key().passphrase
    )
    records.save_header_backup(CONTEXT, UUID, 3, b"LUKS")
    gone = replace(CONTEXT, host="gone.test")
    records.save_header_backup(gone, UUID, 1, b"LUKS")
    stranger = KeyBackupStore(
        "custody", site.custody(age_identity.create_age_identity(site.folder / "x"))
    )
    stranger.save_header_backup(gone, UUID, 2, b"LUKS")
    (site.folder / "anna.age").unlink()
    result = site.run("show", "-i", "cluster.py")
    assert result.exit_code == 0, result.output
    assert "any one of 1 age recipients" in result.output
    rows = {line.split()[0]: line.split() for line in result.output.splitlines()}
    assert rows["zk1.test"] == ["zk1.test", "main", "epoch", "2", "epoch", "3", "as", "declared"]
    assert rows["kafka1.test"] == ["kafka1.test", "main", "none", "none"]
    assert rows["gone.test"] == ["gone.test", "main", "none", "epoch", "2", "outdated:", "rewrap"]
    listed = json.loads(site.run("show", "-i", "cluster.py", "--json").stdout)["volumes"]
    assert listed[0] == {
        "host": "gone.test",
        "volume": "main",
        "recovery_key_epoch": None,
        "header_backup_epoch": 2,
        "wrapped_as_declared": False,
    }


def test_recover_prints_the_recovery_key_only_with_yes_print(site):
    keys = {epoch: recovery_key_format.generate_recovery_key() for epoch in (1, 2)}
    for epoch, key in keys.items():
        site.records.save_recovery_key(CONTEXT, UUID, epoch, key.passphrase)
    refused = site.refused("add --yes-print", "recover", "-i", "cluster.py", "zk1", "main")
    assert not any(key.reveal() in refused for key in keys.values())
    result = site.run("recover", "-i", "cluster.py", "zk1", "main", "--yes-print")
    assert result.exit_code == 0
    assert result.stdout == f"{keys[2].reveal()}\n"
    assert "it opens the volume" in result.stderr
    older = site.run("recover", "-i", "cluster.py", "zk1.test", "main", "--epoch=1", "--yes-print")
    assert older.stdout == f"{keys[1].reveal()}\n"


def on_a_terminal(site, environment, *commands):
    """Run the commands in a subprocess on a terminal, and return their output."""
    lines = [
        f"{group} = {[(name, it.data) for name, it in site.hosts.items() if group in it.groups]!r}"
        for group in ("zookeepers", "brokers")
    ]
    (site.folder / "cluster.py").write_text("\n".join(lines))
    ours, theirs = os.openpty()
    program = (
        "from strongbox.cli import main\n"
        f"for command in {commands!r}:\n"
        "    words = ['custody', *command.split(), '-i', 'cluster.py']\n"
        "    main(words, standalone_mode=False)\n"
    )
    result = subprocess.run(
        [sys.executable, "-c", program],
        stdout=theirs,
        stderr=subprocess.PIPE,
        env=os.environ | {"PYTHONPATH": str(PROJECT)} | environment,
        timeout=HANGS_S,
    )
    os.close(theirs)
    assert result.returncode == 0, result.stderr
    shown = os.read(ours, 4096).decode()
    os.close(ours)
    return shown.strip()


def test_rewrap_moves_key_backups_from_kms_to_vault(site, bao, monkeypatch):
    """Runs in a subprocess, since pyinfra patches ssl and boto3 must be imported after that."""
    environment = {
        "AWS_ACCESS_KEY_ID": "testing",
        "AWS_SECRET_ACCESS_KEY": "testing",
        "AWS_CONFIG_FILE": "/absent",
        "AWS_SHARED_CREDENTIALS_FILE": "/absent",
        "HTTPS_PROXY": "http://127.0.0.1:1",  # requests to the real AWS fail
        "https_proxy": "http://127.0.0.1:1",
    }
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    server = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
    server.start()
    try:
        endpoint = "http://{}:{}".format(*server.get_host_and_port())
        client = boto3.client("kms", region_name="eu-central-1", endpoint_url=endpoint)
        arn = client.create_key()["KeyMetadata"]["Arn"]
        key = recovery_key_format.generate_recovery_key()
        records = KeyBackupStore("custody", AwsKmsCustody(arn, endpoint))
        records.save_recovery_key(CONTEXT, UUID, 1, key.passphrase)
        on_vault(site, bao.address, bao.ca)
        site.write(custody_kms_old_keys=[arn], custody_kms_endpoint=endpoint)
        shown = on_a_terminal(site, environment, "rewrap", "recover zk1 main")
        assert shown.split("\r\n") == ["zk1.test main: 1 key backups rewrapped", key.reveal()]
    finally:
        server.stop()


def on_vault(site, address, ca):
    token = site.folder / "token"
    token.touch(0o600)
    token.write_text(ROOT)
    site.settings = {
        "custody_kind": "vault",
        "custody_vault_address": address,
        "custody_vault_key": "transit/kafka",
        "custody_vault_ca_file": str(ca),
        "custody_vault_token_file": str(token),
    }
    site.write()


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("zk1", "main"), "there is no recovery key of volume 'main' on zk1.test"),
        (("zk1", "main"), "`strongbox custody show -i cluster.py` lists"),
        (("kafka1", "main", "--epoch=3"), "on kafka1.test (payments) in custody with epoch 3"),
        (("zk1", "../main"), "not a valid name for a folder of key backups"),
    ],
)
def test_recover_without_a_matching_backup_is_refused(site, arguments, reason):
    key = recovery_key_format.generate_recovery_key().passphrase
    site.records.save_recovery_key(replace(CONTEXT, host="kafka1.test"), UUID, 1, key)
    site.refused(reason, "recover", "-i", "cluster.py", *arguments, "--yes-print")


def test_recover_does_not_print_an_invalid_recovery_key(site):
    site.records.save_recovery_key(CONTEXT, UUID, 1, b"\x1b[31m something else")
    words = ("recover", "-i", "cluster.py", "zk1", "main", "--yes-print")
    assert "\x1b" not in site.refused("does not contain a valid recovery key", *words)


def test_rewrap_updates_outdated_backups_and_is_idempotent(site):
    anna = site.settings["custody_recipients"][0]
    records = KeyBackupStore("custody", site.custody(anna))
    records.save_recovery_key(
        CONTEXT, UUID, 1, recovery_key_format.generate_recovery_key().passphrase
    )
    records.save_header_backup(CONTEXT, UUID, 1, b"LUKS")
    assert "nothing to do" in site.run("rewrap", "-i", "cluster.py").output
    ben = age_identity.create_age_identity(site.folder / "ben.age")
    site.write(custody_recipients=[anna, ben])
    result = site.run("rewrap", "-i", "cluster.py")
    assert result.exit_code == 0
    assert "zk1.test main: 2 key backups rewrapped" in result.output
    assert "nothing to do" in site.run("rewrap", "-i", "cluster.py").output
    site.write(custody_recipients=[anna, ben], custody_identity_file="ben.age")
    assert site.run("recover", "-i", "cluster.py", "zk1", "main", "--yes-print").exit_code == 0


def test_rewrap_with_an_identity_that_cannot_unwrap_is_refused(site):
    (anna,) = site.settings["custody_recipients"]
    site.records.save_header_backup(CONTEXT, UUID, 1, b"LUKS")
    ben = age_identity.create_age_identity(site.folder / "ben.age")
    site.write(custody_recipients=[anna, ben], custody_identity_file="ben.age")
    output = site.refused("was wrapped before the age identity", "rewrap", "-i", "cluster.py")
    assert "run the command again to finish" in output


@pytest.mark.parametrize("identity", ["", "stranger.age"])
def test_rewrap_says_that_it_cannot_test_labels_without_a_recipients_identity(site, identity):
    site.records.save_header_backup(CONTEXT, UUID, 1, b"LUKS")
    assert "not checked" not in site.run("rewrap", "-i", "cluster.py").output
    age_identity.create_age_identity(site.folder / "stranger.age")
    site.write(custody_identity_file=identity)
    result = site.run("rewrap", "-i", "cluster.py")
    assert (result.exit_code, "not checked" in result.output) == (0, True)
    assert "wrapped as declared" not in result.output


def test_rewrap_continues_after_a_backup_that_cannot_be_unwrapped(site):
    stranger = KeyBackupStore(
        "custody", site.custody(age_identity.create_age_identity(site.folder / "x"))
    )
    stranger.save_header_backup(replace(CONTEXT, host="gone.test"), UUID, 1, b"LUKS")
    site.records.save_header_backup(CONTEXT, UUID, 1, b"LUKS")
    recipients = [
        *site.settings["custody_recipients"],
        age_identity.create_age_identity(site.folder / "ben.age"),
    ]
    site.write(custody_recipients=recipients)
    output = site.refused("on gone.test", "rewrap", "-i", "cluster.py")
    assert "zk1.test main: 1 key backups rewrapped" in output
    assert "or delete the folders of permanently removed volumes from custody" in output


@pytest.mark.parametrize("command", ["show", "recover", "rewrap"])
def test_each_command_reports_a_damaged_key_backup(site, command):
    path = site.folder / "custody" / "zk1.test" / "main" / "recovery-1.json"
    path.parent.mkdir(parents=True)
    path.write_text("{}")
    more = ("zk1", "main", "--yes-print") if command == "recover" else ()
    site.refused("recovery-1.json is damaged", command, "-i", "cluster.py", *more)


def on_kms(site):
    site.settings = {"custody_kind": "aws-kms", "custody_kms_key": ARN, "volumes_unlock": "boot"}
    site.write()


def test_policy_prints_kms_policies_for_key_operator_and_hosts(site):
    on_kms(site)
    printed = json.loads(site.run("policy", "-i", "cluster.py").output)
    assert set(printed) == {"key", "controller", "hosts"}
    assert set(printed["hosts"]) == set(f"{name}.test" for name in site.hosts)
    for option, part in (
        (["--key"], printed["key"]),
        (["--operator"], printed["controller"]),
        (["--host", "zk1"], printed["hosts"]["zk1.test"]),
    ):
        assert json.loads(site.run("policy", "-i", "cluster.py", *option).output) == part
    principals = json.dumps(printed["key"])
    assert "arn:aws:iam::123456789012:role/strongbox-zk1.test" in principals
    assert "ACCOUNT" not in principals


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (("--host-role", "arn:aws:iam::123456789012:role/all"), "two hosts have the same role"),
        (("--admin-role", "root"), "root is not the ARN of a role"),
        (("--host-role", f"arn:aws:iam::ACCOUNT:role/{'x' * 60}{{host}}"), "longer than 64"),
        (("--operator-role", "arn:aws:iam::ACCOUNT:role/strongbox-admin"), "different IAM roles"),
        (("--host", "zk9"), "zk9 needs no IAM role"),
    ],
)
def test_policy_refuses_invalid_or_duplicate_role_arns(site, arguments, reason):
    on_kms(site)
    site.refused(reason, "policy", "-i", "cluster.py", *arguments)


def test_policy_prints_vault_commands_and_approles_for_boot_unlock(site):
    on_vault(site, "https://vault.test:8200", site.folder / "none")
    result = site.run("policy", "-i", "cluster.py")
    assert result.exit_code == 0
    assert "vault policy write strongbox-payments - <<'END'" in result.output
    site.write(volumes_unlock="boot")
    output = site.run("policy", "-i", "cluster.py").output
    assert "vault auth enable -path=approle approle" in output
    assert "vault policy write strongbox-payments-zk1.test" in output


def test_policy_is_refused_with_local_custody(site):
    site.refused("custody_kind is 'local'", "policy", "-i", "cluster.py")


def test_show_rewrap_recover_and_policy_work_with_kmip(site):
    key = recovery_key_format.generate_recovery_key()
    site.records.save_recovery_key(CONTEXT, UUID, 1, key.passphrase)
    with Platform(site.folder) as platform:
        unique_id = platform.create("kafka")
        site.settings |= kmip_settings(platform) | {"custody_kmip_key": unique_id}
        site.write()
        assert "outdated: rewrap" in site.run("show", "-i", "cluster.py").output
        assert "1 key backups rewrapped" in site.run("rewrap", "-i", "cluster.py").output
        (site.folder / "anna.age").unlink()
        printed = site.run("recover", "-i", "cluster.py", "zk1", "main", "--yes-print").output
        assert key.reveal() in printed
    assert "as declared" in site.run("show", "-i", "cluster.py").output
    policy = site.run("policy", "-i", "cluster.py").output
    assert f"Key {unique_id}: AES, 256 bits" in policy
    rights = json.loads(policy[policy.index("{") :])
    assert rights["EncryptWithKey"] == rights["ReadKey"] == ["strongbox-payments-operators"]
    site.write(volumes_unlock="boot")
    assert (
        "- zk1.test: in strongbox-payments-hosts" in site.run("policy", "-i", "cluster.py").output
    )
