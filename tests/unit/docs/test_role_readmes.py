"""Each role's README comes from its code. Running this module rewrites them."""

import ast
import re
import tempfile
import textwrap
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

from strongbox.cli.setting_rows import list_role_settings
from strongbox.engine.file_plan import ManagedFile
from strongbox.inventory.cluster import ROLES
from strongbox.services.role import ServiceHostRole
from strongbox.wiring import get_host_context
from strongbox.wiring.host_roles import build_host_roles
from strongbox.workflows.verify.verification_inputs import list_all_checks
from tests.support.wiring.clusters import CLUSTERS, declare_cluster

PROJECT = Path(__file__).resolve().parents[3]
FOLDER = PROJECT / "strongbox/roles"
NAMES = sorted(path.parent.name for path in FOLDER.glob("*/__init__.py"))
DOCS = "../../../docs"
ROLE_OF_UNIT = {
    "kafka": "kafka",
    "kafka-controller": "controller",
    "kafka-connect": "connect",
    "zookeeper": "zookeeper",
}
FOOTER = (
    "This page is generated from the code by `python -m tests.unit.docs.test_role_readmes`.\n"
    "See also [all roles](../../../roles/README.md)."
)


def wrap(text, indent=""):
    return textwrap.fill(
        text, 100, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def role_of(module_name):
    found = re.match(r"strongbox\.roles\.(\w+)", module_name)
    return found and found[1]


def describe_purpose(role):
    """Return the package's docstring, with links to the modules that it names."""
    docstring = ast.get_docstring(ast.parse((FOLDER / role / "__init__.py").read_text()))
    linked = re.sub(r"`([\w./]+\.(?:py|yaml|java))`", r"[`\1`](\1)", docstring)
    return [wrap(paragraph) for paragraph in linked.split("\n\n")]


def describe_settings(role):
    paragraphs = []
    for settings in ROLES:
        if role_of(settings.__module__) == role or settings.prefix == role:
            prefix = settings.prefix
            keys = ", ".join(f"`{row.key}`" for row in list_role_settings(settings))
            paragraphs.append(wrap(f"[{prefix}]({DOCS}/settings.md#{prefix}): {keys}"))
    return paragraphs or ["None of its own."]


def format_step_name(node):
    """Return a string or f-string as a plan prints it, with an ellipsis for each variable."""
    if isinstance(node, ast.Constant):
        return str(node.value)
    if isinstance(node, ast.JoinedStr):
        return "".join(map(format_step_name, node.values))
    return "…"


def list_named_steps(tree):
    """Return each step's name, with the operation that it calls."""
    steps = []
    calls = [node for node in ast.walk(tree) if isinstance(node, ast.Call)]
    for call in sorted(calls, key=lambda call: call.lineno):
        for keyword in call.keywords:
            name = format_step_name(keyword.value) if keyword.arg == "name" else ""
            if ": " in name and not name.startswith("wait for all hosts"):
                steps.append((name, ast.unparse(call.func).rpartition(".")[2]))
    return list(dict.fromkeys(steps))


def list_operations(tree):
    return [
        node.name
        for node in tree.body
        if isinstance(node, ast.FunctionDef)
        and any(ast.unparse(item).startswith("operation(") for item in node.decorator_list)
    ]


def describe_steps(role):
    rows, operations = [], {}
    for path in sorted((FOLDER / role).rglob("*.py")):
        source = path.read_text()
        if "name=" not in source and "@operation(" not in source:
            continue
        tree, file = ast.parse(source), path.relative_to(FOLDER / role)
        rows += [(name, operation, file) for name, operation in list_named_steps(tree)]
        operations |= dict.fromkeys(list_operations(tree), file)

    paragraphs = []
    if rows:
        lines = ["| Name in the plan | Operation | Added in |", "|---|---|---|"]
        lines += [f"| {name} | `{call}` | [`{file}`]({file}) |" for name, call, file in rows]
        paragraphs.append("\n".join(lines))
    in_table = {operation for _, operation, _ in rows}
    others = [f"[`{name}`]({file})" for name, file in operations.items() if name not in in_table]
    if others:
        paragraphs.append(wrap(f"Operations whose step is named elsewhere: {', '.join(others)}."))
    if role in ROLE_OF_UNIT.values():
        paragraphs.append(
            wrap(
                "The steps that configure, start and restart a service are the same for all "
                "services: see [`services/lifecycle.py`](../../services/lifecycle.py)."
            )
        )
    return paragraphs or ["None of its own."]


def list_sample_host_roles(folder):
    for release, groups, settings in CLUSTERS.values():
        cluster = declare_cluster(folder, release, groups, settings)
        for group in groups:
            yield from build_host_roles(get_host_context(cluster, f"{group}1"))


@cache
def list_files_by_role():
    paths = defaultdict(set)
    with tempfile.TemporaryDirectory() as folder:
        for host_role in list_sample_host_roles(Path(folder)):
            role = role_of(type(host_role).__module__)
            if isinstance(host_role, ServiceHostRole):
                role = ROLE_OF_UNIT[host_role.unit]
            paths[role] |= {item.path for item in host_role.files if isinstance(item, ManagedFile)}
            paths["tls"] |= {f"{base}.*" for base in host_role.stores}
    return paths


def describe_files(role):
    paths = sorted(list_files_by_role()[role])
    if not paths:
        return ["It declares none. Its steps may write some."]
    introduction = (
        "It declares these on the hosts of two sample clusters, one with ZooKeeper and one with "
        "KRaft, with metrics and unlocking at boot. Other settings, and its steps, may add more."
    )
    return [wrap(introduction), "\n".join(f"- `{path}`" for path in paths)]


def defines_check(source, check_id):
    definition = rf'(define_check\(|Check\(|_ID =|_CHECK =)\s*"{re.escape(check_id)}"'
    return f'"{check_id}"' in source and re.search(definition, source)


@cache
def list_checks_by_role():
    """A check belongs to the role whose source defines it."""
    checks = defaultdict(list)
    sources = {
        role: "".join(path.read_text() for path in (FOLDER / role).rglob("*.py")) for role in NAMES
    }
    for check in list_all_checks():
        for role, source in sources.items():
            if defines_check(source, check.id):
                checks[role].append(check)
    return checks


def describe_checks(role):
    checks = list_checks_by_role()[role]
    if not checks:
        return ["None of its own."]
    ids = ", ".join(f"`{check.id}`" for check in checks)
    return [wrap(f"{ids}. [Checks]({DOCS}/checks.md) says what each one tests.")]


def render_readme(role):
    parts = [
        f"# The role {role}",
        *describe_purpose(role),
        "## Settings",
        *describe_settings(role),
        "## Steps",
        *describe_steps(role),
        "## Files on the host",
        *describe_files(role),
        "## Checks",
        *describe_checks(role),
        FOOTER,
    ]
    return "\n\n".join(parts) + "\n"


@pytest.mark.parametrize("role", NAMES)
def test_readme_of_a_role_is_current(role):
    written = (FOLDER / role / "README.md").read_text()
    assert written == render_readme(role), f"run python -m {__name__}"


@pytest.mark.parametrize("role", NAMES)
def test_readme_of_a_role_names_the_first_module_and_links_to_existing_files(role):
    written = (FOLDER / role / "README.md").read_text()
    assert "Start with [`" in written
    targets = re.findall(r"\]\(([^)#]+)", written)
    assert [target for target in targets if not (FOLDER / role / target).exists()] == []


def test_every_check_is_in_one_readme_or_in_the_workflow():
    listed = [check.id for checks in list_checks_by_role().values() for check in checks]
    index = (PROJECT / "roles/README.md").read_text()
    assert "strongbox/workflows/verify/" in index
    workflow = (PROJECT / "strongbox/workflows/verify").glob("*.py")
    source = "".join(path.read_text() for path in workflow)
    listed += [check.id for check in list_all_checks() if defines_check(source, check.id)]
    assert sorted(listed) == [check.id for check in list_all_checks()]


if __name__ == "__main__":
    for name in NAMES:
        (FOLDER / name / "README.md").write_text(render_readme(name))
