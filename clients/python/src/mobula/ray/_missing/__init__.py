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
from importlib.machinery import ModuleSpec
from types import ModuleType


def watch(module: ModuleType, name: str) -> None:
    """Makes a module answer for the names that it lacks. ``name`` is its name in Ray, such as "ray.util"."""
    previous = vars(module).get("__getattr__")
    watched = (*getattr(previous, "watched", ()), name)
    if name in watched[:-1]:
        return
    if previous is None and hasattr(type(module), "__getattr__"):
        previous = type(module).__getattr__.__get__(module)

    def getattr_of_module(attribute: str) -> object:
        try:
            if previous is None:
                raise AttributeError(f"module {module.__name__!r} has no attribute {attribute!r}", name=attribute)
            return previous(attribute)
        except AttributeError as error:
            caller = sys._getframe(1)
            while caller.f_code is getattr_of_module.__code__ and caller.f_back:  # The module has several names.
                caller = caller.f_back
            if attribute == "__path__" and caller.f_code.co_name == "_find_and_load_unlocked":
                return []  # Ray's module may be a package. The finders then decide about its submodule.
            if attribute.startswith("__") or caller.f_globals.get("__name__", "").startswith("mobula."):
                raise
            failure = error
        from mobula.ray._missing import lookup

        return lookup.attribute(name, attribute, caller, failure)

    getattr_of_module.watched = watched  # type: ignore[attr-defined]
    vars(module)["__getattr__"] = getattr_of_module


def find(name: str) -> ModuleSpec | None:
    """Returns the spec of an empty module for one that Mobula lacks, or None if the import must fail."""
    from mobula.ray._missing import lookup

    return lookup.module(name, sys._getframe(2))
