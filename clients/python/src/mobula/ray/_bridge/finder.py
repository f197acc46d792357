"""Chooses for each module of ``ray`` between the wheel and Mobula."""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Iterable, Sequence
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import TYPE_CHECKING

from mobula.ray import _frameworks, _hook, _wheel
from mobula.ray._bridge import names

if TYPE_CHECKING:
    from importlib.metadata import Distribution, DistributionFinder

_DROP_IN = os.path.dirname(_hook.__file__)
# Helpers of which Mobula has only the part that programs use. The wheel's are pure Python, and complete.
_HELPERS = frozenset({
    "ray._common.utils", "ray._private.ray_constants", "ray._private.utils", "ray.util.annotations", "ray.util.debug",
})  # fmt: skip


def install() -> None:
    """Puts the bridge before the drop-in, once. Raises ImportError if one of Mobula's own libraries is in use."""
    if any(isinstance(finder, _Finder | _WithoutWheel) for finder in sys.meta_path):
        return
    found = _wheel.find()
    if found is None:
        sys.meta_path.insert(0, _WithoutWheel())
        return
    for name in _hook.NATIVE_MODULES & sys.modules.keys():
        raise _mixture(name)
    sys.path.append(os.path.join(found.root, "thirdparty_files"))  # psutil and colorama, which the wheel carries
    sys.meta_path.insert(0, _Finder(found))
    names.add_to_mobula()


def _mixture(name: str) -> ImportError:
    return ImportError(
        f"{name} is Mobula's own library, and a process uses either Mobula's libraries or Ray's: "
        "set MOBULA_RAY_LIBRARIES=mobula, and run without --libraries=ray",
        name=name,
    )


def _is_mobulas(name: str) -> bool:
    parts = name.split(".")[1:]
    if parts[0] in _hook.LIBRARIES or name in _HELPERS:
        return False
    return (
        name in _frameworks.ALIASES
        or PathFinder.find_spec(f"mobula.{name}", [os.path.join(_DROP_IN, *parts[:-1])]) is not None
    )


class _Finder(MetaPathFinder):
    """Answers for what is not Mobula's, and leaves the rest to the drop-in's finder."""

    def __init__(self, found: _wheel.Wheel) -> None:
        self._wheel = found

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in _hook.NATIVE_MODULES:
            raise _mixture(fullname)
        name = fullname.removeprefix("mobula.")
        if not name.startswith("ray.") or _is_mobulas(name):
            return None
        spec = ModuleSpec(name, _Replacement(), is_package=True) if name in names.REPLACED else self._wheel.find(name)
        if spec is None:
            return _hook.refuse(name)
        if name != fullname:  # `from ray import tune` asks for mobula.ray.tune, since that package is called mobula.ray
            return ModuleSpec(fullname, _hook.Alias(name), is_package=spec.submodule_search_locations is not None)
        if spec.origin and (
            name in names.CHANGED or name in names.ADAPTED or name.removeprefix("ray.") in _hook.LIBRARIES
        ):
            spec.loader = _Source(name, spec.origin)
        return spec

    def find_distributions(self, context: DistributionFinder.Context) -> Iterable[Distribution]:
        """Has ``importlib.metadata`` tell the wheel's version instead of the drop-in's."""
        if context.name != "ray":
            return ()
        # The backport importlib_metadata may delete the method of PathFinder.
        from importlib.metadata import MetadataPathFinder

        return MetadataPathFinder().find_distributions(
            type(context)(name="ray", path=[os.path.dirname(self._wheel.root)])
        )


class _WithoutWheel(MetaPathFinder):
    """Refuses the libraries in a worker that has no Ray, although its driver has.

    A program that uses only the core still works there.
    """

    def find_spec(self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> None:
        package, _, name = fullname.rpartition(".")
        if package in ("ray", "mobula.ray") and name in _hook.LIBRARIES:
            _wheel.installed()


class _Replacement(Loader):
    """Makes a module of ``names.REPLACED``."""

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        vars(module).update(names.REPLACED[name], __getattr__=lambda attribute: _hook.fall_back(f"{name}.{attribute}"))


class _Source(SourceFileLoader):
    """Loads the top of a library, or a module of ``names.CHANGED`` or ``names.ADAPTED``."""

    def exec_module(self, module: ModuleType) -> None:
        try:
            # as `import ray` does; only the first call acts
            importlib.import_module("ray._private.log").generate_logging_config()
            super().exec_module(module)
        except ImportError as error:
            # Python's own "cannot import name"
            if (error.name or "").startswith("mobula") and not hasattr(error, "__notes__"):
                error.add_note(_wheel.installed().lacks("That name"))
            raise
        for path, value in names.CHANGED.get(self.name, {}).items():
            owner, _, name = path.rpartition(".")
            setattr(getattr(module, owner) if owner else module, name, value)
        if self.name in names.ADAPTED:
            # A release that lacks a private name still runs, but is not shown.
            with contextlib.suppress(AttributeError):
                names.ADAPTED[self.name](module)
