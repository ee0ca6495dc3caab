"""The map of long tests is complete, and selects the tests that a change affects."""

import ast
import re
import tomllib
from fnmatch import fnmatchcase

import pytest

from lab.state import PROJECT
from tests.runner import changes, long, selection

MAP = selection.load(PROJECT)
FILES = changes.list_files(PROJECT)
SOURCES = {path: (PROJECT / path).read_text() for path in FILES if fnmatchcase(path, "tests/*.py")}


def test_the_rules_name_exactly_the_long_tests():
    long_files = {
        path
        for path, text in SOURCES.items()
        if "/test_" in path
        and re.search(
            r"^from tests\.support\.execution(\.thorough | import .*thorough)", text, re.M
        )
    }
    # Their fixture has a long case for Kafka 4.
    long_files |= {path for path in SOURCES if path.startswith("tests/machine/brokers/test_")}
    assert MAP.tests == long_files | {"make lab", "make vagrant"}


def test_the_map_lists_as_shared_exactly_the_files_that_use_the_shared_cluster():
    assert MAP.shared == {
        path
        for path, text in SOURCES.items()
        if path.startswith("tests/lab/test_")
        and re.search(r"^def test_\w+\([^)]*\bcluster\b", text, re.M)
        and not re.search(r"^def cluster\(", text, re.M)
    }


def test_the_map_names_the_program_of_each_long_file_that_can_be_skipped_as_a_whole():
    """Otherwise the file fails in a fresh Debian, as a long run in which no test ran."""
    conditions = {
        (path, ast.unparse(call.args[0]))
        for path in MAP.tests & SOURCES.keys()
        if "pytestmark" in SOURCES[path]
        for statement in ast.parse(SOURCES[path]).body
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets) == "pytestmark"
        for call in ast.walk(statement)
        if isinstance(call, ast.Call) and ast.unparse(call.func) == "pytest.mark.skipif"
    }
    false_in_ci = ("os.geteuid() != 0", "not THOROUGH", "not java_compiles()")
    assert {it for it in conditions if it[1] not in false_in_ci} == {
        (path, f"not shutil.which({program!r})") for path, program in MAP.needs.items()
    }


def test_every_job_has_an_estimate_and_every_estimate_a_job(monkeypatch):
    monkeypatch.chdir(PROJECT)
    jobs = [*long._select_parts(MAP, []), *long._list_make_jobs(MAP)]
    assert {job.name for job in jobs} | {*MAP.ci} == MAP.minutes.keys()
    assert min(MAP.minutes.values()) > 0


def test_estimates_are_sorted():
    names = [*tomllib.loads((PROJECT / selection.MAP_FILE).read_text())["minutes"]]
    assert names == sorted(names)


def test_a_group_has_only_files_that_share_a_cluster_and_are_in_no_other_job():
    brokers = {path for path in SOURCES if path.startswith("tests/machine/brokers/test_")}
    for files in (set(selection._expand([job])) for job in MAP.minutes if "{" in job):
        assert files <= MAP.shared or files <= brokers
        assert not files & MAP.needs.keys()  # the runner leaves out only whole jobs
    listed = selection._expand(MAP.minutes)
    assert len(listed) == len(set(listed))


def test_every_pattern_matches_a_file():
    patterns = {pattern for rule in MAP.rules for pattern in rule.patterns}
    unused = {it for it in patterns if not any(fnmatchcase(path, it) for path in FILES)}
    assert unused == set()


def test_every_source_file_is_in_a_rule():
    # That rule covers whole folders, and shows only that their code can run on Python 3.9.
    rules = [it for it in MAP.rules if it.tests != ("tests/machine/test_oldest_python.py",)]
    unmapped = [
        path
        for path in FILES
        if path.startswith(("strongbox/", "lab/", "deploys/"))
        and not path.endswith(("/__init__.py", "/py.typed"))
        and not any(rule.matches(path) for rule in rules)
    ]
    assert unmapped == []


@pytest.mark.parametrize(
    ("changed", "test"),
    [
        ("strongbox/roles/connect/templates/worker.properties.j2", "tests/lab/test_bank.py"),
        ("strongbox/java/connect/RestGate.java", "tests/machine/test_connect.py"),
        ("strongbox/roles/controller/host/controller_probes.py", "tests/lab/test_kraft.py"),
        ("strongbox/roles/volumes/boot/unlock_key_server.py", "tests/lab/test_volumes_boot.py"),
        ("lab/image.py", "make vagrant"),
        ("lab/uml.py", "make lab"),
        ("tests/lab/test_adopt.py", "tests/lab/test_adopt.py"),
        ("tests/support/databases/postgres.py", "tests/lab/test_database.py"),
        ("tests/data/Mirror.java", "tests/machine/test_mirrormaker.py"),
    ],
)
def test_changed_source_file_selects_the_long_test_mapped_to_it(changed, test):
    assert test in MAP.select([changed], SOURCES)


@pytest.mark.parametrize(
    "changed", ["README.md", "docs/audit.md", "tests/unit/services/test_restart_order.py"]
)
def test_a_change_that_no_long_test_depends_on_selects_nothing(changed):
    assert MAP.select([changed], SOURCES) == set()


def test_test_helpers_select_their_users_also_indirectly():
    sources = {
        "tests/lab/middle.py": "from tests import (\n    other,\n    helper,\n)",
        "tests/lab/test_indirect.py": "from tests.lab.middle import thing",
        "tests/lab/test_by_name.py": 'SCRIPT = HERE / "helper.py"',
        "tests/lab/test_unrelated.py": "from tests.helpers import helper",
        "tests/unit/test_elsewhere.py": "",
    }
    assert selection.find_dependents(["tests/helper.py"], sources) == {
        "tests/helper.py",
        "tests/lab/middle.py",
        "tests/lab/test_indirect.py",
        "tests/lab/test_by_name.py",
    }
    in_lab = {path for path in sources if path.startswith("tests/lab/")}
    conftest = "tests/lab/conftest.py"
    assert selection.find_dependents([conftest], sources) == {conftest, *in_lab}
