"""Record the Python API of a release, or compare the current code with such a record.

    python -P tests/unit/compat/released_api.py record CHECKOUT > tests/data/released/api/NAME.txt
    python -P tests/unit/compat/released_api.py compare < tests/data/released/api/NAME.txt

In a record, each module's path is followed by indented lines of ``NAME KIND [PARAMETER ...]``. This
runs in a separate process, because pyinfra monkey-patches the standard library.
"""

import ast
import dis
import enum
import inspect
import sys
import typing
from contextlib import suppress
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

VALUE_KINDS = (bool, int, float, str, bytes)
#: For each kind of released object, the other kinds that are compatible replacements.
SUBSTITUTES = {"function": {"class"}, "type": {"class"}, "float": {"int"}, "class": {"exception"}}


def bound_names(scope):
    for node in scope.body:
        if isinstance(node, ast.Assign | ast.AnnAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                if isinstance(target, ast.Name | ast.Tuple):
                    yield from (it.id for it in ast.walk(target) if isinstance(it, ast.Name))
        elif isinstance(node, ast.FunctionDef | ast.ClassDef):
            yield node.name


def kind_of(value):
    if value is None:
        return "None"
    if isinstance(value, typing.TypeVar) or typing.get_origin(value):
        return "type"
    if isinstance(value, type):
        return "exception" if issubclass(value, BaseException) else "class"
    if isinstance(value, enum.Enum):
        return "value"
    if callable(value):
        return "function"
    return next((kind.__name__ for kind in VALUE_KINDS if isinstance(value, kind)), "value")


def signature_of(value):
    """Return the signature by which calls are bound, or None if it has none of its own."""
    if isinstance(value, type) and (
        issubclass(value, enum.Enum) or getattr(value, "_is_protocol", False)
    ):
        return None
    try:
        return inspect.signature(value)
    except (TypeError, ValueError):
        return None


def format_parameters(value, skip=0):
    """Return words like ``host /  name port= * wait=``: `=` marks a default."""
    signature = signature_of(value)
    if signature is None:
        return ["?"]
    words = []
    for item in [*signature.parameters.values()][skip:]:
        if item.kind is item.VAR_POSITIONAL:
            words.append("*args")
        elif item.kind is not item.VAR_KEYWORD:
            if item.kind is item.KEYWORD_ONLY and not {"*", "*args"} & {*words}:
                words.append("*")
            name = "_" if item.kind is item.POSITIONAL_ONLY else item.name
            words.append(name + ("" if item.default is item.empty else "="))
    return words


def is_field(owner, name):
    return any(name in vars(base).get("__annotations__", ()) for base in owner.__mro__)


def is_set_by_constructor(owner, name):
    constructor = inspect.unwrap(owner.__init__)
    steps = dis.get_instructions(constructor) if inspect.isfunction(constructor) else ()
    return any(step.opname == "STORE_ATTR" and step.argval == name for step in steps)


def describe_member(owner, name):
    member = inspect.getattr_static(owner, name, None)
    if inspect.isfunction(member) and not is_field(owner, name):
        return ["method", *format_parameters(member, skip=1)]
    if isinstance(member, classmethod | staticmethod):
        return ["function", *format_parameters(getattr(owner, name))]
    return ["attribute"]


def record(folder):
    sys.path.insert(0, str(folder))
    for path in sorted([*folder.glob("strongbox/**/*.py"), *folder.glob("roles/**/*.py")]):
        parts = path.relative_to(folder).with_suffix("").parts
        is_template = parts[1] == "project" and (len(parts) > 3 or parts[2] == "config")
        is_alias_table = parts[1] == "compat" and parts[2] != "retired"
        is_private = any(part.startswith("_") and part != "__init__" for part in parts)
        if is_template or is_alias_table or is_private or "templates" in parts:
            continue
        module = import_module(".".join(parts).removesuffix(".__init__"))
        assert Path(module.__file__).resolve() == path.resolve()
        print(module.__name__)
        tree = ast.parse(path.read_text())
        classes = {node.name: node for node in tree.body if isinstance(node, ast.ClassDef)}
        for name in dict.fromkeys(bound_names(tree)):
            if name.startswith("_") or name not in vars(module):
                continue
            kind = kind_of(value := getattr(module, name))
            is_callable = kind in ("function", "class", "exception")
            print("", name, kind, *(format_parameters(value) if is_callable else ()))
            for member in dict.fromkeys(bound_names(classes[name])) if name in classes else ():
                if not member.startswith("_") and isinstance(value, type):
                    print("", f"{name}.{member}", *describe_member(value, member))


def compare_positions(signature, released):
    """Raise TypeError if a positional argument now binds to another released parameter."""
    for position, name in enumerate(signature.parameters):
        if name in released and released.index(name) != position:
            raise TypeError(f"{name} is argument {position + 1}, was {released.index(name) + 1}")


def bind_released_calls(function, words, *instance):
    """Raise TypeError unless the shortest and longest calls bind, by position and by name."""
    if words == ["?"] or (signature := signature_of(function)) is None:
        return
    if isinstance(function, partial) and not function.keywords:
        return bind_released_calls(function.func, words, *function.args, *instance)
    if inspect.ismethod(function):
        return bind_released_calls(function.__func__, words, function.__self__, *instance)
    method = function.__init__ if isinstance(function, type) else function
    if diverted := getattr(method, "released", None):  # see former_members.CALLS
        is_released_call, load = diverted
        with suppress(TypeError):
            for target in (is_released_call, load()):
                bind_released_calls(target, words, *instance, *["self"] * (method is not function))
            return
    if method is not function and hasattr(method, "today"):  # see accepts_former_args
        return bind_released_calls(method, words, "self")
    split = next((n for n, word in enumerate(words) if word.startswith("*")), len(words))
    translate = getattr(function, "today", None)  # see accepts_former_args
    for chosen in ([word for word in words if not word.endswith("=")], words):
        first = [word.strip("=") for word in words[:split] if word in chosen]
        last = [word.strip("=") for word in words[split + 1 :] if word in chosen]
        calls = [(first + ["more"] * ("*args" in words), last)]
        for given, named in calls if "_" in first else [*calls, ([], first + last)]:
            call = (*instance, *given), dict.fromkeys(named)
            if inspect.isfunction(translate):
                call = translate(*call[0], **call[1])
            signature.bind(*call[0], **call[1])
    if not inspect.isfunction(translate):
        names = [word.strip("=") for word in words[:split]]
        compare_positions(signature, [None] * len(instance) + names)


def find_difference(module, path, kind, words):
    name, _, member = path.partition(".")
    try:
        value = getattr(import_module(module), name)
        if not member:
            found = kind_of(value)
            if found != kind and found not in SUBSTITUTES.get(kind, ()):
                return f"is {found}, was {kind}"
            if kind in ("function", "class", "exception"):
                bind_released_calls(value, words)
        elif kind != "attribute":
            method = getattr(value, member)
            if not callable(method):
                return f"is an attribute, was {kind}"
            is_unbound = kind == "method" and not inspect.ismethod(method)
            is_static = isinstance(inspect.getattr_static(value, member, None), staticmethod)
            bind_released_calls(method, words, *(["self"] if is_unbound and not is_static else []))
        elif not is_field(value, member) and not is_set_by_constructor(value, member):
            getattr(value, member)
    except (ImportError, AttributeError, TypeError) as error:
        return str(error)
    return None


def compare(lines):
    compared = set()  # most lines are the same in several records
    for line in lines:
        if not line.startswith(" "):
            module = line.strip()
            if module not in sys.modules and not find_spec(module):
                print(f"{module} (module): is gone")
            continue
        if (module, line) in compared:
            continue
        compared.add((module, line))
        path, kind, *words = line.split()
        if difference := find_difference(module, path, kind, words):
            print(f"{module} {path}: {difference}")


if __name__ == "__main__":
    import pyinfra_cli  # noqa: F401

    record(Path(sys.argv[2])) if sys.argv[1] == "record" else compare(sys.stdin)
