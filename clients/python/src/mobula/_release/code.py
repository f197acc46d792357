"""Finds and names the classes and functions of a release in the memory of this process."""

from __future__ import annotations

import gc
import os
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from types import FrameType, FunctionType, ModuleType
from typing import Any, NamedTuple

from cloudpickle import cloudpickle

_PARTS_MAX = 200_000
"""How many objects `reached_from` examines. Code may capture any amount of data."""
_DECORATED = {"ActorClass": "_class", "RemoteFunction": "_function"}
"""The classes of what ``remote`` returns, and the attribute that has the original."""


class Name(NamedTuple):
    """The name of a class or a function."""

    module: str
    qualified: str

    @property
    def is_local(self) -> bool:
        """Whether a function has defined it, or it is a lambda. Different code may then have the same name."""
        return "<" in self.qualified

    @property
    def path(self) -> str:
        """The qualified name without the enclosing functions."""
        return self.qualified.rpartition("<locals>.")[2]

    @property
    def last(self) -> str:
        """The name without the enclosing classes and functions."""
        return self.qualified.rpartition(".")[2]


def name_of(code: Any) -> Name:
    """Returns the name of a class or a function. It is the same in the driver and in a worker."""
    qualified = code.__qualname__
    if isinstance(code, type) and "." not in qualified:
        methods = (member.__qualname__ for member in vars(code).values() if type(member) is FunctionType)
        qualified = name_from_methods(qualified, methods) or qualified
    return Name(str(code.__module__), qualified)


def name_from_methods(name: str, methods: Iterable[str]) -> str | None:
    """Returns the qualified name of a class, which cloudpickle drops, from the qualified names of its methods."""
    owners = (method.rpartition(".")[0] for method in methods)
    return max((owner for owner in owners if owner.rpartition(".")[2] == name), key=len, default=None)


def is_code(value: object) -> bool:
    """Reports whether a value is a class or a function. Unlike `isinstance`, it does not wake a lazy proxy."""
    return type(value) is FunctionType or issubclass(type(value), type)


def is_by_value(code: Any) -> bool:
    """Reports whether a class, a function or a module is pickled with its code."""
    return getattr(code, "__module__", None) != "builtins" and not cloudpickle._should_pickle_by_reference(code)


def undecorated(value: Any) -> Any:
    """Returns the class or function that ``remote`` has decorated, and any other value unchanged."""
    kind = type(value)
    if kind.__name__ in _DECORATED and package_of(str(kind.__module__)) == "mobula":
        return vars(value).get(_DECORATED[kind.__name__])
    return value


def reached_from(root: type) -> list[Any]:
    """Lists the classes and functions that are pickled by value together with a class. The nearest come first."""
    found: list[Any] = []
    seen: dict[int, object] = {id(root): root}
    queue: deque[Any] = deque([root])
    while queue:
        part = queue.popleft()
        if is_code(part) or type(part) is ModuleType:
            if not is_by_value(part):
                continue
            if is_code(part):
                found.append(part)
        for inner in _parts_of(part):
            if gc.is_tracked(inner) and id(inner) not in seen and (len(seen) < _PARTS_MAX or is_code(inner)):
                seen[id(inner)] = inner
                queue.append(inner)
    return found


def _parts_of(part: Any) -> list[object]:
    kind = type(part)
    if kind is FunctionType:
        own = [p for p in gc.get_referents(part) if p is not part.__globals__ and p is not part.__builtins__]
        return [*map(part.__globals__.get, cloudpickle._extract_code_globals(part.__code__)), *own]
    if issubclass(kind, type):
        return [kind, *part.__bases__, *vars(part).values()]
    if kind is FrameType:
        return []
    inner = undecorated(part)
    return [kind, *gc.get_referents(part)] if inner is part else [inner]


def without_drafts(found: list[Any]) -> list[Any]:
    """Leaves out each class that ``dataclass(slots=True)`` has replaced by a copy. The copy's methods refer to it."""
    members = [vars(c) if isinstance(c, type) else {} for c in found]
    copied = {id(m["__dataclass_params__"]) for m in members if "__slots__" in m and "__dataclass_params__" in m}
    return [
        c
        for c, m in zip(found, members, strict=True)
        if "__slots__" in m or id(m.get("__dataclass_params__")) not in copied
    ]


def defined_in(module: ModuleType) -> Iterator[Any]:
    """Yields the classes and functions that a module defines, with the classes inside those classes."""
    seen: set[int] = set()
    queue = deque(vars(module).values())
    while queue:
        code = undecorated(queue.popleft())
        if is_code(code) and id(code) not in seen and getattr(code, "__module__", None) == module.__name__:
            seen.add(id(code))
            yield code
            if isinstance(code, type):
                queue.extend(member for member in vars(code).values() if issubclass(type(member), type))


def package_of(module: str) -> str:
    """Returns the top-level package of a module."""
    return module.partition(".")[0]


def is_library(name: str) -> bool:
    """Reports whether a module belongs to Python, to Mobula, or to an installed package that is loaded."""
    package = package_of(name)
    if package == "__main__":
        return False
    if package in sys.stdlib_module_names or package in ("mobula", "ray"):
        return True
    module = sys.modules.get(name) or sys.modules.get(package)
    file = vars(module).get("__file__") if type(module) is ModuleType else None
    return isinstance(file, str) and not {"site-packages", "dist-packages"}.isdisjoint(file.split(os.sep))


def program_modules(actor_class: type) -> list[ModuleType]:
    """Lists the loaded modules that belong to the program. The package of the actor's class may be installed."""
    own = package_of(str(actor_class.__module__))
    return [
        module
        for name, module in list(sys.modules.items())
        if type(module) is ModuleType
        and vars(module).get("__name__") == name
        and (package_of(name) == own or not is_library(name))
    ]
