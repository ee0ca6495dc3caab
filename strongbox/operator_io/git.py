"""Asks Git about the operator's files, keeps secrets out of its commits, and state in them."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import click

from strongbox.operator_io.child_process import run_until_exit
from strongbox.operator_io.errors import OperatorError
from strongbox.operator_io.limited_read import read_file
from strongbox.operator_io.text import abbreviate, escape_controls
from strongbox.operator_io.tracked_content import is_safe_to_track

IGNORE_FILE = ".gitignore"
#: The folder in which the manual tells operators to keep passwords.
SECRETS = "secrets"
_LIMIT_S = 60
# Names of leftovers and of keys, which a rule may well ignore in any folder.
_NOT_STATE = re.compile(r"[.#].*|.*(~|\.(bak|jks|key|old|orig|p12|pfx|tmp))|Thumbs\.db")


class GitError(OperatorError):
    """Git is missing, or gave no answer."""


def find_work_tree(path: Path) -> Path | None:
    """Return the root of the repository that a path is in. This needs no Git."""
    path = Path(os.path.realpath(path))
    return next((it for it in (path, *path.parents) if os.path.lexists(it / ".git")), None)


def run_git(root: Path, *words: str | Path, stdin: bytes = b"", ok: Sequence[int] = (0,)) -> bytes:
    """Run Git in a work tree, and return its output.

    :raises GitError: unless it exits with one of *ok*.
    """
    # Git gets neither the CA passphrase nor the GIT_DIR of a hook.
    kept = ("PATH", "HOME", "XDG_CONFIG_HOME", "SUDO_UID", "GIT_CONFIG_")
    environment = {key: value for key, value in os.environ.items() if key.startswith(kept)}
    try:
        done = run_until_exit(
            ["git", *words], cwd=root, env=environment, stdin=stdin, timeout=_LIMIT_S
        )
    except OSError as error:
        reason = error.strerror
    except subprocess.TimeoutExpired:
        reason = f"no answer within {_LIMIT_S} s"
    else:
        if done.returncode in ok:
            return done.stdout
        reason = os.fsdecode(done.stderr).partition("\n")[0] or f"exit code {done.returncode}"
    raise GitError(f"git failed ({reason}): make `git status` work in {root}")


def refuse_tracked_secrets(folder: Path, paths: Iterable[Path], only_warn: bool = False) -> None:
    """Raise if the repository of *folder* has one of the files, or one below them, in clear text.

    No ignore rule applies to such a file. It also raises if Git fails.
    """
    root, paths = find_work_tree(folder), [*paths]
    if not root or not (inside := _resolve_below(root, paths)):
        return
    try:
        names = sorted({*map(os.path.relpath, _list_tracked_secrets(root, inside, paths))})
    except GitError as error:
        problem = f"could not check that Git tracks no secret: {error}"
        if not only_warn:
            raise GitError(problem) from None
        _warn(problem)
        return
    if not names:
        return
    command = ["git", "rm", "-f", "--cached", "--", *names]
    if root != find_work_tree(Path()):
        command = ["git", "-C", str(root), *command[1:5], *map(os.path.abspath, names)]
    problem = (
        f"Git tracks {abbreviate(names)}, where secrets are kept: run `{shlex.join(command)}`, "
        "and replace each secret that was committed (see `strongbox help backup`)"
    )
    if not only_warn:
        raise OperatorError(problem)
    _warn(problem)


def _list_tracked_secrets(
    root: Path, paths: Collection[Path], declared: Iterable[Path]
) -> Iterator[Path]:
    """:param declared: paths that hold a secret, whatever their names suggest."""
    named = {Path(os.path.realpath(it)) for it in declared}
    listing = run_git(root, "--literal-pathspecs", "ls-files", "--stage", "-z", "--", *paths)
    for line in os.fsdecode(listing).split("\0")[:-1]:
        details, _, name = line.partition("\t")
        (mode, blob, _), path = details.split(), root / name
        if not mode.startswith("100"):  # 100: a regular file
            continue
        # An empty file counts: `git commit -a` would take what is written to it.
        is_small = int(run_git(root, "cat-file", "-s", blob)) < 1 << 24  # unlike a heap dump
        content = run_git(root, "cat-file", "blob", blob) if is_small else b""
        if not is_safe_to_track(path, content, is_declared=path in named):
            yield path


def ignore_secrets(folder: Path, paths: Iterable[Path]) -> None:
    """Make Git ignore the files and folders that it would commit with *folder*, or else warn.

    The clone's own exclude file is tried first, as a changed ``.gitignore`` would stop the
    ``git pull --rebase`` with which a pipeline saves new key backups.
    """
    root, folder = find_work_tree(folder), folder.resolve()
    if not root and not os.path.lexists(folder / IGNORE_FILE):
        return
    inside = _resolve_below(root or folder, paths)
    exposed = left = [it for it in inside if not _has_own_rule(it, root or folder)]
    if root and exposed:
        with suppress(OperatorError):  # a rule beside the file needs no Git
            exposed = left = _list_exposed(root, exposed)
            if exposed:
                name = os.fsdecode(run_git(root, "rev-parse", "--git-path", "info/exclude"))
                append_rules(root / name[:-1], [_format_rule(it, root) for it in exposed])
                left = _list_exposed(root, exposed)
    for path in exposed:
        name = os.path.relpath(path)
        try:
            if path in left:
                append_rules(path.parent / IGNORE_FILE, [_format_rule(path, path.parent)])
        except OperatorError as error:
            _warn(f"Git would commit {name}: {error}")
            continue
        fix = "run `strongbox new .`" if name == SECRETS else f"list it in {IGNORE_FILE}"
        _warn(
            f"Git did not ignore {name}, and now does: commit the rule in {IGNORE_FILE}"
            if path in left
            else f"Git did not ignore {name}, and now does in this clone: for all clones, {fix}"
        )


def warn_of_ignored_files(folder: Path, paths: Iterable[Path], is_new: bool = False) -> None:
    """Warn if Git would leave out one of the files, or one below them, that other clones need.

    :param is_new: also warn of a whole folder in a ``.gitignore``, which later counts as a choice.
    """
    root = find_work_tree(folder)
    if not root or not (inside := _resolve_below(root, filter(os.path.exists, paths))):
        return
    with suppress(GitError, OSError):  # the check for tracked secrets reports that Git fails
        if found := dict(_list_ignored_files(root, inside, is_new)):
            names = [*map(os.path.relpath, found)]
            command = ["git", "add", "-f", "--", *names]
            if root != find_work_tree(Path()):
                command = ["git", "-C", str(root), *command[1:4], *map(str, found)]
            _warn(
                f"Git ignores {abbreviate(names)}, which other clones need: change the rule at "
                f"{abbreviate(sorted({*found.values()}))}, or run `{shlex.join(command)}`"
            )


def _list_ignored_files(
    root: Path, paths: Sequence[Path], is_new: bool
) -> Iterator[tuple[Path, str]]:
    """Yield each untracked file that is ignored by accident, with the place of its rule."""
    options = ("-z", "--others", "--ignored", "--exclude-standard")
    listing = run_git(root, "--literal-pathspecs", "ls-files", *options, "--", *paths)
    if not (files := [root / name for name in os.fsdecode(listing).split("\0")[:-1]]):
        return
    folders = {it: it if it.is_dir() else it.parent for it in paths}
    rules = _find_ignore_rules(root, {*files, *folders.values()} - {root})
    for path, folder in folders.items():
        source = rules[folder][0] if folder in rules else Path()
        if not is_new and source.name == IGNORE_FILE and source.is_relative_to(root):
            continue
        for file in (it for it in files if it.is_relative_to(path) and it in rules):
            source, line = rules[file]
            is_local = source.is_relative_to(path)  # strongbox's rule for this clone's own files
            is_other = file != path and _NOT_STATE.fullmatch(file.name)
            if not (is_local or is_other or _may_be_private_key(file)):
                yield file, f"{source}:{line}"


def _find_ignore_rules(root: Path, paths: Iterable[Path]) -> dict[Path, tuple[Path, str]]:
    """Return the file and line number of the rule that ignores each path, if one does."""
    asked = b"".join(bytes(path) + b"\0" for path in paths)
    output = run_git(root, "check-ignore", "-v", "-z", "--stdin", stdin=asked, ok=(0, 1))
    fields = os.fsdecode(output).split("\0")[:-1]
    matches = (fields[start : start + 4] for start in range(0, len(fields), 4))
    return {
        Path(name): (root / source, line)
        for source, line, rule, name in matches
        if not rule.startswith("!")
    }


def _may_be_private_key(file: Path) -> bool:
    with suppress(OSError), file.open("rb") as opened:
        return bool(re.search(rb"PRIVATE KEY-----|AGE-SECRET-KEY-", opened.read(1 << 20)))
    return True


def add_attributes(folder: Path, rules: Sequence[str]) -> bool:
    """Append the lines that a folder's ``.gitattributes`` lacks, or warn. Return if it changed."""
    file = folder / ".gitattributes"
    try:
        lines = read_rules(file).splitlines()
        if missing := [rule for rule in rules if os.fsencode(rule) not in lines]:
            append_rules(file, missing)
    except OperatorError as error:
        _warn(f"Git may change line endings in {folder}: {error}")
        return False
    return bool(missing)


def _resolve_below(root: Path, paths: Iterable[Path]) -> list[Path]:
    """Return the real paths that are below *root*, and not below one another."""
    real = {it for it in map(Path, map(os.path.realpath, paths)) if root in it.parents}
    return sorted(it for it in real if real.isdisjoint(it.parents))


def _list_exposed(root: Path, paths: Sequence[Path]) -> list[Path]:
    """Return the files that Git would add, and the folders from which it would add any."""
    files = {
        path: {path / "any", *path.rglob("*")} if _is_folder(path) else {path} for path in paths
    }
    asked = b"".join(bytes(file) + b"\0" for group in files.values() for file in group)
    output = run_git(root, "check-ignore", "--no-index", "-z", "--stdin", stdin=asked, ok=(0, 1))
    ignored = {*map(Path, os.fsdecode(output).split("\0"))}
    return [path for path in paths if files[path] - ignored]


def _is_folder(path: Path) -> bool:
    return path.is_dir() or (path.name == SECRETS and not path.exists())


def _format_rule(path: Path, base: Path) -> str:
    name = re.sub(r"[\\*?\[ ]", r"\\\g<0>", str(path.relative_to(base)))
    return f"/{name}{'/' if _is_folder(path) else ''}"


def _has_own_rule(path: Path, root: Path) -> bool:
    """Whether the path or a parent is excluded in the nearest ignore file, which overrides all."""
    return any(
        has_rule(it.parent / IGNORE_FILE, rule)
        for it in (path, *path.parents)
        if root in it.parents
        for rule in (_format_rule(it, it.parent), f"*{it.suffix}", "*")
    )


def has_rule(file: Path, rule: str) -> bool:
    """Whether an ignore file has exactly this rule, and no later one that could undo it."""
    with suppress(OperatorError):
        for line in reversed(re.split(rb"\r?\n", read_rules(file))):
            if line == os.fsencode(rule) or line.startswith(b"!"):
                return line == os.fsencode(rule)
    return False


def read_rules(file: Path) -> bytes:
    """Return the content of an ignore file, which may be missing.

    :raises OperatorError: if Git would not read it.
    """
    try:
        if file.is_symlink():
            raise OperatorError(f"{file} is a link, which Git does not follow: make it a copy")
        content = read_file(file) if file.exists() else b""
    except OSError as error:
        raise OperatorError(f"{file}: {error.strerror}: make it a readable file") from None
    if b"\0" in content:
        raise OperatorError(f"{file} is in an encoding that Git does not read: save it as UTF-8")
    return content


def append_rules(file: Path, rules: Sequence[str]) -> None:
    """Add lines to the end of an ignore file, where they override the others."""
    content = read_rules(file)
    end = b"\r\n" if b"\r\n" in content else b"\n"
    lines = ([b""] if content[-1:] not in (b"", b"\n") else []) + [*map(os.fsencode, rules)]
    try:
        file.parent.mkdir(exist_ok=True)
        with file.open("ab") as opened:
            opened.write(end.join(lines) + end)
    except OSError as error:
        raise OperatorError(f"{file}: {error.strerror}: make it writable") from None


def _warn(text: str) -> None:
    click.echo(f"warning: {escape_controls(text)}", err=True)
