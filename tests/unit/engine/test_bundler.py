"""The Python code that is bundled and sent to hosts as source text."""

import ast
import re
from collections import Counter
from importlib.util import find_spec
from pathlib import Path

import pytest
import vermin

from strongbox.custody.backend_base import list_boot_unwrap_modules
from strongbox.engine import bundler
from strongbox.engine.bundler import bundle_definitions, bundle_program
from strongbox.roles.volumes.boot.files import PIN_MODULES
from tests.support.engine.bundler import PACKAGE, SENT, STANDALONE

OLDEST = (3, 9)


@pytest.mark.parametrize("path", SENT, ids=lambda path: str(path.relative_to(PACKAGE)))
def test_bundled_modules_have_no_conflicting_top_level_names(path):
    text = bundle_program(path)
    names = Counter[str]()
    whole = ast.parse(text)
    for node in whole.body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            names[node.name] += 1
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names.update(
                item.id for target in targets for item in ast.walk(target)
                if isinstance(item, ast.Name)
            )  # fmt: skip
    assert [name for name, count in names.items() if count > 1] == []
    imported = {
        alias.name for node in whole.body if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
    }  # fmt: skip
    assert imported & names.keys() == set()
    if path in STANDALONE:  # in other modules, host calls select functions by name
        used = {node.id for node in ast.walk(whole) if isinstance(node, ast.Name)}
        assert names.keys() <= used, "it holds functions or classes that it does not need"


def test_call_gets_only_the_definitions_that_it_needs():
    text = bundle_definitions(PACKAGE / "engine/host/path_probes.py", frozenset({"sha256_of_file"}))
    assert "def open_nofollow" in text and "import hashlib" in text
    assert "def probe_paths" not in text and "class PathState" not in text


def test_module_of_another_project_is_sent_whole(tmp_path):
    (tmp_path / "own.py").write_text('"""Own."""\nTABLE = {}\nTABLE["a"] = 1\n')
    assert 'TABLE["a"] = 1' in bundle_definitions(tmp_path / "own.py", frozenset({"TABLE"}))


@pytest.mark.parametrize("path", SENT, ids=lambda path: str(path.relative_to(PACKAGE)))
def test_host_module_has_no_side_effect_that_a_call_would_lose(path):
    for node in ast.parse(path.read_text()).body:
        match node:
            case ast.Assign(targets):
                assert all(isinstance(it, ast.Name | ast.Tuple) for it in targets)
            case ast.If(condition):
                assert ast.unparse(condition) == "__name__ == '__main__'"
            case ast.Expr(value):
                assert isinstance(value, ast.Constant)
            case _:
                assert isinstance(
                    node,
                    ast.Import | ast.ImportFrom | ast.FunctionDef | ast.ClassDef | ast.AnnAssign,
                )


# The modules that are installed on hosts that unlock their volumes at boot.
MODULES = [
    *list_boot_unwrap_modules("kms_unwrap_on_host", "kms_requests", "https"),
    *list_boot_unwrap_modules("kmip.custody", "kmip.wire"),
    *list_boot_unwrap_modules("vault.custody", "vault.client"),
    *PIN_MODULES,
]


@pytest.fixture(scope="module")
def distinct_code():
    """The program of each of `SENT`. An imported function or class stays in only one of them."""
    seen = {it for path in SENT for it in bundler._split_statements(path)}
    programs = {}
    for path in SENT:
        text = bundle_program(path)
        for statement in bundler._imported_statements(path):
            if re.search("(?m)^(def|class) ", statement.text) and statement.text in text:
                if statement in seen:
                    text = text.replace(statement.text, "", 1)
                seen.add(statement)
        programs[path] = text
    return programs


@pytest.mark.parametrize(
    "sent", [*SENT, *dict.fromkeys(MODULES)], ids=lambda sent: str(sent).rpartition("strongbox")[2]
)
def test_host_code_needs_no_python_newer_than_the_oldest_supported(sent, distinct_code):
    """The analysis is static, so it misses changes in behaviour, such as a socket's exceptions."""
    is_module = isinstance(sent, str)
    text = Path(find_spec(sent).origin).read_text() if is_module else distinct_code[sent]
    ast.parse(text, feature_version=OLDEST)  # vermin misses some newer syntax
    config = vermin.Config()
    config.set_parse_comments(False)  # no comment may exempt a line
    found = vermin.visit(text, config)
    _, python3 = found.minimum_versions()
    assert python3 is None or python3 <= OLDEST, found.output_text()
