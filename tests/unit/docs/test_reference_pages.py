import json
import re
import subprocess
from functools import cache
from pathlib import Path

import pytest
from click.testing import CliRunner

from strongbox.cli import command_reference, main, reference_pages
from strongbox.cli.manual import PAGE_ALIASES, SECTION_NAMES
from strongbox.cli.setting_rows import list_setting_rows
from strongbox.inventory.cluster import ROLES

PROJECT = Path(__file__).resolve().parents[3]


def test_settings_page_matches_its_generator():
    page = (PROJECT / "docs" / "settings.md").read_text()
    assert page == reference_pages.render_settings_page(), (
        "strongbox settings --markdown >docs/settings.md"
    )


def test_commands_page_matches_its_generator():
    page = (PROJECT / "docs" / "commands.md").read_text()
    assert page == command_reference.render_commands_page(), (
        "strongbox commands --markdown >docs/commands.md"
    )
    for deploy in (PROJECT / "deploys").glob("*.py"):
        assert f"### deploys/{deploy.name}\n" in page


def test_pages_that_the_code_names_exist():
    pages = [*PAGE_ALIASES.items(), *((page, text) for (page, _), text in SECTION_NAMES.items())]
    for path in (PROJECT / "strongbox").rglob("*.py"):
        for name in re.findall(r"`strongbox\s+help\s+([a-z][a-z-]*)`", path.read_text()):
            page = next((it for it, text in pages if name in text.split()), name)
            file = "CHANGELOG.md" if page == "changelog" else f"docs/{page}.md"
            assert (PROJECT / file).exists(), f"{path}: {name}"


def test_a_repeated_description_refers_to_its_first_setting():
    page = reference_pages.render_settings_page()
    assert page.count("Mount path of the AppRole auth method") == 1
    assert '`"approle"` | As [`custody_vault_approle`](#custody). |' in page


def test_disk_refusals_are_searched_and_shown_with_their_fix():
    found = CliRunner().invoke(main, ["refusals", "--json", "DEVICE does not exist"])
    assert json.loads(found.stdout) == [
        {"problem": "DEVICE does not exist", "remedy": "attach the disk, or correct volumes_layout"}
    ]


def test_every_setting_has_a_description():
    for row in list_setting_rows():
        for item in row.flatten():
            assert len(item.meaning) > 10, item.key
    assert {row.key for row in list_setting_rows()} == {
        key for role in ROLES for key in role.field_names_by_key()
    }


@cache
def _anchors(page):
    """Of its headings, as GitHub makes them."""
    text = re.sub(r"^ *```.*?^ *```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    titles = re.findall(r"^#+ (.*)$", text, re.MULTILINE)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}


def test_files_and_headings_that_the_pages_name_exist():
    patterns = ("*.md", "docs/*.md", "libraries/*.md", "bench/README.md", "lab/README.md")
    for page in (path for pattern in patterns for path in PROJECT.glob(pattern)):
        for target, anchor in re.findall(r"\]\(([^)#]*)#?([^)]*)\)", page.read_text()):
            if not target.startswith("http"):
                there = page.parent / target if target else page
                assert there.exists(), f"{page.name}: {target}"
                assert not anchor or anchor in _anchors(there), f"{page.name}: {target}#{anchor}"


def test_the_page_of_checks_lists_the_claims_that_are_checked():
    page = re.sub(r"<br>[^|]*", " ", (PROJECT / "docs/checks.md").read_text())  # without notes
    assert page.endswith(f"\n\n{reference_pages.render_checks_table()}"), (
        "strongbox checks --markdown"
    )


def test_documented_password_command_works_in_a_new_folder_and_git_ignores_the_file(tmp_path):
    (command,) = re.findall(r"`(\(umask .*\))`", (PROJECT / "docs/authentication.md").read_text())
    (tmp_path / ".gitignore").write_text(
        (PROJECT / "strongbox/workflows/new/gitignore").read_text()
    )
    script = f"set -e; git init -q; {command}; test -s secrets/billing; git status --short -uall"
    result = subprocess.run(
        ["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stdout) == (0, "?? .gitignore\n"), result.stderr


@pytest.mark.parametrize(
    ("asked", "keys"),
    [
        ("settings kafka_heap", ["kafka_heap"]),
        (
            "settings VAULT login",
            [
                "custody_vault_token_file",
                "tls_ca_key_service.token_file",
                "tls_external_signer.token_file",
            ],
        ),
        ("checks swapped", ["host.swap"]),
        ("settings xyzzy", []),
        ("settings --markdown swap", []),
    ],
)
def test_settings_search_finds_the_keys_that_match_the_words(asked, keys):
    result = CliRunner().invoke(main, asked.split())
    assert result.exit_code == (not keys)
    rows = (line.split()[0] for line in result.stdout.splitlines()[1:] if line[:1].strip())
    assert list(rows) == keys
