"""Imports ``starlette.requests`` and ``starlette.responses``, as Ray Serve does.

Programs for Ray import only ``starlette``, and then use those modules.

Importing them costs 60 ms in every process, so Mobula does it only once a process has imported ``starlette``.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType


def import_submodules_with_package() -> None:
    """Imports the submodules now if ``starlette`` is imported, and otherwise right after it."""
    if sys.modules.get("starlette") is not None:
        _import_submodules()
    else:
        sys.meta_path.insert(0, _Finder)


def _import_submodules() -> None:
    importlib.import_module("starlette.requests")
    importlib.import_module("starlette.responses")


class _Finder:
    @staticmethod
    def find_spec(
        fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(fullname, path, target) if fullname == "starlette" else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(spec.loader.name, spec.loader.path)
        return spec


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _import_submodules()
