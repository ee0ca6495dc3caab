"""Messages suggest commands that exist, in one form, and for the inventory of the run."""

import ast
import re
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest
from click.testing import CliRunner

import strongbox
from strongbox.cli import main
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.cli.setting_rows import list_setting_rows
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.suggested_commands import (
    CommandForm,
    format_option,
    has_flag,
    rewrite_commands,
    use_command_form,
)
from strongbox.workflows.mirror.cluster_folder import ClusterFolder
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


def rewrite(text, form):
    with use_command_form(form):
        return rewrite_commands(text)


@pytest.mark.parametrize("is_strongbox", [True, False])
@pytest.mark.parametrize(
    ("inventory", "option"), [(ONLY, ""), ("other dir/b.py", " -i 'other dir/b.py'")]
)
@pytest.mark.parametrize(
    ("written", "printed"),
    [
        ("fix: strongbox run unlock", "fix: strongbox run unlock{}"),
        ("run `strongbox run rotate-certs`.", "run `strongbox run rotate-certs{}`."),
        ("strongbox run site --limit k1: it", "strongbox run site{} --limit k1: it"),
        (
            "strongbox run unlock && strongbox run site",
            "strongbox run unlock{0} && strongbox run site{0}",
        ),
        ("(strongbox status -i INVENTORY)", "(strongbox status{})"),
        ("strongbox ca sign -i INVENTORY.", "strongbox ca sign{}."),
        ("strongbox revoke -i INVENTORY INVENTORY --lift", "strongbox revoke{} INVENTORY --lift"),
    ],
)
def test_only_the_inventory_is_filled_in(written, printed, inventory, option, is_strongbox):
    form, printed = CommandForm(inventory, is_strongbox), printed.format(option)
    assert rewrite(written, form) == rewrite(printed, form) == printed


@pytest.mark.parametrize(
    ("form", "option"),
    [
        (replace(RUN, deploy="unlock"), "--common-identity-confirm 'a b'"),
        (replace(RUN, deploy="access"), "--data 'common_identity_confirm=a b'"),
        (PYINFRA, "--data 'common_identity_confirm=a b'"),
    ],
)
def test_option_is_a_flag_only_if_the_running_command_has_it(form, option):
    with use_command_form(form):
        assert format_option("common_identity_confirm", "a b") == option


def test_every_setting_for_one_run_is_a_flag_of_the_deploys_that_it_names():
    for row in list_setting_rows():
        if "for one run" in row.meaning.lower() and row.kind != "dictionary":
            for name in re.findall(r"strongbox run ([a-z-]+)", row.meaning) or [""]:
                assert has_flag(name, row.key), (name, row.key)


def test_inventory_is_absolute_after_pyinfras_chdir(folder):
    command = rewrite("strongbox run site", CommandForm(ONLY, chdir="/srv/a b"))
    assert command == f"strongbox run site -i {folder / ONLY}"


@pytest.mark.parametrize(
    "text",
    [
        "topic INVENTORY and INVENTORY_EVENTS, in $STRONGBOX_INVENTORY",
        "strongbox clients issue INVENTORY",
        "strongbox mirror -i INVENTORY.py, and strongbox runs it",
        "strongbox run site -i other.py",
        "pyinfra other.py deploys/site.py",
    ],
)
def test_names_and_paths_are_left_alone(text):
    assert rewrite(text, CommandForm("other dir/b.py")) == text


def test_inventory_is_named_unless_the_command_would_choose_it(folder, monkeypatch):
    def suggest(inventory):
        form = CommandForm(inventory, is_strongbox=True)
        return rewrite("strongbox run site", form).removeprefix("strongbox run site")

    assert suggest(ONLY) == suggest(str(folder / ONLY)) == ""
    assert suggest("other dir/b.py") == " -i 'other dir/b.py'"
    (folder / "inventories/staging.py").touch()
    assert suggest(ONLY) == f" -i {ONLY}"
    monkeypatch.setenv("STRONGBOX_INVENTORY", ONLY)
    assert suggest(ONLY) == f" -i {ONLY}"  # the command may be pasted into another shell
    assert suggest("inventories/staging.py") == " -i inventories/staging.py"


def test_error_of_a_second_cluster_suggests_its_inventory():
    second = ClusterFolder("other dir/b.py")
    with use_command_form(RUN), pytest.raises(OperatorError) as raised, second.entered():
        raise OperatorError("run `strongbox run site`")
    assert str(raised.value) == "run `strongbox run site -i 'other dir/b.py'`"


def test_form_ends_with_its_command():
    assert CliRunner().invoke(main, ["run", "site", "--print-command"]).exit_code == 0
    assert rewrite_commands("strongbox certs -i INVENTORY") == "strongbox certs -i INVENTORY"


@cache
def list_messages():
    """Return each text in the source that names a deploy or INVENTORY, with X for its values."""
    texts = set()
    for path in PACKAGE.rglob("*.py"):
        if "new" in path.relative_to(PACKAGE).parts:
            continue
        if path.name in ("suggested_commands.py", "command_reference.py", "deploy_commands.py"):
            continue
        if re.search("deploys/|INVENTORY|strongbox run", source := path.read_text()):
            texts |= {it.render("X") for it in list_string_literals(source) if not it.is_docstring}
    named = re.compile(r"deploys/(?!X\.py)\w+\.py| INVENTORY|strongbox run \w")
    return sorted(filter(named.search, texts))


def test_no_message_names_a_deploy_by_its_file():
    assert [it for it in list_messages() if re.search(r"deploys/[a-z_]+\.py|pyinfra INV", it)] == []


def test_every_suggested_deploy_exists_and_has_the_suggested_options():
    run = r"strongbox run ([a-z-]+)((?: --[a-z-]+(?: [\w/=,{}-]*\w)?)*)"
    found = {*re.findall(run, "\n".join(list_messages()))}
    assert len(found) > 30
    for name, options in found:
        assert name in list_packaged_deploys()
        command = main.get_command(None, "run").get_command(None, name)
        flags = {flag for it in command.params for flag in it.opts}
        assert {*re.findall(r" (--[a-z-]+)", options)} <= {*flags, "--help"}, (name, options)


def test_every_other_suggested_command_takes_the_inventory_where_it_is_put():
    found = re.findall(r"strongbox ((?:[a-z-]+ )+?)(-i )?INVENTORY", "\n".join(list_messages()))
    assert len({*found}) > 15
    for words, option in {*found}:
        command = main
        for word in words.split():
            command = command.get_command(None, word)
        options = {name for it in command.params for name in it.opts}
        assert option.strip() in options, words


def test_no_command_prints_a_suggestion_without_rewriting_it():
    for path in (*PACKAGE.glob("cli/*.py"), *PACKAGE.glob("workflows/*/*.py")):
        if not re.search("strongbox run|INVENTORY", source := path.read_text()):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Call) and ast.unparse(node.func) in (
                "click.echo",
                "print_line",
            ):
                assert not re.search(r"run [a-z-]+`| INVENTORY", ast.unparse(node)), path.name
