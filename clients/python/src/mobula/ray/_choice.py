"""Chooses whose libraries a program gets: Mobula's, or those of the installed Ray. The first rule that applies decides.

1. MOBULA_RAY_LIBRARIES names them.
2. The parent process has chosen, and has recorded its choice in MOBULA_RAY.
3. If the package mobula-ray and a supported Ray are installed, they are Ray's, unless the program already uses
   Mobula's.
4. Otherwise they are Mobula's.
"""

from __future__ import annotations

import os
import sys
from types import ModuleType

from mobula._session.process import process
from mobula._version import __version__
from mobula.ray import _hook, _subprocesses, _wheel

VARIABLE = "MOBULA_RAY_LIBRARIES"
MODES = {"mobula": _hook.NATIVE, "ray": _hook.BRIDGE}
"""The value of MOBULA_RAY for each choice."""


def requested() -> str:
    """Returns the libraries that the variable names, or an empty string. Raises ValueError for an unknown value."""
    value = os.environ.get(VARIABLE, "")
    if value and value not in MODES:
        raise ValueError(f"{VARIABLE} must be mobula or ray, not {value!r}")
    return value


def choose() -> str:
    """Returns "mobula" or "ray"."""
    mode = os.environ.get(_hook.VARIABLE)
    if chosen := requested() or next((name for name in MODES if MODES[name] == mode), ""):
        return chosen
    # If the program has connected with MOBULA_RAY=1, as a submitted job may, its workers have Mobula's libraries.
    if not _hook.switched() or _hook.NATIVE_MODULES & sys.modules.keys() or (mode and process.session is not None):
        return "mobula"
    found = _wheel.find()
    return "ray" if found and found.supported else "mobula"


def use(libraries: str) -> None:
    """Makes ``ray`` mean Mobula with these libraries, in this process, its workers and its subprocesses."""
    os.environ[_hook.VARIABLE] = MODES[libraries]
    if os.environ.get(VARIABLE):
        os.environ[VARIABLE] = libraries
    _hook.install()
    _subprocesses.offer()


def activate() -> ModuleType:
    """Answers the first ``import ray`` of a process that has no hook."""
    if requested() == "ray":
        _wheel.installed()
    libraries = choose()
    use(libraries)
    if _hook.switched():
        process.on_open.append(lambda: announce(libraries))
    return sys.modules["mobula.ray"]


def announce(libraries: str) -> None:
    """Prints one line to standard error that says which core and which libraries run."""
    found = _wheel.find()
    if found and libraries == "ray":
        detail = (
            f"the libraries of Ray {found.version}. {VARIABLE}=mobula selects Mobula's libraries, "
            "and MOBULA_RAY=0 selects Ray."
        )
    elif found and found.supported:
        detail = f"its own libraries. {VARIABLE}=ray selects Ray's libraries, and MOBULA_RAY=0 selects Ray."
    elif found:
        detail = (
            f"its own libraries. It supports those of Ray {_wheel.RANGE}, but {found.version} is installed. "
            "MOBULA_RAY=0 selects Ray."
        )
    else:
        detail = "its own libraries."
    if sys.stderr is not None:
        print(f"Running on Mobula {__version__} with {detail}", file=sys.stderr, flush=True)
