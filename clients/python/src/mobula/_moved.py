"""Keeps pickles working between versions when a module is renamed.

A pickle names a function or a class by its module. Pickles of earlier versions are stored in the code of detached
actors, in key-value stores and in users' files, so the earlier module names can still be imported. A detached actor may
also still run an earlier version, so values that this version sends use the module names that the earlier version
knows.
"""

from __future__ import annotations

import importlib
import sys
from types import ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec

_NEW_MODULES = {
    "_actor": ("_calls.handle", "_calls.actor", "_calls.describe"),
    "_api": ("_calls.api",),
    "_calls.compiled": ("_calls.graph.compiled",),
    "_calls.display_names": ("_library_api.display_names",),
    "_calls.nodes": ("_calls.graph.nodes", "_calls.graph.inputs"),
    "_calls.verbs": ("_calls.api",),
    "_cluster": ("_program.cluster",),
    "_context": ("_program.context", "_session.process"),
    "_decorator": ("_calls.decorator",),
    "_documents": ("_library_api.status",),
    "_documents.curves": ("_library_api.status.curves",),
    "_documents.deployments": ("_library_api.status.deployments",),
    "_documents.last_error": ("_library_api.status.last_error",),
    "_documents.traffic": ("_library_api.status.traffic",),
    "_documents.training": ("_library_api.status.training",),
    "_documents.trials": ("_library_api.status.trials",),
    "_errors": ("_values.errors",),
    "_errors.pickling": ("_values.errors.pickling",),
    "_init": ("_program.init",),
    "_inspect": ("_values.inspect",),
    "_method": ("_calls.method",),
    "_msgpack": ("_values.msgpack",),
    "_msgpack.forms": ("_values.msgpack.forms",),
    "_options": ("_library_api.ray_options",),
    "_program.capacity": ("_library_api.capacity",),
    "_program.helper_actors": ("_library_api.helper_actors",),
    "_program.node_demand": ("_library_api.node_demand",),
    "_refs": ("_calls.refs", "_calls.ids", "_calls.streams"),
    "_remote": ("_calls.function",),
    "_runtime_env.sources": ("_library_api.sources",),
    "_session.data_status": ("_library_api.status.data",),
    "_session.parts": ("_session.shared_types",),
    "_session.status": ("_library_api.status.publisher",),
    "_storage.disk": ("_library_api.disk",),
    "_storage.whole": ("_library_api.whole_files",),
    "_torch_store": ("_library_api.torch_store",),
    "dag.compiled": ("_calls.graph.compiled",),
    "dag.nodes": ("_calls.graph.nodes", "_calls.graph.inputs"),
    "serve._fleet": ("serve._replica_set",),
}
"""Maps the earlier name of a module to the modules that now have its contents. Names are relative to the package."""

_PICKLED_MODULES = {
    "mobula._calls.api": "mobula._calls.verbs",
    "mobula._calls.graph.compiled": "mobula._calls.compiled",
    "mobula._calls.graph.inputs": "mobula._calls.nodes",
    "mobula._calls.graph.nodes": "mobula._calls.nodes",
    "mobula._session.shared_types": "mobula._session.parts",
    "mobula.serve._replica_set": "mobula.serve._fleet",
    "mobula.util.writable_copy": "mobula.util.own",
}
"""Maps a module to the name that it has in values. Both this version and earlier versions can import that name."""

_PICKLED_CLASSES = {"WritableCopy": "Own"}
"""Maps a renamed public class of those modules to the name that it has in values."""


def pickled_name(definition: Any) -> str | None:
    """Returns the earlier name of a function or a class as "module:name", or None if its module was not renamed."""
    module = _PICKLED_MODULES.get(getattr(definition, "__module__", ""))
    if module is None:
        return None
    name, dot, member = definition.__qualname__.partition(".")
    return f"{module}:{_PICKLED_CLASSES.get(name, name)}{dot}{member}"


class _Finder:
    """Finds a module by its earlier name. Python asks it last, when no other finder has the module."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith("mobula.") or name[7:] not in _NEW_MODULES:
            return None
        from importlib.machinery import ModuleSpec

        return ModuleSpec(name, _Loader())  # type: ignore[arg-type]


class _Loader:  # not a subclass of importlib.abc.Loader, which takes long to import
    """Creates a module that forwards attribute lookups to the modules that replaced it."""

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        def get(name: str) -> Any:
            for new_name in _NEW_MODULES[module.__name__[7:]]:
                found = getattr(importlib.import_module("mobula." + new_name), name, module)
                if found is not module:
                    return found
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

        module.__dict__["__getattr__"] = get
        module.__path__ = []


def install() -> None:
    """Makes the earlier module names importable."""
    if _Finder not in sys.meta_path:
        sys.meta_path.append(_Finder)
