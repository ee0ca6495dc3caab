"""Commands refuse options that contradict each other or the inventory, and write nothing."""

import pytest
from click.testing import CliRunner

from strongbox.cli import evidence, main
from strongbox.cli.audit import audit
from strongbox.workflows.mirror import cluster_folder
from tests.support.cli.client import site as site
from tests.support.roles.audit.events import FILE
from tests.support.roles.messages.bundles import INVENTORY


@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        ("--zookeeper", "new trial HOST1 HOST2 HOST3 --zookeeper`"),
        ("--disks a=sdb --disks b=sdc", "new trial HOST1 HOST2 HOST3 --disks a=sdb`"),
        ("--hosts 6 --archive k.tgz", "HOST5 HOST6 --archive k.tgz`"),
        ("--hosts 3 --on aws", "--on aws finds the hosts by itself"),
        ("a b --hosts 3", "--hosts 3 with 2 named"),
        ("a --hosts 1 --controllers a", "--hosts 1 makes every host a controller"),
        ("a --identity key --passphrase-file key", "name the same file"),
    ],
)
def test_new_refuses_contradicting_options(tmp_path, monkeypatch, options, refusal):
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(main, ["new", "trial", *options.split()])
    assert result.exit_code != 0 and refusal in result.output
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(
    ("line", "option", "following"),
    [
        ("run site -y --custody-stale-confirm --dry-run", "--custody-stale-confirm", "--dry-run"),
        ("run access --access-delete-topics --dry -y", "--access-delete-topics", "--dry"),
        ("run site -y --custody-stale-confirm --limit=a", "--custody-stale-confirm", "--limit"),
        ("run site -y --custody-stale-confirm -h", "--custody-stale-confirm", "-h"),
        ("run site -y --custody-stale-confirm --dryrun", "--custody-stale-confirm", "--dryrun"),
        ("clients renew --all --out --dry", "--out", "--dry"),
        ("revoke orders --serial --dry", "--serial", "--dry"),
        ("clients issue orders --out --operator", "--out", "--operator"),
        ("audit --who --refused", "--who", "--refused"),
    ],
)
def test_option_without_its_value_does_not_swallow_the_next(
    tmp_path, monkeypatch, line, option, following
):
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(main, line.split())
    message = f"{option} has no value, as {following} is an option: write {option}=VALUE"
    assert (result.exit_code, result.output) == (1, f"strongbox: {message}\n")


def test_bundle_and_evidence_commands_refuse_unusable_options(site, monkeypatch):
    for module in (evidence, cluster_folder):
        monkeypatch.setattr(module, "read_cluster", site.cluster)
    site.write(metrics_port=9100)
    site.client("orders")
    before = sorted(site.folder.glob("ca/*/issued/*"))
    for command, refusal in {
        "clients renew orders --new-signing-key": "orders is no writer in messages_topics",
        "metrics --forget --renew": "--forget and --renew cannot be used together",
        "metrics --out secret": "check that this path is writable",  # a file
        "mirror --to cluster.py --json": "--json is for --lag",
        "mirror --to cluster.py": "needs two clusters with different names",
        "evidence --from 2999-01-01": "--from 2999-01-01 is in the future",
    }.items():
        result = site.run(*command.split(), *INVENTORY)
        assert result.exit_code == 1 and refusal in result.output, command
    assert sorted(site.folder.glob("ca/*/issued/*")) == before


def test_audit_check_fails_if_it_cannot_save_checkpoints(tmp_path):
    result = CliRunner().invoke(audit, ["check", str(FILE), "--save", str(tmp_path / "no/file")])
    assert result.exit_code == 1 and "the checkpoints were not saved" in result.output


def test_audit_check_saves_no_checkpoints_for_a_file_with_foreign_lines(tmp_path):
    export, saved = tmp_path / "export", tmp_path / "saved"
    export.write_text(f"{FILE.read_text()}not an event\n")
    result = CliRunner().invoke(audit, ["check", str(export), "--save", str(saved)])
    assert result.exit_code == 2 and "1 lines are not audit events" in result.output
    assert not saved.exists()
