"""Conventions of all commands: lazy imports, inventory selection, host names and completion."""

import json
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from strongbox.cli import command_reference, main
from strongbox.inventory.host_names import expand_host_names
from tests.support.cli.help import parse, run
from tests.support.engine.settings import cluster

WITH_INVENTORY = ["status", "certs", "evidence", "prove", "drift", "ports", "ca show", "access",
                  "clients list", "custody show", "run site"]  # fmt: skip


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STRONGBOX_INVENTORY", raising=False)
    Path("inventories").mkdir()
    for name in ("only.py", "_helper.py", ".#only.py", "notes.txt"):
        Path("inventories", name).touch()


def chosen(line):
    return parse(["strongbox", *line.split()]).params


@pytest.mark.parametrize("words", [["--help"], ["help", "install"], ["completion", "bash"]])
def test_help_imports_neither_pyinfra_nor_the_settings(words):
    program = (
        f"import sys; from strongbox.cli import main; main({words}, standalone_mode=False); "
        "print([name for name in ('pyinfra', 'pydantic', 'rich') if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout.endswith("[]\n"), done.stdout[-100:] + done.stderr


@pytest.mark.parametrize("command", WITH_INVENTORY)
def test_inventory_comes_from_the_option_the_environment_or_the_only_file(
    folder, monkeypatch, command
):
    assert chosen(command)["inventory"] == "inventories/only.py"
    Path("inventories/second.py").touch()
    refused = run(command)
    assert refused.exit_code == 1
    assert "inventories/only.py, inventories/second.py with -i" in refused.stderr
    monkeypatch.setenv("STRONGBOX_INVENTORY", "variable.py")
    assert chosen(command)["inventory"] == "variable.py"
    assert chosen(f"{command} -i option.py")["inventory"] == "option.py"


@pytest.mark.parametrize("line", ["status ''", "status -i ''", "run site -y -i ''", "audit -i ''"])
def test_empty_inventory_name_is_refused(folder, line):
    assert "the inventory's name is empty" in run(line).stderr


def test_outside_a_cluster_folder_the_error_says_so(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for line in ("status", "clients list", "audit"):
        assert "run this in the cluster's folder" in run(line).stderr


@pytest.mark.parametrize(
    ("words", "inventory", "deploy"),
    [
        ("", "inventories/only.py", None),
        ("access", "inventories/only.py", "access"),
        ("deploys/ours.py", "inventories/only.py", "deploys/ours.py"),
        ("inventories/site.py", "inventories/site.py", None),
        ("-i a.py ours.py", "a.py", "ours.py"),
        ("a.py ours.py", "a.py", "ours.py"),
    ],
)
def test_drift_distinguishes_an_inventory_argument_from_a_deploy_argument(
    folder, words, inventory, deploy
):
    params = chosen(f"drift {words}")
    assert (params["inventory"], params["deploy"]) == (inventory, deploy)


@pytest.mark.parametrize(
    ("line", "key", "value"),
    [
        ("settings kafka_heap", "default", '"1g"'),
        ("checks swapped", "check", "host.swap"),
        ("checks swapped", "check", "host.swap"),
        ("commands heap dump", "command", "deploys/heap_dump.py"),
    ],
)
def test_settings_and_checks_are_listed_as_json(line, key, value):
    assert json.loads(run(f"{line} --json").stdout)[0][key] == value


def test_every_list_command_has_a_json_option():
    for context in command_reference.walk_command_contexts(main):
        command = context.command
        if command.help.startswith("List") and not isinstance(command, click.Group):
            assert any("--json" in it.opts for it in command.params), command.name


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("cl", ["clients"]),
        ("clients re", ["renew"]),
        ("run rotate-c", ["rotate-certs"]),
        ("run rotate-certs --rotate l", ["leaf"]),
        ("status -i inv", ["inventories/only.py"]),
    ],
)
def test_shell_completion_offers_commands_and_deploys(folder, typed, offered):
    asked = {"_STRONGBOX_COMPLETE": "bash_complete", "COMP_WORDS": f"strongbox {typed}",
             "COMP_CWORD": str(len(typed.split()))}  # fmt: skip
    shown = CliRunner().invoke(main, [], env=asked, prog_name="strongbox").stdout
    assert shown.split() == [f"plain,{word}" for word in offered]


@pytest.mark.parametrize(
    ("key", "given", "meant"),
    [
        ("volumes_restore", "kafka1/main", "former.test/main"),
        ("volumes_header_confirm", "kafka1/main", "former.test/main"),
        ("volumes_reencrypt_confirm", "kafka1/data1", "former.test/data1"),
        ("volumes_keyslot_confirm", "kafka1/main/3", "former.test/main/3"),
        ("volumes_wipe_confirm", "kafka1:S1", "former.test:S1"),
        ("volumes_wipe_confirm", "kafka1:S1,kafka1:S2", "former.test:S1,former.test:S2"),
        ("hardening_heap_dump", "kafka1", "k1.test"),
        ("volumes_restore", "former.test/main", "former.test/main"),
        ("volumes_restore", "kafka/main", "kafka/main"),
        # Unchanged, because kafka2 is also the common_hostname of kafka3.
        ("volumes_wipe_confirm", "kafka2:S1", "kafka2:S1"),
    ],
)
def test_host_options_also_accept_the_inventory_name_of_a_host(key, given, meant):
    own = {
        "kafka1": {"common_hostname": "k1.test", "volumes_host": "former.test"},
        "kafka2": {"common_hostname": "k2.test"},
        "kafka3": {"common_hostname": "kafka2"},
    }
    role, _, field = key.partition("_")
    for node in expand_host_names(cluster(own, **{key: given})).nodes.values():
        assert getattr(getattr(node, role), field) == meant
