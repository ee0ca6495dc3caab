"""Messages suggest commands in the form that the operator typed, and with the same meaning."""

import ast
import re
import shlex
from dataclasses import replace
from functools import cache
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

import strongbox
from strongbox.cli import main
from strongbox.cli.cluster_folder import ClusterFolder
from strongbox.cli.command_group import CliError
from strongbox.cli.common import inventory_option, json_option
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.cli.setting_rows import list_setting_rows
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import (
    CommandForm,
    has_flag,
    rewrite_commands,
    rewrite_data_as_flags,
    use_command_form,
)
from tests.support.source_scans.string_literals import list_string_literals

PACKAGE = Path(strongbox.__file__).parent
ONLY = "inventories/pay.py"
RUN, PYINFRA = CommandForm(ONLY, is_strongbox=True), CommandForm(ONLY)


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    deploys = (f"deploys/{path.name}" for path in list_packaged_deploys().values())
    for name in ("config.py", ONLY, "other dir/b.py", *deploys):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("STRONGBOX_INVENTORY", raising=False)
    return tmp_path


@pytest.mark.parametrize(
    ("written", "printed"),
    [
        ("fix: pyinfra INVENTORY deploys/unlock.py", "fix: strongbox run unlock"),
        ("run deploys/rotate_certs.py.", "run `strongbox run rotate-certs`."),
        ("run `pyinfra INVENTORY deploys/site.py`, then", "run `strongbox run site`, then"),
        (
            "(deploys/move_partitions.py --data move_off=a.example,b), then",
            "(`strongbox run move-partitions --move-off a.example,b`), then",
        ),
        ("add --data patch_reboot=True.", "add --patch-reboot."),
        ("add --data move_cancel=false", "add --no-move-cancel"),
        ("add --data 'volumes_wipe_confirm=a:b c'", "add --volumes-wipe-confirm 'a:b c'"),
        ("run deploys/site.py --data rotate=ca", "run `strongbox run site --data rotate=ca`"),
        ("""add --data 'volumes_erase_confirm="007"'""",) * 2,
        ("pyinfra --chdir a b.py deploys/x.py --data skip_hosts=c",) * 2,
        (
            "run pyinfra INVENTORY deploys/site.py --data 'a=b c.' --limit k1: it",
            "run `strongbox run site --data 'a=b c.' --limit k1`: it",
        ),
        (
            "run pyinfra INVENTORY deploys/unlock.py && pyinfra INVENTORY deploys/site.py",
            "run strongbox run unlock && strongbox run site",
        ),
        ("(strongbox status INVENTORY)", "(strongbox status)"),
        ("strongbox revoke -i INVENTORY INVENTORY --lift", "strongbox revoke INVENTORY --lift"),
        (f"`strongbox run verify -i {ONLY} --dry`", "`strongbox run verify --dry`"),
    ],
)
def test_after_strongbox_a_deploy_is_suggested_as_strongbox_run(written, printed):
    assert RUN.rewrite(written) == RUN.rewrite(printed) == printed


@pytest.mark.parametrize(
    ("written", "printed"),
    [
        ("pyinfra INVENTORY deploys/unlock.py", f"pyinfra {ONLY} deploys/unlock.py"),
        ("run deploys/site.py", "run deploys/site.py"),
        ("strongbox ca sign -i INVENTORY.", f"strongbox ca sign -i {ONLY}."),
        ("`strongbox run rotate-certs`", f"`pyinfra {ONLY} deploys/rotate_certs.py`"),
        (
            "`strongbox run erase-volumes --volumes-erase-confirm 007 --dry`",
            f"`pyinfra {ONLY} deploys/erase_volumes.py --data "
            """'volumes_erase_confirm="007"' --dry`""",
        ),
        (
            "`strongbox run patch-hosts --no-patch-reboot -y`",
            f"`pyinfra {ONLY} deploys/patch_hosts.py --data patch_reboot=false -y`",
        ),
        ("`strongbox run site --help`", "`strongbox run site --help`"),
        ("`strongbox run site -i other.py`", "`strongbox run site -i other.py`"),
    ],
)  # fmt: skip
def test_after_pyinfra_a_deploy_is_suggested_as_pyinfra(written, printed):
    assert PYINFRA.rewrite(written) == PYINFRA.rewrite(printed) == printed


def test_option_without_a_command_is_a_flag_only_if_the_running_deploy_has_it():
    text = "add --data common_identity_confirm=a"
    assert replace(RUN, deploy="unlock").rewrite(text) == "add --common-identity-confirm a"
    assert replace(RUN, deploy="access").rewrite(text) == PYINFRA.rewrite(text) == text


@pytest.mark.parametrize(
    ("words", "printed"), [([], "--skip-hosts a"), (["--json"], "--data skip_hosts=a")]
)
def test_json_keeps_data_options(words, printed):
    @click.command()
    @inventory_option
    @json_option
    def command(**_):
        click.echo(rewrite_commands("--data skip_hosts=a"))

    assert CliRunner().invoke(command, ["-i", ONLY, *words]).output == f"{printed}\n"


def test_every_setting_for_one_run_is_a_flag_of_the_deploys_that_it_names():
    for row in list_setting_rows():
        if "for one run" in row.meaning.lower() and row.kind != "dictionary":
            for name in re.findall(r"deploys/(\w+)\.py", row.meaning) or [""]:
                assert has_flag(name.replace("_", "-"), row.key), (name, row.key)


def test_pyinfras_chdir_is_repeated():
    command = CommandForm(ONLY, chdir="/srv/a b").rewrite("pyinfra INVENTORY deploys/site.py")
    assert command == f"pyinfra --chdir '/srv/a b' {ONLY} deploys/site.py"


@pytest.mark.parametrize("form", [RUN, PYINFRA])
@pytest.mark.parametrize(
    "text",
    [
        "topic INVENTORY and INVENTORY_EVENTS, in $STRONGBOX_INVENTORY",
        "strongbox clients issue INVENTORY",
        "/home/a/deploys/site.py, deploys/site.py.orig, deploys/mine.py and 'deploys/site.py'",
        "error in deploys/site.py line 3, and at deploys/site.py:3",
        "pyinfra other.py deploys/site.py",
    ],
)
def test_names_and_paths_are_left_alone(form, text):
    assert form.rewrite(text) == text


def test_inventory_is_named_unless_the_command_would_choose_it(folder, monkeypatch):
    def suggest(inventory):
        form = CommandForm(inventory, is_strongbox=True)
        return form.rewrite("pyinfra INVENTORY deploys/site.py").removeprefix("strongbox run site")

    assert suggest(ONLY) == suggest(str(folder / ONLY)) == ""
    assert suggest("other dir/b.py") == " -i 'other dir/b.py'"
    (folder / "inventories/staging.py").touch()
    assert suggest(ONLY) == f" -i {ONLY}"
    monkeypatch.setenv("STRONGBOX_INVENTORY", ONLY)
    assert suggest(ONLY) == f" -i {ONLY}"  # the command may be pasted into another shell
    assert suggest("inventories/staging.py") == " -i inventories/staging.py"


def test_error_of_a_second_cluster_suggests_its_inventory():
    second = ClusterFolder("other dir/b.py")
    with use_command_form(RUN), pytest.raises(CliError) as raised, second.entered():
        raise OperatorError("run deploys/site.py")
    assert raised.value.message == "run `strongbox run site -i 'other dir/b.py'`"


def test_form_ends_with_its_command():
    assert CliRunner().invoke(main, ["run", "site", "--print-command"]).exit_code == 0
    assert rewrite_commands("deploys/site.py") == "deploys/site.py"


@cache
def list_messages():
    """Return each text in the source that names a deploy or INVENTORY, with x for its values."""
    texts = set()
    for path in PACKAGE.rglob("*.py"):
        if "new" in path.relative_to(PACKAGE).parts:
            continue
        if path.name in ("suggested_commands.py", "command_reference.py", "run_deploy.py"):
            continue
        if re.search("deploys/|INVENTORY|`strongbox", source := path.read_text()):
            texts |= {it.render("x") for it in list_string_literals(source) if not it.is_docstring}
    named = re.compile(r"deploys/(?!x\.py)\w+\.py| INVENTORY(?! deploys/x\.py)|`strongbox run \w")
    return sorted(filter(named.search, texts))


def list_keys(words):
    return sorted(word.partition("=")[0] for word in words if "=" in word)


def print_command(words):
    result = CliRunner().invoke(main, [*words, "--print-command"])
    assert result.exit_code == 0, (words, result.output)
    return shlex.split(result.stdout)


@pytest.mark.parametrize("inventory", [ONLY, "other dir/b.py"])
def test_every_message_suggests_a_command_that_runs_the_same_deploy_with_the_same_data(inventory):
    deploy = r"deploys/(?!x\.py)\w+\.py((?: --data \w+=[\w/=,-]*\w)*)"
    run = r"strongbox (run [a-z-]+(?: -i '.*?')?(?: --data \w+=[\w/=,-]*\w)*)"
    pairs = set()
    for message in list_messages():
        printed = CommandForm(inventory, is_strongbox=True, keeps_data=True).rewrite(message)
        assert " INVENTORY" not in printed + CommandForm(inventory).rewrite(message), message
        assert not re.search(deploy, printed), message
        if "strongbox run" not in message:
            written = (found[0] for found in re.finditer(deploy, message))
            pairs |= {*zip(written, re.findall(run, printed), strict=True)}
    assert len(pairs) > 30
    for written, printed in pairs:
        assert print_command(shlex.split(printed)) == ["pyinfra", inventory, *written.split()]
        if "=x" not in written:  # which is no number and no choice
            with_flags = print_command(
                shlex.split(rewrite_data_as_flags(f"strongbox {printed}"))[1:]
            )
            assert list_keys(with_flags) == list_keys(written.split())


def test_every_other_suggested_command_takes_the_inventory_where_it_is_put():
    found = re.findall(r"strongbox ((?:[a-z-]+ )+?)(-i )?INVENTORY", "\n".join(list_messages()))
    assert len({*found}) > 15
    for words, option in {*found}:
        command = main
        for word in words.split():
            command = command.get_command(None, word)
        options = {name for it in command.params for name in it.opts}
        assert (option.strip() or "inventory") in options, words


def test_no_command_prints_a_suggestion_without_rewriting_it():
    for path in (PACKAGE / "cli").glob("*.py"):
        if not re.search("deploys/|INVENTORY", source := path.read_text()):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "click.echo":
                assert not re.search(r"deploys/\w+\.py| INVENTORY", ast.unparse(node)), path.name
