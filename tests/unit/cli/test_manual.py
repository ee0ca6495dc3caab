"""The built-in help of `strongbox`: --help, the manual and the settings reference."""

import json
import re
import shlex
import sqlite3
import subprocess
import sys
from functools import cache, partial
from importlib import import_module
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from strongbox.cli import command_reference, main, manual
from strongbox.cli.deploy_catalog import list_packaged_deploys
from strongbox.cli.setting_rows import list_setting_rows
from strongbox.engine.removed_settings import RENAMED_SETTINGS
from strongbox.operator_io.suggested_commands import format_run_command
from tests.support.cli.help import parse, run
from tests.support.engine.settings import cluster

PROJECT = Path(__file__).resolve().parents[3]
COMMANDS = command_reference.list_command_help()
# click keeps a command's first help option, which lacks -h if a test calls it without `main`.
for _context in command_reference.walk_command_contexts(main):
    _context.command.get_help_option(_context)
ENTRIES = [*COMMANDS, *command_reference.list_deploy_help()]
PAGES = {
    "topics-acls-quotas": "# ACLs\n\nEach is for a principal.\n\n"
    "## Prefixed ACLs\n\nEnd the name in a star.\n",
    "access": "# Listeners\n\nThe [CA](rights.md) signs.\nA rolling\nrestart follows; see ACLs.\n",
    "disaster-recovery": "# Standby\n\n| can | mirror |\n| not | this |\n\n"
    "```sh\n# failover now\n```\n",
    "tls": "# A page that has another one's other name\n",
    "encryption": "# Encryption\n",
}


@pytest.fixture(scope="module", autouse=True)
def _split_each_text_once():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(manual, "_split_into_sections", cache(manual._split_into_sections))
        yield


def examples(entry):
    """Return each example command of a help entry as a list of words, starting with the program."""
    (block,) = re.findall(r"^Examples?\b.*:\n((?: +.*\n?)+)", entry.text, re.MULTILINE)
    lines = re.findall(r"\b((?:strongbox|pyinfra) [^#>\n]*)", block.replace("kafka-strongbox", ""))
    return [*map(shlex.split, lines)]


@pytest.mark.parametrize("entry", ENTRIES, ids=lambda entry: entry.name)
def test_each_command_has_a_summary_and_examples_that_parse(entry, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("STRONGBOX_INVENTORY", "inventories/prod.py")
    (tmp_path / "siem-export.jsonl").touch()
    assert entry.text.split("\n\n")[0] == entry.summary and entry.summary.endswith(".")
    found = examples(entry)
    own = "strongbox prove" if entry.name == "deploys/prove.py" else entry.name
    own = re.sub(r"deploys/(\w+)\.py", lambda it: format_run_command(it[1]), own)
    assert any(own in " ".join(words) for words in found)
    (tmp_path / "inventories").mkdir()
    for name in ("config.py", "inventories/prod.py"):
        (tmp_path / name).touch()
    for words in found:
        parse(words)
        if words[1] != "run" or not entry.name.startswith("deploys/"):
            continue
        printed = shlex.split(CliRunner().invoke(main, [*words[1:], "--print-command"]).stdout)
        assert printed[0] == "pyinfra"
        data = dict(word.split("=") for word in printed if "=" in word)
        data = {key: yaml.safe_load(value) for key, value in data.items()}
        assert not data.keys() & RENAMED_SETTINGS
        assert cluster(**data)


@pytest.mark.parametrize(
    "context", [*command_reference.walk_command_contexts(main)], ids=lambda it: it.info_name
)
def test_no_summary_is_cut_off_in_80_columns_and_each_option_is_explained(context):
    shown = CliRunner().invoke(main, [*context.command_path.split()[1:], "-h"], terminal_width=78)
    assert shown.exit_code == 0
    for command in getattr(context.command, "commands", {}).values():
        summary = command.help.partition("\n")[0]
        assert f"  {summary}\n" in shown.output
    options = (item for item in context.command.params if item.param_type_name == "option")
    assert all(len(item.help) > 10 for item in options)


def test_help_and_descriptions_use_no_former_name():
    former = "|".join([*RENAMED_SETTINGS, "--left", r"--controller\b", "volumes_rotate=volume"])
    meanings = (item.meaning for row in list_setting_rows() for item in row.flatten())
    assert not re.findall(former, " ".join([*(item.search_text for item in ENTRIES), *meanings]))


@pytest.mark.parametrize(("name", "path"), list_packaged_deploys().items())
def test_help_of_a_deploy_offers_only_the_options_that_it_accepts(name, path):
    needs = import_module(f"strongbox.deploys.{path.stem}").NEEDS
    no_limit = needs.no_limit or "--limit and --exclude cannot be used" in path.read_text()
    no_skip = needs.all_hosts or needs.reports_down_hosts
    is_refused = {"--limit": no_limit, "--exclude": no_limit, "--skip-hosts": no_skip,
                  "--dry": needs.no_dry_run}  # fmt: skip
    shown = run(f"run {name} --help").stdout
    offered = re.findall(r"(?m)^  (--[\w-]+)[ ,\n]", shown.partition("\nOptions:")[2])
    assert is_refused.keys() - offered == {flag for flag in is_refused if is_refused[flag]}
    assert not re.findall(r"[a-z]=\w|Former name|For one run|pyinfra INVENTORY", shown)


def test_help_of_a_deploy_has_the_everyday_options_first():
    _, *parts = re.split(r"(?m)^([A-Z][a-z ]+):$", run("run rotate-certs --help").stdout)
    flags = [re.findall(r"(?m)^  (-[\w-]+)", it) for it in parts[1::2]]
    assert parts[::2] == ["Options", "Hosts", "Output", "Confirmations and special cases"]
    assert flags[0] == ["--rotate", "--rotate-ca", "--dry", "--diff", "-y", "-i", "-h"]
    assert "--rotate-cut-off" in flags[-1]


def test_dry_run_is_accepted_wherever_dry_is():
    commands = [it.command for it in command_reference.walk_command_contexts(main)]
    commands.append(main.commands["run"].get_command(None, "site"))
    options = [item for it in commands for item in it.params if "--dry" in item.opts]
    assert len(options) >= 3 and all("--dry-run" in item.opts for item in options)


@pytest.mark.parametrize("flag", ["-n", "--max-count", "--most"])
def test_number_of_audit_events_has_the_usual_names(flag):
    assert parse(["strongbox", "audit", flag, "5"]).params["most"] == 5


@pytest.mark.parametrize("command", ["certs -q", "drift site.py", "evidence --json", "prove"])
def test_inventory_argument_can_also_be_given_as_an_option(command):
    name, *rest = command.split()
    wanted = parse(["strongbox", name, "a.py", *rest]).params
    assert wanted["inventory"] == "a.py"
    for words in (["-i", "a.py", *rest], [*rest, "-i", "a.py"], [*rest, "--inventory=a.py"]):
        assert parse(["strongbox", name, *words]).params == wanted
    for wrong in (f"{name} b.py {' '.join(rest)} -i a.py", f"{command} -i"):
        assert (run(wrong).exit_code, run(wrong).stderr[:6]) == (1, "Usage:")


@pytest.mark.parametrize("error", ["InvalidTimestampException", "UnsupportedVersionException"])
def test_errors_after_an_upgrade_to_kafka_4_are_found(error):
    assert f"| `{error}`" in run(f"help --search {error}").stdout


def test_commands_and_deploys_are_searched():
    found = run("commands ROLLS back").stdout
    assert "deploys/migrate_to_kraft.py" in found and "strongbox" not in found
    assert run("commands xyzzy").exit_code == 1


@pytest.fixture
def pages(tmp_path, monkeypatch):
    for name, text in PAGES.items():
        (tmp_path / f"{name}.md").write_text(text)
    monkeypatch.setattr(manual, "_MANUAL", tmp_path)
    monkeypatch.setattr(manual, "_CHANGELOG", tmp_path / "changelog.txt")
    manual._CHANGELOG.write_text("# Changelog\n")


@pytest.mark.parametrize(
    ("asked", "page"),
    [
        ("topics-acls-quotas", "topics-acls-quotas"),
        ("ACLs", "topics-acls-quotas"),
        ("docs/Topics.md", "topics-acls-quotas"),
        ("disaster-recovery", "disaster-recovery"),
        ("Disaster Recovery", "disaster-recovery"),
        ("disaster_recovery", "disaster-recovery"),
        ("tls", "tls"),
    ],
)
def test_a_page_is_shown_by_any_of_its_names(pages, asked, page):
    shown = run(f"help {asked}")
    assert (shown.exit_code, shown.output.rstrip()) == (0, PAGES[page].rstrip())


@pytest.mark.parametrize(("section", "names"), manual.SECTION_NAMES.items())
def test_a_subject_within_a_page_is_shown_as_that_section(section, names):
    for name in names.split():
        shown = run(f"help {name}")
        assert shown.exit_code == 0
        assert re.findall(r"(?m)^## (.*)", shown.output) == [section[1]]


def test_pages_and_examples_are_listed():
    listed = run("help")
    assert listed.exit_code == 0
    assert re.search(r"^  settings +Settings$", listed.output, re.MULTILINE)
    assert listed.output.index("  tutorial ") < listed.output.index("  adopt ")
    assert "  examples/sign-by-acme\n" in listed.output
    assert "examples/sign-by-acme\n" in run("help examples").output


def test_a_search_shows_sections_with_a_matching_heading_first(pages):
    found = run("help --search acl")
    assert (found.exit_code, found.output.splitlines()) == (
        0,
        [
            "topics-acls-quotas: ACLs",
            "    # ACLs",
            "    ## Prefixed ACLs",
            "access: Listeners",
            "    # Listeners",
            "      The CA signs. A rolling restart follows; see ACLs.",
        ],
    )


@pytest.mark.parametrize(
    ("asked", "found"),
    [
        ("'ROLLING restart'", ["access"]),
        ("star end", ["topics-acls-quotas"]),
        ("-s CA", ["access"]),
        ("-s pre", ["topics-acls-quotas"]),
        ("-s failover", ["disaster-recovery"]),
        ("-s 'ing resta'", ["access"]),
        ("-s this", ["disaster-recovery"]),
        ('-s "Why doesn\'t my CA sign?"', ["access"]),
        ("-s 'Why won\u2019t it sign?'", ["access"]),
        ("-s 'restarted rolls'", ["access"]),
        ("-s signing listener", ["access"]),
        ("-s mirror failover xyzzy", ["disaster-recovery"]),
        ("mirror principal", []),
        ("'a.*'", []),
        ("../README", []),
    ],
)
def test_unknown_page_name_falls_back_to_a_search(pages, asked, found):
    shown = run(f"help {asked}")
    assert re.findall(r"^([\w-]+): ", shown.stdout, re.MULTILINE) == found
    is_search = asked.startswith("-s")
    assert shown.exit_code == (0 if is_search else 1)
    assert is_search or shown.stderr.startswith("strongbox: there is no page")


@pytest.mark.parametrize("asked", ["xyzzy", "'how do I mirror xyzzy?'", "'how do I?'"])
def test_a_search_without_a_result_fails(pages, asked):
    assert run(f"help -s {asked}").exit_code == 1


def test_a_section_is_found_by_the_words_of_its_index_entry(pages):
    assert run("help -s wildcard").exit_code == 1
    row = "| Grant many topics | [Wildcards](topics-acls-quotas.md#prefixed-acls) |"
    (manual._MANUAL / "index.md").write_text(f"# Index\n\n{row}\n")
    for asked in ("wildcard", "granting"):
        shown = run(f"help -s {asked}").output
        assert "    ## Prefixed ACLs\n" in shown and "    # ACLs\n" not in shown


def test_a_synonym_finds_a_section_after_the_word_itself(pages):
    (manual._MANUAL / "first.md").write_text("# Page\n\nUse a bastion.\n")
    (manual._MANUAL / "second.md").write_text("# Page\n\nUse a ProxyJump.\n")
    for asked, found in [("ProxyJump", ["second", "first"]), ("jump hosts", ["first", "second"])]:
        assert re.findall(r"(?m)^(\w+): ", run(f"help -s {asked}").output) == found
    assert run("help -s jump rope").exit_code == 1


@pytest.mark.parametrize("asked", ['a"b', "NEAR(acl", "acl* -x", "text:acl", "_", "^acl AND"])
def test_query_syntax_of_sqlite_is_only_text(pages, asked):
    shown = run(f"help -s -- {shlex.quote(asked)}")
    assert shown.exit_code == 0 or shown.stderr.startswith("strongbox: no page mentions")


def assert_only_the_search_needs_fts5(start):
    """*start* returns the exit code, the output and the errors of a command."""
    for line in ("help acls", "settings metrics_port"):
        code, _, errors = start(line)
        assert (code, errors) == (0, "")
    code, _, errors = start("help -s ProxyCommand bastion")
    (refusal,) = errors.splitlines()
    assert code == 1 and "needs SQLite with FTS5" in refusal


def test_python_without_sqlite_shows_pages_and_refuses_a_search():
    def start(line):
        setup = "import sys; sys.modules['_sqlite3'] = None"
        command = [sys.executable, "-c", f"{setup}; from strongbox.cli import main; main()"]
        done = subprocess.run(command + line.split(), capture_output=True, text=True, check=False)
        return done.returncode, done.stdout, done.stderr

    assert_only_the_search_needs_fts5(start)


def test_python_without_fts5_shows_pages_and_refuses_a_search(monkeypatch):
    class Connection(sqlite3.Connection):
        def execute(self, statement, *values):
            return super().execute(statement.replace("fts5", "missing"), *values)

    def start(line):
        result = run(line)
        return result.exit_code, result.stdout, result.stderr

    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Connection))
    assert_only_the_search_needs_fts5(start)


def test_a_phrase_as_it_was_typed_comes_before_its_words_in_another_order(pages):
    (manual._MANUAL / "first.md").write_text("# Page\n\nFull disk.\n")
    (manual._MANUAL / "second.md").write_text("# Page\n\nDisk full.\n")
    assert run("help -s 'disk full'").output.startswith("second: ")


def test_a_search_quotes_six_sections_and_names_the_other_pages(pages):
    for number in range(8):
        (manual._MANUAL / f"page{number}.md").write_text("# Page\n\nA needle.\n")
    shown = run("help -s needles").output
    assert shown.count("A needle.") == 6
    assert shown.endswith("also in: page6, page7\n")


@pytest.mark.parametrize(
    ("question", "page", "heading"),
    [
        ("renew client certificate", "client-setup", "Renew a bundle"),
        ("is it FIPS compliant?", "encryption", "What you may claim"),
        ("disk is full", "outages", "When a disk is full"),
        ("how do I add a broker?", "scaling", "Add a broker"),
        ("who deleted a topic?", "audit", "Search the audit log"),
        ("I lost the CA passphrase", "certificates", "Recover from lost CAs"),
        ("resetting consumer offsets", "operations", "Inspect and reset groups"),
    ],
)
def test_a_question_leads_first_to_the_section_that_answers_it(question, page, heading):
    first, second, *_ = run(f"help -s '{question}'").output.splitlines()
    assert (first.partition(":")[0], second.lstrip(" #")) == (page, heading)


@pytest.mark.parametrize("question", ["a developer left the company", "a contractor was fired"])
def test_offboarding_is_found_in_everyday_words(question):
    headings = re.findall(r"(?m)^    #+ (.*)", run(f"help -s '{question}'").output)
    assert "Offboard an operator" in headings[:3]


def test_most_new_questions_have_their_section_among_the_first_three():
    """A model wrote the questions without seeing the ranking. Do not tune the ranking to them."""
    questions = json.loads((PROJECT / "tests/data/search-questions.json").read_text())
    missed = []
    for item in questions:
        shown, page = [], ""
        for line in run(f"help -s {shlex.quote(item['q'])}").output.splitlines():
            if not line.startswith(" "):
                page = line.partition(":")[0]
            elif line.startswith("    #"):
                shown.append([page, line.lstrip(" #")])
        if not any(answer in shown[:3] for answer in item["answers"]):
            missed.append(item["q"])
    assert len(questions) - len(missed) >= 16, missed


def test_search_excerpt_of_a_long_passage_is_cut_around_the_match():
    cut = manual._excerpt_around_word(f"{'before ' * 50}Needle{' after' * 50}", "needle")
    assert re.fullmatch(r"… (before )+Needle( after)+ …", cut) and len(cut) <= 96


@pytest.mark.parametrize("path", sorted(PROJECT.glob("docs/examples/*")), ids=lambda it: it.name)
def test_example_file_is_printed_unchanged(path):
    for name in (path.name, f"examples/{path.name}", f"docs/examples/{path.name}"):
        assert run(f"help {name}").stdout_bytes == path.read_bytes()


def keys(words):
    return re.findall(r"^([a-z]\S*)$", run(f"settings {words}").stdout, re.MULTILINE)


@pytest.mark.parametrize(
    ("words", "first", "others"),
    [
        ("ACL", "access_acls", {"access_complete", "kafka_super_users"}),
        ("authority", "tls_ca_dir", {"tls_ca_days", "rotate_ca", "audit_siem_ca_file"}),
        ("ACCESS_RIGHTS", "access_acls", {"access_acls.NAME.produces"}),
        ("kafka_listeners", "kafka_listeners", {"kafka_listeners.NAME.provider.ca_file"}),
        ("pkcs12", "tls_store_type", set()),
    ],
)
def test_settings_are_found_by_any_name(words, first, others):
    found = keys(words)
    assert next(iter(found), None) == first
    assert others <= {*found}


def test_an_abbreviation_is_not_found_within_words():
    assert "tls_ca_dir" in keys("CA") and "move_cancel" not in keys("CA")


def test_settings_list_shows_types_and_defaults_in_inventory_syntax():
    rows = {item.key: item for row in list_setting_rows() for item in row.flatten()}
    for key, kind, default in (
        ("tls_key_type", '`"ec-p256"` or `"rsa-3072"`', '`"ec-p256"`'),
        ("tls_renew_fraction", "number", "`1/3`"),
        ("volumes_rotate", '`"machine"`, `"recovery"`, `"all"` or `"due"`', '`"machine"`'),
        ("kafka_client_tls_protocols", "list", '`["TLSv1.3", "TLSv1.2"]`'),
        ("metrics_port", "integer", "not set"),
        ("audit_describes", "boolean", "`False`"),
        ("connectors.NAME.class", "string", "required"),
    ):
        assert (rows[key].kind, rows[key].default) == (kind, default)
