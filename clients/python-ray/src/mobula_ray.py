"""The commands ``ray`` and ``serve``, and the refusal to work beside an installed Ray.

Every start of the interpreter imports this module through mobula_ray.pth, so it imports nothing that is not loaded already.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

_VERSION = "0.1.0"


def run_ray() -> None:
    """Runs ``mobula ray`` with the arguments of this process."""
    _run("ray")


def run_serve() -> None:
    """Runs ``mobula ray serve`` with the arguments of this process."""
    _run("ray", "serve")


def _run(*command: str) -> None:
    if problem := _conflict() or unmet_requirement():
        sys.exit(f"{command[-1]}: {problem}")
    from mobula import _cli

    sys.argv[1:1] = command
    _cli.main()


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
        f"mobula-ray needs Mobula {_VERSION}, {found}. Run `pip install ./clients/python ./clients/python-ray` in a clone of Mobula's repository, "
        "or install both wheels of one release. The project named mobula on PyPI is unrelated."
    )


def _conflict() -> str:
    """Returns a message if Ray is installed too, and otherwise an empty string."""
    for entry in sys.path:
        root = os.path.join(entry, "ray")
        if os.path.isfile(os.path.join(root, "_version.py")):
            return (
                f"both Ray (in {root}) and mobula-ray are installed, and only one of them can have the name ray.\n"
                "To use Mobula: pip uninstall ray && pip install --force-reinstall --no-deps ./clients/python-ray (in a clone; or name its wheel)\n"
                "To use Ray: pip uninstall mobula-ray && pip install --force-reinstall --no-deps ray\n"
                "Without mobula-ray, `mobula ray …` and `python -m mobula.ray script.py` work beside Ray."
            )
    return ""


def install_guard() -> None:
    """Makes ``import ray`` fail beside an installed Ray, whose package Python would otherwise prefer without a word."""
    if not any(isinstance(finder, _Guard) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Guard())


class _Guard:
    """A finder and loader for ``ray``. It fails only when the module is loaded, because libraries search for Ray without needing it."""

    def find_spec(self, fullname: str, path: object = None, target: object = None) -> "ModuleSpec | None":
        # With MOBULA_RAY, the user has chosen Mobula explicitly: `python -m mobula.ray` sets it.
        if fullname != "ray" or os.environ.get("MOBULA_RAY") or not _conflict():
            return None
        from importlib.machinery import ModuleSpec

        return ModuleSpec(fullname, self)  # type: ignore[arg-type]  # Deriving from importlib.abc.Loader would slow every start.

    def create_module(self, spec: "ModuleSpec") -> None:
        return None

    def exec_module(self, module: "ModuleType") -> None:
        raise ImportError(_conflict(), name="ray")
