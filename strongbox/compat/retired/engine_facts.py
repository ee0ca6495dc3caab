"""Retired from `strongbox.engine.facts`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from strongbox.compat.retired.inline_calls import OptionalCallFact
from strongbox.engine.facts import lines_with_prefix
from strongbox.engine.file_plan import PathKind, PathState
from strongbox.engine.host.path_probes import probe_paths
from strongbox.engine.host.text_file_probes import probe_properties_file, read_files_masking_secrets
from strongbox.engine.host_calls import HostCall, host_call


def marked_number(lines: Iterable[str], mark: str) -> int | None:
    return next((int(text) for text in lines_with_prefix(lines, mark) if text.isdecimal()), None)


_KINDS = {0o10: PathKind.FILE, 0o04: PathKind.DIRECTORY, 0o12: PathKind.LINK}


def parse_paths(lines: Sequence[str], paths: Iterable[str]) -> dict[str, PathState]:
    seen, text = {}, "\n".join(["", *lines, ""])
    for path in sorted(set(paths), key=len, reverse=True):
        before, found, after = text.partition(f"\n{path}\t")
        if not found:
            continue
        header, _, rest = after.partition("\n")
        text = f"{before}\n{rest}"
        if header == "-":
            seen[path] = PathState(PathKind.ABSENT)
            continue
        raw, owner, group, mode = header.split("\t")
        seen[path] = PathState(_KINDS.get(int(raw, 16) >> 12, PathKind.OTHER), owner, group, mode)
    digests = {name: digest for digest, _, name in (line.partition("  ") for line in lines)}
    for path, item in seen.items():
        if item.kind is PathKind.FILE:
            escaped = path.replace("\\", "\\\\").replace("\n", "\\n")
            digest = digests.get(escaped, "").removeprefix("\\")
            seen[path] = replace(item, sha256=digest)
    return seen


@dataclass(frozen=True)
class HostBase:
    missing_packages: tuple[str, ...]
    accounts: frozenset[str]

    def complete(self, accounts: Sequence[str]) -> bool:
        return not self.missing_packages and self.accounts >= set(accounts)


class PathStates(OptionalCallFact):
    def make_call(self, paths: Sequence[str]) -> HostCall[dict[str, PathState]]:
        return host_call(probe_paths, [*paths])


class TextContents(OptionalCallFact):
    def make_call(self, paths: Sequence[str]) -> HostCall[dict[str, list[str]]]:
        return host_call(read_files_masking_secrets, [*paths])


class Properties(OptionalCallFact):
    def make_call(self, file: str, names: Sequence[str]) -> HostCall[dict[str, str]]:
        return host_call(probe_properties_file, file, [*names])
