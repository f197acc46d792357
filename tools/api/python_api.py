"""Lists the public API of the imported mobula package, and checks recorded features against it.

A feature is a module (``mobula.dag``), a name in a module or class (``mobula.dag:DAGNode.execute``), or a name with the
parameters that it takes (``mobula:get(refs, *, timeout=)``). The package is imported and not parsed, because many of
its names exist only at run time.
"""

from __future__ import annotations

import ast
import enum
import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from inspect import Parameter
from pathlib import Path
from types import MethodType, ModuleType

_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_NAMED = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_FEATURE = re.compile(r"([\w.]+)(?::([\w.]+))?(?:\((.*)\))?")
_SPECIAL_METHODS = frozenset(
    f"__{name}__"
    for name in (
        "call iter next len getitem setitem contains enter exit aiter anext await aenter aexit add and or invert"
    ).split()
)
# Two versions gave different names to one parameter. Both names are accepted, and they share a position.
_SYNONYMS = {
    "mobula.ray.tune.utils:flatten_dict": frozenset({"dt", "nested"}),
    "mobula.util.multiprocessing:AsyncResult": frozenset({"refs", "batches"}),
}


def features(package: str = "mobula") -> list[str]:
    """Returns the features of every module of the package whose name has no part that starts with an underscore."""
    modules = {name: importlib.import_module(name) for name in _module_names(package)}
    # A module may put another package in its place, as mobula.ray.cloudpickle does. That package's API is not ours.
    offered = {module: _own_names(module) for name, module in modules.items() if module.__name__ == name}
    # A module with a __getattr__ cannot list its names, so it is asked for every name that some other module has.
    known = {(name, id(getattr(module, name))) for module, names in offered.items() for name in names}
    for module, names in offered.items():
        if "__getattr__" in vars(module):
            names |= {name for name in {name for name, _ in known} if (name, id(getattr(module, name, known))) in known}
    lines = list(modules)
    described: dict[int, object] = {}  # An object with several names is described once. The values keep the ids in use.
    for module, names in offered.items():
        for name in sorted(names):
            value = getattr(module, name)
            path = f"{module.__name__}:{name}"
            if id(value) in described or not _is_from(value, package):
                lines.append(path)
            else:
                described[id(value)] = value
                lines += _describe(path, value, package)
    return sorted(lines)


def problem(feature: str) -> str | None:
    """Returns why a program that uses the feature no longer works, or None if it works."""
    parts = _FEATURE.fullmatch(feature)
    if parts is None:
        raise ValueError(f"{feature!r} is not a feature")
    module, path, parameters = parts.groups()
    try:
        value: object = importlib.import_module(module)
        for name in path.split(".") if path else ():
            if not hasattr(value, name) and name in _fields(value):
                return None
            value = getattr(value, name)
    except (ImportError, AttributeError):
        return "it is gone"
    if parameters is None:
        return None
    if not callable(value):
        return "it cannot be called"
    now = _parameters(value)
    return (
        None
        if now is None
        else _incompatibility(_parse(parameters), now, _SYNONYMS.get(f"{module}:{path}", frozenset()))
    )


def _module_names(package: str) -> list[str]:
    root = Path(importlib.import_module(package).__path__[0])
    paths = (file.relative_to(root.parent).with_suffix("").parts for file in root.rglob("*.py"))
    names = {".".join(parts).removesuffix(".__init__") for parts in paths}
    names = {name for name in names if "._" not in name}
    if (root / "ray" / "_library.py").exists():  # Ray's module paths for the libraries have no files.
        library = importlib.import_module(f"{package}.ray._library")
        names |= {
            declared
            for name in sorted(names)
            if name.startswith(f"{package}.ray.")
            for declared in library.modules(name)
        }
    return sorted(
        (name for name in names if "._" not in name), key=lambda name: (".ray" in name, name.count("."), name)
    )


def _own_names(module: ModuleType) -> set[str]:
    """Returns the names that a module exports or defines.

    A name that it merely imports for its own use is not public.
    """
    names = set(getattr(module, "__all__", ()))
    # One of Ray's module paths computes its list, which may include what its source imports.
    if "__all__" not in vars(module):
        names = {name for name in names if not _is_standard(name, getattr(module, name, None))}
    file = vars(module).get("__file__")
    for statement in ast.parse(Path(file).read_text()).body if file else ():
        match statement:
            case (
                ast.FunctionDef(name=name)
                | ast.AsyncFunctionDef(name=name)
                | ast.ClassDef(name=name)
                | ast.AnnAssign(target=ast.Name(id=name))
            ):
                names.add(name)
            case ast.Assign(targets=[ast.Name(id=name)], value=value) if not ast.unparse(value).startswith(
                ("TypeVar(", "ParamSpec(")
            ):
                names.add(name)
    return {name for name in names if not name.startswith("_") and hasattr(module, name)}


def _is_from(value: object, package: str) -> bool:
    return (inspect.isclass(value) or inspect.isfunction(value)) and value.__module__.partition(".")[0] == package


def _is_standard(name: str, value: object) -> bool:
    """Reports whether a name is that of a standard module, or of a standard type that annotations use."""
    if inspect.ismodule(value):
        return name in sys.stdlib_module_names
    return any(
        vars(importlib.import_module(home)).get(name, name) is value
        for home in ("__future__", "collections.abc", "typing")
    )


def _fields(value: object) -> set[str]:
    """Returns the attributes that a class declares for its instances."""
    return (
        {name for base in value.__mro__ for name in inspect.get_annotations(base)} if inspect.isclass(value) else set()
    )


def _describe(path: str, value: object, package: str) -> Iterator[str]:
    parameters = _parameters(value)
    yield path if parameters is None else f"{path}({_format(parameters)})"
    if not inspect.isclass(value):
        return
    own = [base for base in value.__mro__ if _is_from(base, package)]
    for name in sorted({name for base in own for name in (*vars(base), *inspect.get_annotations(base))}):
        # A class may have a member of Ray's only to raise an AttributeError that explains its absence. That member is
        # no feature.
        offered = hasattr(value, name) or name in _fields(value)
        if offered and (not name.startswith("_") or name in _SPECIAL_METHODS):
            member = getattr(value, name, None)
            parameters = _parameters(member) if inspect.isfunction(member) or inspect.ismethod(member) else None
            yield f"{path}.{name}" if parameters is None else f"{path}.{name}({_format(parameters)})"


def _parameters(value: object) -> list[Parameter] | None:
    """Returns the parameters of a callable. Its ``self`` cannot be passed by name."""
    if not callable(value):
        return None
    if isinstance(value, enum.EnumType):  # From Python 3.12 on, its signature leaves out arguments that it takes.
        value = MethodType(type(value).__call__, value)
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:  # A class whose constructor is written in C has no signature.
        return None
    return [p.replace(kind=Parameter.POSITIONAL_ONLY) if p.name == "self" else p for p in parameters]


def _format(parameters: list[Parameter]) -> str:
    bare = [
        p.replace(annotation=Parameter.empty, default=Parameter.empty if p.default is Parameter.empty else None)
        for p in parameters
    ]
    return str(inspect.Signature(bare))[1:-1].replace("=None", "=")


def _parse(text: str) -> list[Parameter]:
    function = eval(f"lambda {text.replace('=', '=None')}: None")
    return list(inspect.signature(function).parameters.values())


def _incompatibility(before: list[Parameter], now: list[Parameter], synonyms: frozenset[str]) -> str | None:
    """Returns a call that the old parameters allowed and the new ones refuse, or None if there is none."""
    kinds = {p.kind for p in now}
    positional = [p for p in now if p.kind in _POSITIONAL]
    named = {p.name for p in now if p.kind in _NAMED}
    always_given: set[str] = set()
    for index, old in enumerate(before):
        if old.kind in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD) and old.kind not in kinds:
            return f"it no longer takes {old}"
        if old.kind in _NAMED and old.name not in named and Parameter.VAR_KEYWORD not in kinds:
            return f"it no longer takes {old.name}="
        new = old.name
        if old.kind in _POSITIONAL and index < len(positional):
            new = positional[index].name
        if old.kind in _POSITIONAL and index >= len(positional) and Parameter.VAR_POSITIONAL not in kinds:
            return f"it no longer takes {old.name} by position"
        if old.kind is Parameter.POSITIONAL_OR_KEYWORD and new != old.name and {new, old.name} != synonyms:
            return f"{new} has the position that {old.name} had"
        if old.default is Parameter.empty:
            always_given.add(new)
    for p in now:
        if p.kind in (*_POSITIONAL, *_NAMED) and p.default is Parameter.empty and p.name not in always_given:
            return f"it now requires {p.name}"
    return None
