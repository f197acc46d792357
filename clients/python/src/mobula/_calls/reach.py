"""Follows a function or a class to the modules that a worker imports for it.

It imports nothing, and calls none of the program's code.
"""

from __future__ import annotations

import functools
import gc
import os
import sys
from collections import deque
from collections.abc import Iterator
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import resolve_name
from itertools import islice
from types import CellType, FunctionType, MethodType, ModuleType
from typing import Any, NamedTuple

from mobula._calls import bytecode
from mobula._calls.bytecode import Import
from mobula._calls.refs import ObjectRef

SETTINGS_CHANGE = "<settings>"
"""Stands among the names of modules where code may change what a later import does."""

_ITEMS_MAX = 16
"""How many items of a container are examined."""
_CONTAINERS_MAX = 256
_CODE_MAX = 2000
"""How many functions, and how many modules, are examined. The rest is assumed to change settings."""
_ATOMS = (str, int, float, bytes, type(None))
_WRAPPERS = (staticmethod, classmethod, property, MethodType, CellType, functools.partial)
_REMOTE = {"mobula._calls.function": "_function", "mobula._calls.actor": "_class"}
_ENTRY_METHODS = ("__init__", "__call__")


class Reach:
    """The modules that are named by some code, and by the functions, classes and values to which that code refers."""

    def __init__(self, code: object, arguments: tuple[object, ...]) -> None:
        self.loaded: set[str] = set()  # the modules that unpickling imports
        # those of import statements, and whether each statement is expected to run
        self.imported: set[tuple[str, bool]] = set()
        self.names: set[str] = set()  # the globals and attributes that the code uses
        self.changes_settings = False
        self.has_refs = False
        self._root = code
        self._functions = self._containers = 0
        # Each entry has an object, whether it is expected to be called, and whether it is a part of the pickle.
        self._queue: deque[tuple[Any, bool, bool]] = deque(
            (thing, True, True) for thing in (code, *arguments[:_ITEMS_MAX])
        )
        seen: dict[tuple[int, bool, bool], object] = {}
        while self._queue and self._functions < _CODE_MAX:
            thing, runs, pickled = self._queue.popleft()
            if not issubclass(type(thing), _ATOMS) and (key := (id(thing), runs, pickled)) not in seen:
                seen[key] = thing
                self._visit(thing, runs, pickled)
        self.changes_settings |= bool(self._queue)

    def _visit(self, thing: Any, runs: bool, pickled: bool) -> None:
        kind = type(thing)  # isinstance would ask a proxy for its __class__
        if thing is os.environ or thing is sys.path or thing is os.putenv:
            self.changes_settings = True
        elif issubclass(kind, ModuleType):
            self._note(_attributes(thing).get("__name__"), pickled)
        elif kind is FunctionType:
            self._function(thing, runs, pickled)
        elif issubclass(kind, type):
            self._class(thing, runs, pickled)
        elif issubclass(kind, ObjectRef):
            self.has_refs = True
        elif kind is type(len):
            self._note(thing.__module__, pickled)
        elif issubclass(kind, _WRAPPERS):
            self._queue.extend((part, runs, pickled) for part in gc.get_referents(thing))
        elif kind.__module__ in _REMOTE:  # Its code is unpickled with the caller's, but runs in another process.
            self._queue.append((_attributes(thing).get(_REMOTE[kind.__module__]), False, pickled))
        elif self._containers < _CONTAINERS_MAX:
            self._containers += 1
            self._queue.append((kind, runs, pickled))
            self._queue.extend((part, runs, pickled) for part in _parts(thing))

    def _note(self, module: object, pickled: bool) -> None:
        if isinstance(module, str) and module != "__main__":
            if pickled:
                self.loaded.add(module)
            else:
                self.imported.add((module, False))

    def _enter(self, thing: Any, pickled: bool) -> bool | None:
        """Notes the module of a function or class.

        Returns whether its contents are pickled, or None if they need no examination.
        """
        module = str(thing.__module__)
        by_name = module != "__main__" and _attributes(sys.modules.get(module)).get(thing.__qualname__) is thing
        own = _is_own(module) or (thing is self._root and not module.startswith("mobula."))
        if by_name or not own:
            self._note(module, pickled)
        return pickled and not by_name if own else None

    def _class(self, cls: type, runs: bool, pickled: bool) -> None:
        if (inside := self._enter(cls, pickled)) is None:
            return
        is_actor = issubclass(type(self._root), type) and any(
            cls is base for base in getattr(self._root, "__mro__", ())
        )
        self._queue.extend((base, runs, inside) for base in cls.__bases__)
        self._queue.extend(
            (value, runs and (is_actor or name in _ENTRY_METHODS), inside) for name, value in list(vars(cls).items())
        )

    def _function(self, function: FunctionType, runs: bool, pickled: bool) -> None:
        inside = self._enter(function, pickled)
        if inside is not None:
            self._queue.extend(
                (part, runs, inside)
                for part in (function.__defaults__, function.__kwdefaults__, *(function.__closure__ or ()))
            )
        home = function.__globals__.get("__name__", "__main__")
        # The second case is the wrapper of a package's decorator.
        if inside is None or (home != function.__module__ and not _is_own(home)):
            self._note(home, bool(inside))
            return
        if sys.version_info < (3, 14):  # Later versions would evaluate them.
            self._queue.extend((value, False, inside) for value in function.__annotations__.values())
        self._functions += 1
        self.changes_settings |= bytecode.changes_settings(function.__code__)
        for code in bytecode.nested(function.__code__):
            summary = bytecode.summarize(code)
            entered = runs and code is function.__code__
            self.names.update(summary.names)
            imports = _absolute(summary.imports, function.__globals__.get("__package__"))
            self.imported.update((found.name, entered and found.certain) for found in imports)
            modules = [found.name for found in imports]
            for name, certain in summary.names.items():
                if name in summary.globals:
                    value = function.__globals__.get(name)
                    self._queue.append((value, entered and certain, inside))
                    if type(value) is ModuleType:
                        modules.append(value.__name__)
            for members in (_attributes(sys.modules.get(module)) for module in modules if _is_own(module)):
                self._queue.extend(
                    (members.get(name), entered and certain, False) for name, certain in summary.names.items()
                )


def _attributes(thing: object) -> dict[str, Any]:
    """Returns the attributes of an object, without loading a lazy module."""
    try:
        attributes: dict[str, Any] = object.__getattribute__(thing, "__dict__")
    except AttributeError:
        return {}
    return attributes


def _parts(value: Any) -> list[object]:
    """Returns the first items of a container.

    It also returns the attributes of an instance of the program or of Mobula's libraries.
    """
    kind = type(value)
    if issubclass(kind, dict):
        return list(islice(dict.values(value), _ITEMS_MAX))
    for container in (list, tuple, set, frozenset):
        if issubclass(kind, container):
            return list(islice(container.__iter__(value), _ITEMS_MAX))
    module = str(kind.__module__)
    if module == "functools":
        return [_attributes(value).get("__wrapped__")]
    if _is_own(module) or (module.startswith("mobula.") and not module.startswith("mobula._")):
        return gc.get_referents(value)[:_ITEMS_MAX]
    return []


class _Module(NamedTuple):
    imports: list[Import]
    changes_settings: bool


def in_order(name: str, certain: bool, seen: set[tuple[str, bool]]) -> Iterator[tuple[str, bool]]:
    """Yields the modules that an import loads through the program's own modules.

    Each comes with whether it is certain. It also yields SETTINGS_CHANGE.
    """
    if (name, certain) in seen:
        return
    seen.add((name, certain))
    if parent := name.rpartition(".")[0]:
        yield from in_order(parent, certain, seen)
    yield name, certain
    if len(seen) > 10 * _CODE_MAX:  # Most names are members or installed modules.
        yield SETTINGS_CHANGE, certain
    elif (module := _read(name)) is not None:
        for found in module.imports:
            if module.changes_settings and not found.early:
                yield SETTINGS_CHANGE, certain
            yield from in_order(found.name, certain and found.certain, seen)
        if module.changes_settings:
            yield SETTINGS_CHANGE, certain


def _read(name: str) -> _Module | None:
    """Returns what one of the program's own modules does when it is imported, or None for any other name."""
    spec = _find(name)
    if spec is None or not spec.origin or not spec.origin.endswith(".py"):
        return None
    return _read_file(name, spec.origin, spec.parent)


@functools.lru_cache(maxsize=_CODE_MAX)
def _read_file(name: str, path: str, package: str | None) -> _Module:
    try:
        code = SourceFileLoader(name, path).get_code(name)
    except (OSError, SyntaxError, ValueError):
        code = None
    if code is None:
        return _Module([], True)
    return _Module(_absolute(bytecode.summarize(code).imports, package), bytecode.changes_settings(code))


def _absolute(imports: list[Import], package: str | None) -> list[Import]:
    depth = package.count(".") + 1 if package else 0
    return [
        found._replace(name=resolve_name(found.name, package))
        for found in imports
        if not found.name.startswith("." * (depth + 1))
    ]


def _find(name: str) -> ModuleSpec | None:
    """Finds a module that belongs neither to Python, nor to Mobula, nor to an installed package."""
    top = name.partition(".")[0]
    (parent, _, last) = name.rpartition(".")
    if top in sys.stdlib_module_names or top in ("mobula", "ray", "torch", "__main__"):
        return None
    spec: ModuleSpec | None = None
    if name in sys.modules:
        spec = _attributes(sys.modules[name]).get("__spec__")
    elif not parent:
        spec = PathFinder.find_spec(name)
    elif (outer := _find(parent)) is not None and outer.submodule_search_locations:
        # The full name would need the parent to be imported.
        spec = PathFinder.find_spec(last, list(outer.submodule_search_locations))
        if spec is not None:
            spec.name = name
    return None if spec is None or _is_installed(spec.origin) else spec


def is_package(module: str) -> bool:
    """Reports whether a module belongs neither to the program, nor to Python, nor to Mobula."""
    top = module.partition(".")[0]
    return top not in sys.stdlib_module_names and top not in ("mobula", "ray", SETTINGS_CHANGE) and not _is_own(top)


def _is_own(module: str) -> bool:
    return module == "__main__" or _find(module) is not None


def _is_installed(path: object) -> bool:
    """Reports whether a path is in a directory of installed packages."""
    return isinstance(path, str) and not {"site-packages", "dist-packages"}.isdisjoint(path.split(os.sep))
