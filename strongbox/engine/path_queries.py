"""Reads the state of paths and properties files on a host."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from strongbox.engine.current_host import require_fact
from strongbox.engine.fact_cache import (
    HostQuery,
    cached_probe_results,
    get_cached_or_query,
    make_probe_query,
    query_fresh_before_change,
)
from strongbox.engine.file_plan import (
    PathKind,
    PathState,
)
from strongbox.engine.host.path_probes import probe_paths
from strongbox.engine.host.text_file_probes import probe_properties_file


def make_paths_probe(paths: Sequence[str]) -> HostQuery[dict[str, PathState]]:
    nothing = dict.fromkeys(paths, PathState(PathKind.ABSENT))
    return make_probe_query(probe_paths, [*paths], on_new_host=nothing)


def make_properties_probe(file: str, names: Sequence[str]) -> HostQuery[dict[str, str]]:
    """Return the query for the named keys of a properties file; its result is empty without the
    file.
    """
    return make_probe_query(probe_properties_file, file, [*names], on_new_host={})


def get_path_states(
    paths: Sequence[str], now: bool = False, name: str = ""
) -> Mapping[str, PathState]:
    """Return the state of paths on a host, from any cached probe that covers them all.

    :param now: read them again, to decide on a change.
    :param name: the host; by default the current one.
    """
    if not now and (cached := _find_cached_path_states(paths, name)):
        return cached
    fetch = query_fresh_before_change if now else get_cached_or_query
    return require_fact(fetch(make_paths_probe(paths), name), ", ".join(paths[:3]))


def _find_cached_path_states(
    paths: Sequence[str], name: str = ""
) -> Mapping[str, PathState] | None:
    return next(
        (
            states
            for states in cached_probe_results(probe_paths, name)
            if states.keys() >= set(paths)
        ),
        None,
    )


def read_cached_paths_or_recheck(
    paths: Sequence[str], due: Callable[[Mapping[str, PathState]], object]
) -> Mapping[str, PathState]:
    """Return the cached state of paths on the host; if it shows that a change is needed, read it
    again to be sure.
    """
    cached = _find_cached_path_states(paths)
    return get_path_states(paths, now=True) if cached is None or due(cached) else cached
