"""Ray's module paths for one of Mobula's libraries, declared in a table.

Programs import one class by many paths (``ray.tune.schedulers``, ``ray.tune.schedulers.pbt``). A library has one file
for all of them, which is named as in Ray: ``mobula/ray/tune.py``, ``mobula/ray/util/sgd.py``.

```python
if TYPE_CHECKING:
    from mobula.tune import *

_library.declare(
    __name__,
    {
        "": "mobula.tune",
        "schedulers schedulers.pbt": "mobula.tune.schedulers",
        "search.optuna suggest.optuna": "mobula.tune.optuna mobula.tune.search:Searcher",
        "error": "Error=mobula.tune:TuneError",
    },
)
```

A key lists paths below the library, "" being the library itself. A package that only leads to others (``suggest``)
needs no row. A value lists where the names of those modules come from, and the first source that has a name wins:

| Source | Gives |
|---|---|
| ``module`` | every name of that module |
| ``module:name`` | that one name |
| ``other=module:name`` | that one name, called ``other`` |

A source is imported when a name is first looked for in it. What the file defines itself belongs to the library's top
level. Where a path is also the name of a function (``ray.serve.deployment``), the attribute is the function, and the
module can still be imported from.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import NamedTuple

from mobula.ray import _hook

_ABSENT = object()


class _Source(NamedTuple):
    """A module that names come from: all of its names, or only ``name``, which is then called ``alias``."""

    module: str
    name: str
    alias: str

    @classmethod
    def parse(cls, text: str) -> _Source:
        alias, _, place = text.rpartition("=")
        module, _, name = place.partition(":")
        return cls(module, name, alias or name)

    def get(self, name: str) -> object:
        if not self.name:
            return getattr(importlib.import_module(self.module), name, _ABSENT)
        return getattr(importlib.import_module(self.module), self.name) if name == self.alias else _ABSENT

    def names(self) -> Iterator[str]:
        if self.name:
            yield self.alias
            return
        module = importlib.import_module(self.module)
        yield from getattr(module, "__all__", None) or (name for name in vars(module) if not name.startswith("_"))


# The sources of every declared module, by its full name.
_declared: dict[str, list[_Source]] = {}


def declare(library: str, table: Mapping[str, str]) -> None:
    """Makes the module named library, which is being imported, a package with the modules and names of the table."""
    _declared[library] = []
    for paths, sources in table.items():
        for path in paths.split() or [""]:
            name = library
            for part in filter(None, path.split(".")):
                name = f"{name}.{part}"
                _declared.setdefault(name, [])
            _declared[name] += map(_Source.parse, sources.split())
    module = sys.modules[library]
    vars(module).setdefault("__path__", [])
    module.__class__ = _Module
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


def modules(library: str) -> list[str]:
    """Returns the full names of the modules that a library (such as "mobula.ray.tune") declares."""
    importlib.import_module(library)
    return [name for name in _declared if f"{name}.".startswith(f"{library}.")]


def _look_up(module: str, name: str) -> object:
    for source in _declared[module]:
        value = source.get(name)
        if value is not _ABSENT:
            return value
    return _ABSENT


class _Module(ModuleType):
    """A declared module."""

    def __getattr__(self, name: str) -> object:
        if name == "__all__":
            return sorted({name for source in _declared[self.__name__] for name in source.names()})
        path = f"{self.__name__}.{name}"
        # Tools ask every loaded module for __file__, __wrapped__ and the like, which must import nothing.
        value = _ABSENT if name.startswith("__") else _look_up(self.__name__, name)
        if path in _declared and (value is _ABSENT or isinstance(value, ModuleType)):
            value = _hook.submodule(path)
        if value is _ABSENT:
            raise AttributeError(_hook.missing(path.removeprefix("mobula.")), name=name)
        vars(self)[name] = value
        return value

    def __setattr__(self, name: str, value: object) -> None:
        # An import binds a module in its package, where it would hide a function of the same name. __getattr__ chooses
        # instead.
        if not (isinstance(value, _Module) and value.__name__ == f"{self.__name__}.{name}"):
            super().__setattr__(name, value)

    def __dir__(self) -> list[str]:
        return sorted({*vars(self), *(name for source in _declared[self.__name__] for name in source.names())})

    def __reduce__(self) -> tuple[Callable[[str], ModuleType], tuple[str]]:
        # A function that is sent by value may have the module among its globals, and cloudpickle only knows plain
        # modules.
        return importlib.import_module, (self.__name__,)


class _Finder(MetaPathFinder, Loader):
    """Finds and makes the declared modules."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        # Each is a package, so that `from module import missing` goes on to the finder that explains.
        return ModuleSpec(fullname, self, is_package=True) if fullname in _declared else None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _Module(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        # It is the file that declares the module.
        module.__file__ = sys.modules[module.__name__.rpartition(".")[0]].__file__
