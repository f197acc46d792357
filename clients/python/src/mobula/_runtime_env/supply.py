"""Supplies this process's Mobula to the interpreters that a command will choose, such as ``uv run`` or ``pixi run``.

Nothing is installed into them. PYTHONPATH leads to _site/sitecustomize.py, which reads the places of the modules from
a variable. The supervisor of a submission runs this file without importing the package, so it imports nothing of it.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping

VARIABLE = "MOBULA_SUPPLIED"
"""The variable with an entry NAME=DIRECTORY for each supplied module."""

HIDDEN = "hidden"
"""An entry of that variable. An interpreter that needs no supply then takes both variables out of ``os.environ``."""

RESTORE_PATH = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_site", "restore_path.py")
"""A script that puts Mobula's entries back into PYTHONPATH, and then runs Python with its arguments."""

_SITE = "/mobula/_runtime_env/_site"
_RAY = "/mobula/ray/_path"
_MODULES = ("mobula", "mobula_ray", "cloudpickle", "google.protobuf", "google._upb")


def variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables that supply Mobula to the processes of an environment."""
    from importlib.util import find_spec

    homes: dict[str, str] = {}
    for name in _MODULES:
        try:
            spec = find_spec(name)
        except (ImportError, ValueError):  # Its parent is missing, or a test has replaced it by a mock.
            continue
        if spec and (place := next(iter(spec.submodule_search_locations or ()), spec.origin)):
            homes[name] = os.path.dirname(place)
    return {
        VARIABLE: os.pathsep.join(f"{name}={home}" for name, home in homes.items()),
        "PYTHONPATH": os.pathsep.join(filter(None, [homes["mobula"] + _SITE, _other_entries(environment)])),
    }


def offer() -> None:
    """Supplies Mobula to the subprocesses that this process starts from now on."""
    os.environ.update(variables(os.environ))


def extend_path(path: str) -> str:
    """Adds to a worker's own PYTHONPATH the entries by which a submission provides Mobula and ``ray``."""
    if is_used():
        path = variables({"PYTHONPATH": path})["PYTHONPATH"]
    inherited = os.environ.get("PYTHONPATH", "").split(os.pathsep) if "MOBULA_SUBMISSION_UID" in os.environ else []
    entries = path.split(os.pathsep)
    return os.pathsep.join([*entries, *(entry for entry in inherited if entry.endswith(_RAY) and entry not in entries)])


def withdraw(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns an environment in which Mobula is not supplied."""
    left = {name: value for name, value in environment.items() if name not in (VARIABLE, "PYTHONPATH")}
    return left | ({"PYTHONPATH": path} if (path := _other_entries(environment)) else {})


def is_in_path(environment: Mapping[str, str]) -> bool:
    """Reports whether PYTHONPATH has an entry of Mobula's."""
    return any(
        entry.endswith((_SITE, _RAY)) for entry in os.fsdecode(environment.get("PYTHONPATH", "")).split(os.pathsep)
    )


def is_used() -> bool:
    """Reports whether this process's interpreter has Mobula only because it is supplied."""
    return any(type(finder).__name__ == "SuppliedFinder" for finder in sys.meta_path)


def _other_entries(environment: Mapping[str, str]) -> str:
    entries = environment.get("PYTHONPATH", "").split(os.pathsep)
    return os.pathsep.join(entry for entry in entries if not entry.endswith(_SITE))
