"""Writes a cluster folder's CI pipeline: a script with the steps, and the file that runs it."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from strongbox.operator_io import atomic_write, git
from strongbox.operator_io.limited_read import read_file
from strongbox.workflows.new import folder_template

#: Where each service looks for its pipeline.
PIPELINES = {"github": ".github/workflows/kafka.yml", "gitlab": ".gitlab-ci.yml"}
_TEMPLATES = Path(__file__).parent / "templates"
# In each template. Raise it when existing folders must update their pipeline.
_VERSION = b"# strongbox pipeline version 6"


def write_pipeline(folder: Path, service: str) -> Iterator[str]:
    """Write the pipeline's files that are missing, and yield a line about each file."""
    for name, template in (("ci/run", "ci-run"), (PIPELINES[service], f"ci-{service}.yml")):
        target, content = folder / name, (_TEMPLATES / template).read_bytes()
        if not target.exists():
            target.parent.mkdir(parents=True, exist_ok=True)
            atomic_write.write_atomically(target, content, 0o644)
            yield f"added {name}"
        elif read_file(target) == content:
            yield f"{name} is up to date"
        else:
            yield f"{name} has other content, and is kept: compare it with {_TEMPLATES / template}"


def describe_pipeline_problems(folder: Path) -> Iterator[str]:
    """Yield a line for each reason why the folder's pipeline, if any, needs attention."""
    paths = (folder / name for name in ("ci/run", *PIPELINES.values()))
    texts = {str(path.relative_to(folder)): read_file(path) for path in paths if path.is_file()}
    generated = {name: text for name, text in texts.items() if b"strongbox help ci" in text}
    if outdated := [name for name, text in generated.items() if _VERSION not in text]:
        services = "|".join(
            [service for service, name in PIPELINES.items() if name in generated] or PIPELINES
        )
        yield (
            "the pipeline is of an earlier release, which can bypass approvals and let "
            f"certificates expire unnoticed: delete {' and '.join(outdated)}, run `strongbox new . "
            f'--ci {services}`, and follow "Update a pipeline" in `strongbox help ci`'
        )
    root = git.find_work_tree(folder)
    if generated.keys() - {"ci/run"} and root and root != folder.resolve():
        yield (
            f"CI services look for a pipeline only in the repository's root, {root}: give "
            f"{folder.name} a repository of its own"
        )


def find_renewal_pipeline_problems() -> list[str] | None:
    """Return what is wrong with the folder's pipeline; None if it has none that renews."""

    def has_renewal(name: str) -> bool:
        return Path(name).is_file() and b"renew" in read_file(Path(name))

    if not (has_renewal("ci/run") and any(map(has_renewal, PIPELINES.values()))):
        return None
    problems = [*describe_pipeline_problems(Path.cwd())]
    if not folder_template.names_a_package(Path.cwd()):
        problems.append(
            "requirements.txt names no package, so the pipeline cannot install strongbox: add its "
            "wheel or git+URL@COMMIT (see `strongbox help upgrade-strongbox`)"
        )
    return problems
