"""The index leads to every page, and the deploys that the pages tell a reader to run exist."""

import re
import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from strongbox.cli import main
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.cli.run import list_deploy_settings
from strongbox.cli.setting_rows import list_setting_rows

PROJECT = Path(__file__).resolve().parents[3]
PAGES = sorted(path for path in PROJECT.glob("docs/*.md") if path.name != "commands.md")


def list_run_commands():
    """Return each distinct `strongbox run` command, from running text and from code blocks."""
    text = "".join(page.read_text() for page in PAGES).replace("\\\n", "")
    found = re.findall(r"(?m)`(strongbox run [a-z][^`]*)`|^ *(strongbox run .*)", text)
    return sorted(
        {shlex.join(shlex.split(inline or line, comments=True)) for inline, line in found}
    )


def test_index_links_to_every_page():
    linked = set(re.findall(r"\]\(([\w-]+\.md)", (PROJECT / "docs/index.md").read_text()))
    assert {page.name for page in PAGES} - linked == {"index.md"}


@pytest.mark.parametrize("command", list_run_commands())
def test_documented_run_command_is_accepted_and_names_known_settings(command, monkeypatch):
    monkeypatch.chdir(PROJECT)
    words = [*shlex.split(command)[1:], "-i", "inventories/onprem.py", "--print-command"]
    result = CliRunner().invoke(main, words)
    assert result.exit_code == 0, result.output
    known = {row.key for row in list_setting_rows()}
    assert set(re.findall(r"--data '?(\w+)=", result.output)) <= known


def test_option_that_is_named_like_a_setting_belongs_to_a_command():
    """Pages also name an option apart from its command, as in "add `--skip-hosts HOST`"."""
    prefixes = {row.key.partition("_")[0] for row in list_setting_rows()}
    text = "".join(page.read_text() for page in PAGES)
    named = {it for it, prefix in re.findall(r"`(--([a-z]+)-[a-z-]+)", text) if prefix in prefixes}
    offered = {
        f"--{row.key.replace('_', '-')}"
        for name in list_packaged_deploys()
        for row in list_deploy_settings(name)
    }
    offered |= {*re.findall(r"--[a-z-]+", (PROJECT / "docs/commands.md").read_text())}
    assert "--skip-hosts" in named
    offered.add("--skip-message-on-error")  # of Kafka's console consumer
    assert named - offered == set()


def test_search_leads_first_to_the_section_on_large_messages():
    shown = CliRunner().invoke(main, ["help", "--search", "large messages"]).output.splitlines()
    assert shown[0].startswith("topics-acls-quotas: ")
    assert shown[1].strip() == "### Large messages"


RELEASES = (
    "a2fed40", "c739e52", "d65b259", "8726355", "92111d4e", "f72c95e8", "58cc0465", "638c391c",
    "16005834", "32796587", "456bb21d",
)  # fmt: skip


def test_changelog_lists_every_recorded_release():
    page = (PROJECT / "CHANGELOG.md").read_text()
    table = page.partition("## Find your version")[2].partition("\n## ")[0]
    assert [release for release in RELEASES if release not in table] == []


def test_only_the_changelog_names_a_release_by_its_commit():
    pages = [*PROJECT.glob("*.md"), *PROJECT.glob("docs/*.md")]
    naming = [page.name for page in pages if re.search("|".join(RELEASES), page.read_text())]
    assert naming == ["CHANGELOG.md"]
