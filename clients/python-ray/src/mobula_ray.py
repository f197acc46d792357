"""Switches an environment to Mobula.

Then ``import ray`` and the commands ``ray`` and ``serve`` use Mobula, unless MOBULA_RAY is 0.

Every start of the interpreter imports this module through mobula_ray.pth, or from Python 3.15 on through
mobula_ray.start. So it imports nothing that is not loaded already.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from importlib.metadata import Distribution, DistributionFinder
    from types import ModuleType

_VERSION = "0.5.0"
_NO_RAY = "MOBULA_RAY=0 selects Ray, but Ray is not installed"


def run_ray() -> None:
    """Runs the command ``ray`` with the arguments of this process."""
    _run("ray")


def run_serve() -> None:
    """Runs the command ``serve`` with the arguments of this process."""
    _run("serve")


def _run(command: str) -> None:
    if _is_off():
        from importlib.metadata import distributions

        for package in distributions(name="ray"):
            for entry in package.entry_points.select(group="console_scripts", name=command):
                sys.exit(entry.load()())
        sys.exit(f"{command}: {_NO_RAY}")
    if problem := unmet_requirement():
        sys.exit(f"{command}: {problem}")
    from mobula.ray import _commands

    install()
    getattr(_commands, command)()


def _is_off() -> bool:
    return os.environ.get("MOBULA_RAY") == "0"


def unmet_requirement() -> str:
    """Returns a message unless Mobula is installed in the version of this package, and otherwise an empty string."""
    try:
        from mobula._version import __version__
    except ImportError as e:
        found = f"which cannot be imported ({e})"
    else:
        if __version__ == _VERSION:
            return ""
        found = f"but this environment has version {__version__}"
    return (
        f"mobula-ray needs Mobula {_VERSION}, {found}. Run `pip install ./clients/python ./clients/python-ray` in a "
        "clone of Mobula's repository, "
        "or install both wheels of one release. The project named mobula on PyPI is unrelated. To use Ray, "
        "uninstall mobula-ray or set MOBULA_RAY=0."
    )


def install() -> None:
    """Adds the finder that answers ``import ray`` before an installed Ray can. Calling it again does nothing."""
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())


install_guard = install  # The .pth file of earlier versions calls this name.


def import_ray() -> "ModuleType":
    """Returns the module that ``import ray`` gives.

    Raises ImportError if Mobula is missing, or if the selected Ray is missing.
    """
    if _is_off():
        return _import_real_ray()
    if problem := unmet_requirement():
        raise ImportError(problem, name="ray")
    from mobula.ray import _choice

    install()
    return _choice.activate()


def _import_real_ray() -> "ModuleType":
    """Imports a Ray that ray.py hides, because it is later on the path."""
    from importlib.machinery import PathFinder
    from importlib.util import module_from_spec

    for entry in sys.path:
        spec = PathFinder.find_spec("ray", [entry])
        if spec and spec.loader and spec.submodule_search_locations:
            sys.modules["ray"] = module_from_spec(spec)
            spec.loader.exec_module(sys.modules["ray"])
            return sys.modules["ray"]
    raise ModuleNotFoundError(_NO_RAY, name="ray")


def _drop_in() -> str:
    """Returns the directory of ``mobula.ray`` without importing it, or an empty string."""
    from importlib.util import find_spec

    spec = find_spec("mobula")
    return os.path.join(os.path.dirname(spec.origin), "ray") if spec and spec.origin else ""


def _is_unrelated(origin: str) -> bool:
    """Reports whether a module named ray is neither Ray nor a part of Mobula, as in a ray tracer."""
    directory = os.path.dirname(origin)
    if os.path.basename(origin) == "ray.py":
        return not os.path.exists(os.path.join(directory, "mobula_ray.py"))
    return not any(
        os.path.exists(os.path.join(directory, name))
        for name in ("_version.py", "_raylet.so", "../mobula_ray.py", "../../_hook.py")
    )


class _Finder:
    """Finds the module and the distribution ``ray``.

    Packages search for Ray without needing it, so a search imports nothing of Mobula.
    """

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> "ModuleSpec | None":
        if fullname != "ray" or _is_off():
            return None
        from importlib.machinery import ModuleSpec, PathFinder

        found = PathFinder.find_spec(fullname)
        if found and found.origin and _is_unrelated(found.origin):
            return None
        spec = ModuleSpec(fullname, _Loader(), is_package=True)  # type: ignore[arg-type]  # Importing importlib.abc would slow every start.
        if directory := _drop_in():
            spec.origin = os.path.join(directory, "__init__.py")
            spec.submodule_search_locations = [directory]
        return spec

    def find_distributions(self, context: "DistributionFinder.Context") -> "list[Distribution]":
        # pip searches one directory at a time. It must not find Ray there, or it would never install Ray.
        if (
            _is_off()
            or context.path is not sys.path
            or (context.name or "ray").lower() != "ray"
            or not (directory := _drop_in())
        ):
            return []
        from importlib.metadata import DistributionFinder, MetadataPathFinder

        def search(path: list[str]) -> "list[Distribution]":
            return list(MetadataPathFinder().find_distributions(DistributionFinder.Context(name="ray", path=path)))

        substitute = os.path.join(directory, "_path")
        installed = search([entry for entry in sys.path if entry != substitute])
        # In a submitted job, Python's own finder would return the substitute before the installed Ray.
        if substitute in sys.path:
            return installed if context.name else []
        return [] if installed else search([substitute])


class _Loader:
    """Gives ``mobula.ray`` the second name ``ray``."""

    def create_module(self, spec: "ModuleSpec") -> "ModuleType":
        module = import_ray()
        self._spec = module.__spec__
        return module

    def exec_module(self, module: "ModuleType") -> None:
        module.__spec__ = self._spec  # importlib has replaced it.
