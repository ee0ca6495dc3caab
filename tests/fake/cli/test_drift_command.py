"""`strongbox drift` on recorded hosts: what it prints, and its exit codes."""

import shlex

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.services.dynamic_settings import describe_undeclared
from strongbox.workflows.drift import Drift
from tests.fake.conftest import ended

DRIFT = ("-m", "strongbox", "drift")
IN_STEP = "from pyinfra import host\n"
CHANGES = (
    "from pyinfra.operations import server\n"
    "server.shell(name='say hello', commands=['echo hello'])\n"
)


def deploy(folder, text):
    path = folder / "deploy.py"
    path.write_text(text)
    return str(path)


def test_cluster_in_sync_prints_one_line_and_exits_with_0(inventory, pyinfra, tmp_path):
    result = pyinfra(inventory, deploy(tmp_path, IN_STEP), before=DRIFT)
    assert result.returncode == 0
    assert (result.stdout, result.stderr) == ("in sync: every host is as declared\n", "")


def test_dry_run_is_a_new_process_where_a_fork_is_unsafe(inventory, pyinfra, tmp_path):
    as_on_macos = (
        "import sys; from strongbox.cli import main; from strongbox.workflows import drift; "
        "drift._IS_FORK_SAFE = False; sys.is_parent = True; main()"
    )
    file = deploy(tmp_path, f"import sys\nassert not hasattr(sys, 'is_parent')\n{CHANGES}")
    ended(pyinfra(inventory, file, before=("-c", as_on_macos, "drift")), 2, "say hello")


def test_quiet_prints_nothing_when_in_sync(monkeypatch):
    monkeypatch.setattr(
        "strongbox.cli.deploy_commands.dry_run_deploy", lambda *_: ([], "--> Loading\n")
    )
    result = CliRunner().invoke(main, ["drift", "a", "b", "-q"])
    assert (result.exit_code, result.output) == (0, "")


@pytest.mark.parametrize("options", [[], ["-q"], ["-q", "--json"]])
def test_undeclared_setting_is_printed_even_if_quiet_and_exits_with_0(monkeypatch, options):
    warning = describe_undeclared("log.retention.ms", "7200000", None, {})
    monkeypatch.setattr(
        "strongbox.cli.deploy_commands.dry_run_deploy", lambda *_: ([], f"{warning}\n")
    )
    result = CliRunner().invoke(main, ["drift", "a", "b", *options])
    assert (result.exit_code, result.stderr) == (0, f"{warning}\n")
    assert ("but see the dynamic settings" in result.stdout) is not bool(options)


def test_quiet_prints_only_the_drift_and_exits_with_2(inventory, pyinfra, tmp_path):
    result = pyinfra(inventory, deploy(tmp_path, CHANGES), "--quiet", before=DRIFT)
    assert result.returncode == 2, result.stdout + result.stderr
    assert result.stdout == ("say hello [all 6 hosts]\ndrift: 1 step would change something\n")
    assert result.stderr == ""


def test_drift_is_listed_even_if_pyinfras_output_cannot_be_customised(monkeypatch):
    """This is the case with a pyinfra release that strongbox's output hooks do not support."""
    found = ([Drift("say hello", ("kafka1", "kafka2"))], "--> Loading\n")
    monkeypatch.setattr("strongbox.cli.deploy_commands.dry_run_deploy", lambda *_: found)
    result = CliRunner().invoke(main, ["drift", "a", "b"])
    assert result.exit_code == 2
    assert "\nsay hello [kafka1 kafka2]\n" in result.output


def test_quiet_still_reports_why_drift_could_not_be_checked(inventory, pyinfra, tmp_path):
    result = pyinfra(inventory, deploy(tmp_path, "1 / 0\n"), "-q", before=DRIFT)
    assert (result.returncode, result.stdout) == (1, "")
    assert "ZeroDivisionError" in result.stderr
    assert "could not check for drift" in result.stderr


def test_invalid_inventory_exits_with_1_rather_than_as_drift(inventory, pyinfra, tmp_path):
    inventory.data("kafka1").update(kafka_clinet_port=9095)
    result = pyinfra(inventory, deploy(tmp_path, IN_STEP), "-q", before=DRIFT)
    refused = "could not check for drift: the inventory was refused:\n"
    ended(result, 1, refused, "did you mean 'kafka_client_port'")


@pytest.mark.parametrize(
    "arguments",
    ["drift", "drift a -i", "drift a b c", "drift a b --no-such-option", "drfit a b", "--nothing",
     "ca", "ca nothing", "client", "client -i x a --days 0", "settings --page", ""],
)  # fmt: skip
def test_usage_error_exits_with_1_and_not_with_the_drift_exit_code(arguments):
    result = CliRunner().invoke(main, shlex.split(arguments))
    assert result.exit_code == 1, result.output
    assert "Usage:" in result.output


def test_cron_example_in_the_help_parses(monkeypatch):
    monkeypatch.setenv("STRONGBOX_INVENTORY", "inventories/prod.py")
    shown = CliRunner().invoke(main, ["drift", "--help"])
    assert shown.exit_code == 0
    (line,) = [item for item in shown.output.splitlines() if "&& .venv/bin/strongbox drift" in item]
    words = shlex.split(line.partition("strongbox drift ")[2])
    parsed = main.commands["drift"].make_context("drift", words).params
    assert (parsed["inventory"], parsed["deploy"], parsed["quiet"]) == (
        "inventories/prod.py", None, True,
    )  # fmt: skip
