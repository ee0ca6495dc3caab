"""Caches the results of read-only queries to hosts for one pyinfra run.

The cache has no time limit. It is cleared when an operation changes any host, or the operator was
prompted. A cached result is only used to conclude that nothing needs changing: before a change, the
host is queried again.

Queries that are registered at the start of a run are sent in one command when the first of them is
needed.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, override

from gevent.lock import RLock
from pyinfra import host, inventory, state
from pyinfra.api.command import StringCommand
from pyinfra.api.exceptions import FactProcessError
from pyinfra.api.facts import FactBase
from pyinfra.api.state import BaseStateCallback
from pyinfra.context import ctx_state

from strongbox.engine.call_format import DEFAULT_LIMIT_S, CallPayload, HostCallError, parse_reply
from strongbox.engine.host.shell_command import run_shell
from strongbox.engine.host_calls import CallCommand, HostCall, host_call, try_calls
from strongbox.engine.probes import Probe, ProbeFact
from strongbox.engine.run_state import get_run_state
from strongbox.engine.ssh.connector import use_ssh_channel


@dataclass(frozen=True)
class HostQuery[T]:
    """A read-only query to a host: a pyinfra fact with its arguments.

    :param arguments: the fact's arguments; two queries with the same ones are equal.
    """

    fact: type[FactBase[T | None]]
    arguments: Mapping[str, Any] = field(repr=False)

    @property
    def call(self) -> HostCall[T]:
        """The call of a query from `make_call_query`, to make it without pyinfra's facts."""
        call: HostCall[T] = self.arguments["asked"]
        return call

    def run_on(self, host: Any, **options: Any) -> T | None:
        """Run the query on a host, bypassing the cache. Return None if the host did not respond.

        :param options: pyinfra's global arguments, such as ``_ignore_errors``.
        :raises HostCallError: with the reason, if a probe failed on the host.
        """
        use_ssh_channel(host)  # also in a deploy that has not called begin_deploy()
        answer: T | HostCallError | None = host.get_fact(self.fact, **self.arguments, **options)
        if isinstance(answer, HostCallError):
            reason = f"the probe {self.call} failed: {answer.reason}"
            raise HostCallError(reason, answer.kind, host.name)
        return answer


def make_probe_query[T](
    function: Callable[..., T], *arguments: Any, on_new_host: T, limit_s: int = DEFAULT_LIMIT_S
) -> HostQuery[T]:
    """Return a query that calls a function on a host and has its return value as the result.

    :param on_new_host: the result to assume for a new host, which has no Python yet.
    """
    return make_call_query(Probe(function, arguments, on_new_host, limit_s=limit_s))


def make_call_query[T](call: HostCall[T]) -> HostQuery[T]:
    """Return the query that makes a call, which must change nothing."""
    return HostQuery(ProbeFact, {"asked": call, "_stdin": CallPayload((call,))})


@dataclass(frozen=True)
class _CacheEntry:
    query: HostQuery[Any]
    answer: Any
    step: object  # the operation in which it was read


@dataclass
class _FactCache:
    """The cached results of queries to hosts during one run, by host name.

    :param changing: the last pyinfra operation that changed a host. Nothing is cached while it
        runs, as a result could be from before or after the change.
    :param prompts: the number of prompts that the operator may have seen. When it changes, the
        cache is emptied.
    """

    of: dict[str, list[_CacheEntry]] = field(default_factory=dict)
    expected: dict[str, Sequence[HostQuery[Any]]] = field(default_factory=dict)
    added: dict[str, list[HostQuery[Any]]] = field(default_factory=dict)
    locks: dict[str, RLock] = field(default_factory=dict)
    changed: bool = False
    changing: object = None
    prompts: int = 0

    def find(self, name: str, query: HostQuery[Any]) -> _CacheEntry | None:
        return next((item for item in self.of.get(name, ()) if item.query == query), None)

    def store(self, name: str, query: HostQuery[Any], answer: Any) -> None:
        if answer is None or (self.changed and self.changing == _current_operation_hash()):
            return
        others = [item for item in self.of.get(name, ()) if item.query != query]
        self.of[name] = [*others, _CacheEntry(query, answer, _current_operation_hash())]


def _current_operation_hash() -> object:
    return host.executing_op_hash


def _get_fact_cache() -> _FactCache:
    """Return the run's cache of host query results, emptied if the run may have paused at a prompt
    since its last use.
    """
    run = get_run_state()
    if _FactCache not in run.parts:
        state.add_callback_handler(_CacheInvalidator())  # type: ignore[no-untyped-call]
    cache = run.get_part(_FactCache)
    # pyinfra prompts before it executes a plan, and before it goes on without a failed host. With
    # -y it does neither; the second is still counted, which only costs a fresh read.
    has_shown_plan = state.is_executing and state.check_for_changes and not run.is_plan_hidden
    prompts = len(state.failed_hosts) + has_shown_plan
    if prompts != cache.prompts:
        cache.of.clear()
        cache.prompts = prompts
    return cache


class _CacheInvalidator(BaseStateCallback):
    """Clears the cache after operations that do not call `clear_fact_cache`, such as pyinfra's own
    in a deploy.
    """

    @staticmethod
    def operation_end(of: Any, operation: str) -> None:
        done = (ops[operation].operation_meta for ops in of.ops.values() if operation in ops)
        if any(item.executed for item in done):
            _get_fact_cache().of.clear()

    @staticmethod
    def operation_host_success(_state: Any, of: Any, operation: str, _retries: int = 0) -> None:
        # a nested operation: the outer one would end too late
        if of.executing_op_hash != operation:
            _get_fact_cache().of.clear()


def register_prefetch_queries(*queries: HostQuery[Any]) -> None:
    """Register the read-only queries that the run will send to the current host before any change,
    so that one command runs them all.
    """
    _get_fact_cache().expected[host.name] = queries


def add_to_next_prefetch(*queries: HostQuery[Any]) -> None:
    """Have the current host's next command for registered queries run these too, once."""
    _get_fact_cache().added.setdefault(host.name, []).extend(queries)


def prefetch_calls(name: str, *calls: HostCall[Any]) -> None:
    """Make read-only calls now, in one process with the probes of `add_to_next_prefetch`, and cache
    their results for `get_prefetched`. A call that fails is left to its reader, who repeats it.

    :raises HostCallError: if the process reached its time limit, which must not pass twice.
    """
    cache = _get_fact_cache()
    calls = (*calls, *_extract_probes(cache.added.pop(name, [])))
    deadline = time.monotonic() + max(call.limit_s for call in calls)
    for call, result in zip(calls, try_calls(inventory.get_host(name), *calls), strict=True):
        if not isinstance(result, HostCallError):
            cache.store(name, make_call_query(call), result)
        elif time.monotonic() >= deadline:
            raise result


def get_prefetched[T](call: HostCall[T], name: str) -> T | None:
    """Return a call's result if it was prefetched and no host has changed since; otherwise None."""
    is_in_run = ctx_state.isset()  # type: ignore[no-untyped-call]
    entry = _get_fact_cache().find(name, make_call_query(call)) if is_in_run else None
    return entry.answer if entry else None


def get_cached_or_query[T](query: HostQuery[T], name: str = "") -> T | None:
    """Return a query's cached result, or run the query if there is none. None means it could not be
    read.

    :param name: the host; by default the current one.
    """
    name = name or host.name
    cache = _get_fact_cache()
    with cache.locks.setdefault(name, RLock()):
        if (entry := cache.find(name, query)) is None and not cache.changed:
            _prefetch_registered_queries(name, query, cache)
            entry = cache.find(name, query)
        if entry is None:
            return query_uncached(query, name)
    answer: T | None = entry.answer
    return answer


def query_fresh_before_change[T](query: HostQuery[T], name: str = "") -> T | None:
    """Return a host query's result, reading it again unless it was read during the current pyinfra
    operation.

    While pyinfra is only planning, any cached result is used. None means that it could not be read.
    """
    name = name or host.name
    entry = _get_fact_cache().find(name, query)
    if not state.is_executing or entry is None or entry.step == _current_operation_hash():
        return get_cached_or_query(query, name)
    return query_uncached(query, name)


def peek_cached_result[T](query: HostQuery[T]) -> T | None:
    """Return the current host's cached result of a query, or None. It never contacts the host."""
    entry = _get_fact_cache().find(host.name, query)
    return entry.answer if entry else None


def cached_probe_results[T](function: Callable[..., T], name: str = "") -> list[T]:
    """Return all of a host's cached results of a probe function, whatever its arguments were.

    :param name: the host; by default the current one.
    """
    entries = _get_fact_cache().of.get(name or host.name, ())
    return [
        entry.answer
        for entry in entries
        for probe in _extract_probes([entry.query])
        if probe.function is function
    ]


def clear_fact_cache() -> None:
    """Discard all cached results. Every operation that is about to change a host must call this."""
    if state.is_executing:
        cache = _get_fact_cache()
        cache.of.clear()
        cache.changed, cache.changing = True, _current_operation_hash()


def query_uncached[T](query: HostQuery[T], name: str) -> T | None:
    """Run a query on the named host now, and cache the result. None means it could not be read."""
    answer = query.run_on(inventory.get_host(name))
    _get_fact_cache().store(name, query, answer)
    return answer


def _prefetch_registered_queries(name: str, query: HostQuery[Any], cache: _FactCache) -> None:
    """If a query was registered for prefetching, run all of the host's registered, uncached queries
    in one command and cache the results.
    """
    expected = cache.expected.get(name, ())
    missing = [item for item in expected if cache.find(name, item) is None]
    if query not in missing:
        return
    missing += cache.added.pop(name, [])
    if len(missing) > 1:
        payload = CallPayload([_as_call(item)[0] for item in missing])
        use_ssh_channel(inventory.get_host(name))
        results = inventory.get_host(name).get_fact(BatchedQueries, queries=missing, _stdin=payload)
        for item, answer in zip(missing, results or (), strict=False):
            cache.store(name, item, answer)


def _extract_probes(queries: Sequence[HostQuery[Any]]) -> list[Probe[Any]]:
    return [item.arguments["asked"] for item in queries if item.fact is ProbeFact]


def _as_call(query: HostQuery[Any]) -> tuple[HostCall[Any], FactBase[Any] | None]:
    """Return the call that runs a query, and the fact that parses a shell command's output."""
    if query.fact is ProbeFact:
        return query.call, None
    fact = query.fact()
    command = StringCommand(fact.command(**query.arguments)).get_raw_value()
    return host_call(run_shell, command, ""), fact


class BatchedQueries(FactBase[list[Any] | None]):
    """The pyinfra fact that runs several queries in one process.

    An incomplete or unparsable result becomes None. That query is later run alone, and reports why.

    + queries: probes, and facts that are shell commands
    """

    @override
    def command(self, queries: Sequence[HostQuery[Any]]) -> StringCommand:
        self.calls, self.facts = zip(*map(_as_call, queries), strict=True)
        return CallCommand(*self.calls)

    @override
    def process(self, output: list[str]) -> list[Any] | None:
        results = parse_reply(self.calls, output)
        return results and [*map(_parse_batched_result, self.facts, results, strict=True)]


def _parse_batched_result(fact: FactBase[Any] | None, result: Any) -> Any:
    if isinstance(result, HostCallError):
        return None
    try:
        return fact.process(result.stdout.removesuffix("\n").split("\n")) if fact else result
    except FactProcessError:
        return None
