"""Decides what a program gets for a name or a module that Mobula lacks."""

from __future__ import annotations

import functools
import importlib
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import FrameType, ModuleType
from typing import TypeVar

from mobula.ray import _frameworks, _hook, _missing
from mobula.ray._missing import caller, index, placeholder


def module_with(modules: list[str], name: str) -> str | None:
    """Returns the first of some modules in which Ray has a name, or None. It is None unless ``ray`` means Mobula."""
    if not _hook._is_installed():
        return None
    return next((m for m in modules if index.entry(m, name) or index.has_module(f"{m}.{name}")), None)


def attribute(module: str, name: str, frame: FrameType) -> object:
    """Returns what stands for a name of one of Ray's modules in the caller's frame, or raises AttributeError."""
    path = f"{module}.{name}"
    entry = index.entry(module, name)
    if caller.imports(frame):
        wanted = not caller.probes(frame, caller.IMPORT_ERRORS)
    else:
        wanted = caller.declares(frame) and not caller.probes(frame, caller.ATTRIBUTE_ERRORS)
    if not wanted:
        raise AttributeError(placeholder.explain(path), name=name) from None
    if entry is None:
        return importlib.import_module(path)
    if entry.public and (found := _exported(entry.public, name)) is not None:
        return found
    return _stand_in(path, entry.is_type_variable)


def _exported(package: str, name: str) -> object:
    """Returns Mobula's object for a name that it offers only at its public path."""
    try:
        return getattr(importlib.import_module(package), name, None)
    except ImportError:
        return None


@functools.cache
def _stand_in(path: str, is_type_variable: bool) -> object:
    if is_type_variable:
        return TypeVar(path.rpartition(".")[2])  # pyright: ignore[reportGeneralTypeIssues]
    return placeholder.create(path)


def module(name: str, frame: FrameType) -> ModuleSpec | None:
    """Returns the spec of an empty module, or None. ``frame`` has called the finder."""
    if not index.has_module(name):
        return None
    current: FrameType | None = frame
    while current is not None and caller.is_importlib(current):
        if current.f_globals["__name__"] == "importlib.util" and current.f_code.co_name == "find_spec":
            return None
        current = current.f_back
    if current is not None and current.f_code is attribute.__code__:
        return _spec(name)  # That function has decided.
    if current is not None and str(current.f_globals.get("__name__")).startswith("mobula.ray."):
        return None  # The drop-in looks for a module of its own.
    return None if caller.probes(frame, caller.IMPORT_ERRORS) else _spec(name)


def prefers_fallback(name: str, frame: FrameType) -> bool:
    """Reports whether a statement with a handler imports a partial substitute. ``frame`` has called the finder."""
    while caller.is_importlib(frame) and frame.f_back is not None:
        frame = frame.f_back
    return name in _frameworks.PARTIAL and caller.runs_import(frame) and caller.probes(frame, caller.IMPORT_ERRORS)


def _spec(name: str) -> ModuleSpec:
    return ModuleSpec(name, _Empty(), is_package=True)


class _Empty(Loader):
    """Makes a module all of whose names are missing."""

    def exec_module(self, module: ModuleType) -> None:
        _missing.watch(module, module.__name__)
