"""Lets a program import a name that Ray has and Mobula lacks. The name then fails when it is used.

Packages import many names that a given run never uses. Such an import gets a placeholder, if all of this holds:

* ``import ray`` means Mobula in this process.
* Ray has the name, as the file ``names.txt`` says. A misspelt name fails at once.
* The program does not test for the name, with ``try``, ``hasattr`` or ``find_spec``. Such a test finds nothing.

| File | Job |
|---|---|
| index | reads ``names.txt``, which ``make ray-scan`` writes |
| caller | tells from the stack whether a program imports a name, or tests for it |
| placeholder | the object that stands for a name |
| lookup | decides what a missing name or module gives |

Every worker imports this file, so it loads the others only when a name is missing.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from types import ModuleType


def watch(module: ModuleType, name: str) -> None:
    """Makes a module answer for the names that it lacks. ``name`` is its name in Ray, such as "ray.util"."""
    previous = vars(module).get("__getattr__")
    if isinstance(previous, _Getattr):
        previous.names[name] = None
        return
    if previous is None and (of_class := getattr(type(module), "__getattr__", None)):
        previous = of_class.__get__(module)
    vars(module)["__getattr__"] = _Getattr(module.__name__, name, previous)


class _Getattr:
    """The ``__getattr__`` of a module.

    It is no function, which would become a method if a program made an enum from the module's variables.
    """

    def __init__(self, home: str, name: str, previous: Callable[[str], object] | None) -> None:
        self.names = {name: None}  # One module may stand for several of Ray's.
        self._home = home
        self._previous = previous

    def __call__(self, attribute: str) -> object:
        try:
            if self._previous is None:
                raise AttributeError(f"module {self._home!r} has no attribute {attribute!r}", name=attribute)
            return self._previous(attribute)
        except AttributeError as error:
            caller = sys._getframe(1)
            if attribute == "__path__" and caller.f_code.co_name == "_find_and_load_unlocked":
                return []  # Ray's module may be a package. The finders then decide about its submodule.
            if attribute.startswith("__") or str(caller.f_globals.get("__name__")).startswith("mobula."):
                raise
            from mobula.ray._missing import lookup

            # If the error has a cause, Mobula has the module, but a package that it needs is not installed.
            # No function may get the error and raise it, because that cycle would keep the caller's variables alive.
            if error.__cause__ or (module := lookup.module_with(list(self.names), attribute)) is None:
                raise
            return lookup.attribute(module, attribute, caller)


def find(name: str) -> ModuleSpec | None:
    """Returns the spec of an empty module for one that Mobula lacks, or None if the import must fail."""
    from mobula.ray._missing import lookup

    return lookup.module(name, sys._getframe(2))


def hides(name: str) -> bool:
    """Reports whether the import of a substitute must fail, because the program has a fallback that works better."""
    from mobula.ray._missing import lookup

    return lookup.prefers_fallback(name, sys._getframe(2))
