"""Makes ``import ray`` mean Mobula, in this process.

The modules of the drop-in are real ones, below
``mobula.ray``. A finder at the head of ``sys.meta_path`` answers for ``ray`` and every
``ray.x.y`` with the module ``mobula.ray.x.y``: the same object under a second name, so that classes, ``isinstance`` and
pickles agree whatever it was imported as. An installed Ray is neither imported nor found, unless its libraries were
chosen (see ``_choice`` and ``_bridge``). ``_missing`` answers for what Mobula does not have.

The runner (``python -m mobula.ray``) installs the hook before it runs the program, and sets MOBULA_RAY, by which
workers and nodes that the program starts know to do the same. The package mobula-ray does both at the first
``import ray``. Without either, ``ray`` means what it always meant.
"""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import TYPE_CHECKING

from mobula.ray import _missing

if TYPE_CHECKING:
    from importlib.abc import Loader, MetaPathFinder
else:
    # Every worker imports this module, and importlib.abc would double its start time. The import system needs only the
    # methods.
    Loader = MetaPathFinder = object

# Set in the environment of a process in which ``ray`` is Mobula: to BRIDGE or NATIVE once the libraries are chosen, and
# otherwise to 1. The value 0 selects Ray itself.
VARIABLE = "MOBULA_RAY"
BRIDGE = "libraries=ray"
NATIVE = "libraries=mobula"
# A directory for the search path of child processes. It has a package named ray, which installs the hook.
PATH = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_path")
# The packages of Ray that are built on its core API.
LIBRARIES = frozenset({"air", "data", "rllib", "serve", "train", "tune"})
# Mobula's own libraries, which a process cannot mix with Ray's.
NATIVE_MODULES = frozenset(
    {"mobula.air", "mobula.data", "mobula.rl", "mobula.serve", "mobula.train", "mobula.tune", "mobula.ray.util.sgd"}
)

_HOME = "mobula.ray"
# The benchmark of an installed Ray runs unmodified: this one module of it is read from there. It imports nothing but
# public API and two modules of helpers, which are ours.
_BORROWED = "ray._private.ray_perf"


def install() -> None:
    """Installs the hook. Calling it again does nothing. Raises ImportError when a real Ray was imported before."""
    here = sys.modules.get("ray")
    if here is not None and here.__name__ != _HOME:
        raise ImportError(
            f"ray was imported from {getattr(here, '__file__', '?')} before the import could be redirected to Mobula: "
            "install the hook first",
            name="ray",
        )
    if not _is_installed():
        sys.meta_path.insert(0, _Finder())
        importlib.import_module(f"{_HOME}._objects").install()
    if _bridged() or switched():
        from mobula.ray._wheel import find

        if found := find():  # The module must agree with the metadata.
            vars(sys.modules[_HOME]).update(__version__=found.version, __commit__=found.commit)
    if _bridged():
        from mobula.ray._bridge import finder as bridge

        bridge.install()


def _is_installed() -> bool:
    return any(isinstance(finder, _Finder) for finder in sys.meta_path)


def switched() -> bool:
    """Reports whether the package mobula-ray is installed. Its .pth file imports it when Python starts."""
    return "mobula_ray" in sys.modules


def submodule(name: str) -> ModuleType:
    """Imports a module such as "mobula.ray.tune".

    Under the hook, it also gets Ray's name in sys.modules, where packages look for it.
    """
    return importlib.import_module(name.removeprefix("mobula.") if _is_installed() else name)


def optional_submodule(name: str) -> ModuleType:
    """Imports a module that Ray would not import for an attribute.

    A failure is an AttributeError, so that ``hasattr`` does not raise.
    """
    try:
        return submodule(name)
    except ImportError as error:
        raise AttributeError(
            f"{name.removeprefix('mobula.')} cannot be imported: {error}", name=name.rpartition(".")[2]
        ) from error


def _bridged() -> bool:
    return os.environ.get(VARIABLE) == BRIDGE and _is_installed()


def install_if_asked() -> None:
    """Installs the hook in a process whose environment has MOBULA_RAY set.

    That is a worker of a program that runs under the runner.
    """
    if os.environ.get(VARIABLE, "") not in ("", "0"):
        install()


def explain_missing() -> None:
    """Makes the import of a missing ``mobula.ray.x`` say that Mobula does not have it. ``mobula.ray`` calls it."""
    if not any(isinstance(finder, _Missing) for finder in sys.meta_path):
        sys.meta_path.append(_Missing())


def missing(name: str) -> str:
    """Returns the error message for a name of Ray that Mobula lacks."""
    if _bridged():
        from mobula.ray._wheel import find

        if found := find():
            return found.lacks(name)
    said = f"{name} is not part of this version of Mobula"
    if name.split(".")[1] in LIBRARIES:
        return (
            f"{said}; with Ray installed, MOBULA_RAY_LIBRARIES=ray or `python -m mobula.ray --libraries=ray` runs "
            "Ray's own libraries on Mobula"
        )
    return said


def fall_back(name: str) -> ModuleType:
    """Resolves an attribute such as "ray.util.timer" to a module of the bridge or of ``_frameworks``.

    It raises AttributeError if there is none.
    """
    attribute = name.rpartition(".")[2]
    if _bridged() and not attribute.startswith("__") and _find(name):
        return optional_submodule(name)
    if not attribute.startswith("_") and _for_frameworks(name):
        return importlib.import_module(f"mobula.{name}")
    raise AttributeError(missing(name), name=attribute) from None


class _Finder(MetaPathFinder):
    """Finds ``ray`` and its submodules."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname != "ray" and not fullname.startswith("ray."):
            return None
        home = _HOME + fullname.removeprefix("ray")
        found = _find(home)
        if found is not None and _is_substitute(found) and _missing.hides(fullname):
            return refuse(fullname)
        if found is not None:
            return ModuleSpec(
                fullname, Alias(home), origin=found.origin, is_package=found.submodule_search_locations is not None
            )
        if fullname == _BORROWED:
            return _borrow()
        return _missing.find(fullname) or refuse(fullname)


class _Missing(MetaPathFinder):
    """The last finder, which runs only if no other finder has found the module."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname.startswith(_HOME + "."):
            name = fullname.removeprefix("mobula.")
            return _for_frameworks(name) or refuse(name)
        return None


class Alias(Loader):
    """Loads the module ``home`` under the name of the spec."""

    def __init__(self, home: str) -> None:
        self._home = home
        self._spec: ModuleSpec | None = None

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        # Here and not in exec_module, which may only fill a module: importlib.util.LazyLoader refuses one that was
        # replaced.
        module = importlib.import_module(self._home)
        self._spec = module.__spec__
        if self._home.startswith(_HOME):  # Otherwise the module is the wheel's, or is watched by its name in Ray.
            _missing.watch(module, self._home.removeprefix("mobula."))
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec  # importlib has replaced it with the spec of the alias.


def _is_substitute(spec: ModuleSpec) -> bool:
    return isinstance(spec.loader, Alias) and spec.loader._home.startswith(f"{_HOME}._substitutes.")


def _for_frameworks(name: str) -> ModuleSpec | None:
    from mobula.ray._frameworks import find

    return find(name)


def _find(name: str) -> ModuleSpec | None:
    try:
        return importlib.util.find_spec(name)
    except ModuleNotFoundError:
        return None


def refuse(name: str) -> ModuleSpec | None:
    """Reports a missing module on behalf of a finder."""
    # importlib.util.find_spec asks whether there is a module, and its callers expect None; import expects a reason.
    frame = sys._getframe(2)
    while frame is not None and frame.f_code.co_name in ("_find_spec", "find_spec"):
        if frame.f_globals.get("__name__") == "importlib.util":
            return None
        if frame.f_back is None:
            break
        frame = frame.f_back
    raise ModuleNotFoundError(missing(name), name=name)


def _borrow() -> ModuleSpec | None:
    """Returns the spec of ray_perf in an installed Ray, which is not imported for that."""
    spec = PathFinder.find_spec("ray", [entry for entry in sys.path if entry != PATH])
    for root in (spec.submodule_search_locations or ()) if spec is not None else ():
        file = os.path.join(root, "_private", "ray_perf.py")
        if os.path.exists(file):
            return importlib.util.spec_from_file_location(_BORROWED, file)
    return None
