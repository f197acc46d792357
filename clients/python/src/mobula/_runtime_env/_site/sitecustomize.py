"""Lets an interpreter that lacks Mobula import the node's copy. The module mobula._runtime_env.supply sets it up.

Every Python that an entrypoint starts imports this file, so it must be valid in all versions of Python 3.
It also imports as little as it can.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from typing import Any

_DIRECTORY = os.path.dirname(os.path.abspath(__file__))


class SuppliedFinder:
    """Finds the node's modules. It comes after Python's own finders, so the environment's packages take precedence."""

    def __init__(self, homes: "dict[str, str]") -> None:
        self.homes = homes

    def find_spec(self, name: str, path: "Any" = None, target: "Any" = None) -> "ModuleSpec | None":
        """Returns the spec of a supplied module, or None."""
        from importlib.machinery import ModuleSpec, PathFinder

        if name == "google" and "google.protobuf" in self.homes:
            return ModuleSpec(name, None, is_package=True)
        if name.rpartition(".")[0] == "google" and name not in self.homes:  # sys.path may have grown since then.
            return PathFinder.find_spec(name, [os.path.join(entry, "google") for entry in sys.path])
        if name not in self.homes:
            return None
        if sys.version_info < (3, 11):  # noqa: UP036
            if name == "mobula":
                raise ImportError("Mobula needs Python 3.11 or newer, but " + sys.executable + " is older", name=name)
            return None
        # The extension must not be combined with another version of protobuf.
        protobuf = getattr(sys.modules.get("google.protobuf"), "__file__", None) or ""
        if name == "google._upb" and not protobuf.startswith(self.homes[name]):
            return None
        return PathFinder.find_spec(name, [self.homes[name]])


def _has(name: str) -> bool:
    return any(hasattr(finder, "find_spec") and finder.find_spec(name, None) for finder in sys.meta_path)


def _is_pip() -> bool:
    words = getattr(sys, "orig_argv", [])[1:]
    program = next((word for word in words if not word.startswith("-")), "")
    return os.path.basename(program).rstrip("0123456789.") == "pip"


def _follow_choice(homes: "dict[str, str]") -> None:
    """Makes ``ray`` mean Mobula where the parent has the package mobula-ray, and this environment has only Mobula."""
    has_path = any(entry.endswith("/mobula/ray/_path") for entry in sys.path)
    if os.environ.get("MOBULA_RAY", "").startswith("libraries=") and not (has_path or _has("mobula_ray") or _is_pip()):
        sys.path.insert(0, homes["mobula"] + "/mobula/ray/_path")


def _hide() -> None:
    """Gives the program the variables that its parent had. Children that inherit the environment keep the supply."""
    inherited = {name: os.environ.pop(name, "") for name in ("MOBULA_SUPPLIED", "PYTHONPATH")}
    own = os.pathsep.join(
        entry for entry in inherited["PYTHONPATH"].split(os.pathsep) if not entry.endswith("/mobula/_runtime_env/_site")
    )
    if own:
        os.environ["PYTHONPATH"] = own
    for name, value in inherited.items():
        os.putenv(name, value)


def _supply() -> None:
    words = os.environ.get("MOBULA_SUPPLIED", "").split(os.pathsep)
    homes = dict(word.split("=", 1) for word in words if "=" in word)
    has_mobula = _has("mobula")
    if has_mobula and "mobula_ray" in homes:
        _follow_choice(homes)
    if "mobula" not in homes or (has_mobula and _has("cloudpickle") and _has("google")):
        if "hidden" in words:
            _hide()
        return
    if not has_mobula and _is_pip():  # pip would take Ray for installed, and leave out the packages of its extras.
        sys.path[:] = [entry for entry in sys.path if not entry.endswith("/mobula/ray/_path")]
        return
    if "t" in getattr(sys, "abiflags", ""):  # A free-threaded build would crash in the node's extension modules.
        homes.pop("google._upb", None)
        os.environ.setdefault("MOBULA_PURE_PYTHON", "1")
    sys.meta_path.append(SuppliedFinder(homes))
    switches = os.path.exists(homes.get("mobula_ray", "") + "/mobula_ray.py")
    if switches and not has_mobula and sys.version_info >= (3, 11):
        __import__("mobula_ray").install()


def _run_next() -> None:
    """Imports the module of the same name that this one hides, if there is one."""
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry) != _DIRECTORY]
    own = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if getattr(error, "name", __name__) != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own)


if __name__ == "sitecustomize":  # Tools that walk through the package import this file under its full name.
    _supply()
    _run_next()
