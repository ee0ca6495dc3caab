"""Test files do not import each other, so changing one affects no other."""

import re

from lab.state import PROJECT

IMPORT_OF_TEST_FILE = re.compile(
    r"^ *(from|import) tests[\w.]*\.test_\w+|^ *from tests[\w.]* import (\([^)]*|.*)\btest_\w+",
    re.MULTILINE,
)


def test_no_module_imports_from_a_test_file():
    importers = [
        str(path.relative_to(PROJECT))
        for path in (PROJECT / "tests").rglob("*.py")
        if IMPORT_OF_TEST_FILE.search(path.read_text())
    ]
    assert importers == [], "move the shared code into tests/support"
