"""Every function that is called on hosts gets wrong, oversized and truncated replies.

The functions are found in the source, and their replies are generated from their return types.
"""

import builtins
import json
import symtable
from collections.abc import Mapping
from dataclasses import dataclass, fields, is_dataclass
from enum import Enum
from functools import cache
from pathlib import Path
from pkgutil import resolve_name
from types import NoneType, SimpleNamespace, UnionType
from typing import Annotated, Literal, Union, get_args, get_origin, get_type_hints, is_typeddict

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyinfra.connectors.util import CommandOutput, OutputLine

from strongbox.engine.call_codec import MAX_REPLY_BYTES
from strongbox.engine.call_format import CallPayload, HostCallError
from strongbox.engine.host.probe_dispatcher import END
from strongbox.engine.host_calls import HostCall
from tests.support.execution.preloaded import run_preloaded
from tests.support.execution.thorough import examples

PROJECT = Path(__file__).parents[3]
#: A value that is invalid at every position of every reply type.
MISFIT = [[[[[[{"misfit": [{}]}]]]]]]
SCALARS = {
    NoneType: st.none(),
    bool: st.booleans(),
    int: st.integers(1, 1000),
    float: st.floats(0, 1000),
    str: st.sampled_from(["a", "b", "aa", "ab", "ba", "bb"]),
    bytes: st.just({"$bytes": "AP8="}),
}


_FIND = (PROJECT / "tests/support/source_scans/called_functions.py").read_text()
FUNCTIONS = [*map(resolve_name, run_preloaded(_FIND).split())]
every_function = pytest.mark.parametrize("function", FUNCTIONS, ids=lambda it: it.__name__)


@cache
def values_of(hint):
    """Return a strategy for the JSON form of a type. `Any` and untyped containers have none."""
    origin, arguments = get_origin(hint), get_args(hint)
    if hint in SCALARS:
        return SCALARS[hint]
    if origin is Annotated:
        return values_of(arguments[0])
    if origin is Literal:
        return st.sampled_from(arguments)
    if origin in (Union, UnionType):
        return st.one_of(*map(values_of, arguments))
    if origin is tuple and arguments[-1] is not Ellipsis:
        return st.tuples(*map(values_of, arguments)).map(list)
    if origin and issubclass(origin, Mapping):
        return st.dictionaries(*map(values_of, arguments), min_size=1, max_size=1)
    if origin:
        return st.lists(values_of(arguments[0]), min_size=1, max_size=1)
    if issubclass(hint, Enum):
        return st.sampled_from([item.value for item in hint])
    hints = get_type_hints(hint)
    if is_dataclass(hint):
        return st.fixed_dictionaries({it.name: values_of(hints[it.name]) for it in fields(hint)})
    if is_typeddict(hint):
        return st.fixed_dictionaries({name: values_of(it) for name, it in hints.items()})
    assert hasattr(hint, "_fields"), f"{hint} says nothing about what a host may send"
    return st.tuples(*map(values_of, hints.values())).map(list)


def replace_one_part(value, draw):
    """Return a JSON value with itself, or one value inside it, replaced by `MISFIT`."""
    is_container = isinstance(value, list | dict) and value and "$bytes" not in value
    if not is_container or draw(st.integers(0, 4)) == 4:
        return MISFIT
    key = draw(st.sampled_from([*value] if isinstance(value, dict) else range(len(value))))
    changed = value.copy()
    changed[key] = replace_one_part(value[key], draw)
    return changed


def receive(function, text):
    lines = OVERSIZED_LINES if text is OVERSIZED else text.split("\n")
    output = CommandOutput([OutputLine("stdout", line) for line in lines])
    host = SimpleNamespace(name="kafka2", run_shell_command=lambda *_, **__: (True, output))
    return HostCall(function, ()).run_on(host)


def reply(value):
    return f"{json.dumps({'answer': value})}\n{END}"


def assert_refused(function, text, why):
    with pytest.raises(HostCallError, match=f"^kafka2: {why}") as raised:
        receive(function, text)
    assert str(raised.value).isprintable() and len(str(raised.value)) < 400


def test_discovery_finds_host_functions_however_they_are_called():
    names = {function.__name__ for function in FUNCTIONS}
    assert {"probe_paths", "probe_start_logs", "run_shell"} <= names


@every_function
def test_the_source_that_is_sent_defines_the_function_and_what_it_uses(function):
    sources, _ = CallPayload([HostCall(function, ())]).sources_and_calls
    source = json.loads(sources)[function.__module__]
    assert f"def {function.__name__}(" in source
    scopes = [symtable.symtable(source, "sent", "exec")]
    for scope in scopes:
        scopes += scope.get_children()
    used = {it.get_name() for scope in scopes for it in scope.get_symbols() if it.is_global()}
    defined = {it.get_name() for it in scopes[0].get_symbols() if it.is_local()}
    assert used - defined - {*dir(builtins), "__conditional_annotations__"} == set()


@every_function
@examples(6, most=100)
@given(data=st.data())
def test_a_wrong_or_truncated_reply_is_one_error(function, data):
    value = data.draw(values_of(get_type_hints(function)["return"]))
    whole = reply(value)
    try:
        receive(function, whole)
    except HostCallError as error:
        assert "Value error" in str(error), "only a class's own rule may reject the right type"
    wrong = reply(replace_one_part(value, data.draw))
    assert_refused(function, wrong, "unexpected output(?!.*Value error)")
    cut = whole[: data.draw(st.integers(0, len(whole) - 1))]
    assert_refused(function, cut, "the reply is incomplete")
    assert_refused(function, f"{whole}\n{whole}", "the reply is incomplete")
    if len(cut) < whole.index("\n"):
        assert_refused(function, f"{cut}\n{END}", "unexpected output")


OVERSIZED = reply("x" * MAX_REPLY_BYTES)
OVERSIZED_LINES = OVERSIZED.split("\n")  # once, as that copies 32 MiB
MALFORMED = [
    "null", "[]", "{}", '{"problem": 1}', '{"answer": NaN}', '{"answer": {"$bytes": 1}}',
    '{"answer": {"$bytes": "?"}}', "\x1b[2J", "[" * 100_000, f'{{"answer": {"9" * 5000}}}',
]  # fmt: skip


@every_function
def test_an_oversized_or_malformed_reply_is_one_error(function):
    assert_refused(function, OVERSIZED, "the reply is larger than 32 MiB$")
    for line in MALFORMED:
        assert_refused(function, f"{line}\n{END}", "unexpected output")


def text() -> str: ...


@pytest.mark.parametrize(
    ("sent", "received"),
    [
        (r'"\u001b[A\u001B\u009b\b"', r"\x1b[A\x1b\x9b\x08"),
        ('"\x9b\\ra\\u000Db"', r"\x9b\ra\rb"),
        (r'"a\r\n\tb \\b \\\u001b"', "a\r\n\tb \\b \\\\x1b"),
    ],
)
def test_terminal_controls_in_a_result_are_escaped(sent, received):
    assert receive(text, f'{{"answer": {sent}}}\n{END}') == received


@dataclass
class Estimate:
    names: dict[str, list[str]]
    seconds: float


def estimate() -> Estimate: ...


@pytest.mark.parametrize(
    "value",
    [
        {"names": {"a": [{"$bytes": "G1sySg=="}]}, "seconds": 1},
        {"names": {}, "seconds": "NaN"},
        {"names": {}, "seconds": "inf"},
    ],
)
def test_type_conversion_cannot_introduce_control_characters_or_nan(value):
    assert_refused(estimate, reply(value), "unexpected output")
