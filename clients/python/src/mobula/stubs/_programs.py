"""Which program serves the functions of a Go package."""

from __future__ import annotations

import os

VARIABLE = "MOBULA_GO_PROGRAM"
"""Programs, separated as paths are: one for all packages, and ``package=program`` for some.

Workers have it from their driver.
"""


def go_program(program: str | os.PathLike[str], package: str = "") -> None:
    """Sets the program that serves Go functions and actors.

    With ``package``, an import path, the program serves only that package. Otherwise it serves all packages that have
    no program of their own. The environment variable ``MOBULA_GO_PROGRAM`` can name the program too. A program that is
    set before ``init`` also applies in tasks.

    Raises ValueError if the program does not exist.
    """
    path = os.path.abspath(program)
    if not os.path.isfile(path):
        raise ValueError(
            f"there is no program {path}: build it first, as in `go build -o {os.path.basename(path)} ./…`"
        )
    programs = _programs()
    programs[package] = path
    os.environ[VARIABLE] = os.pathsep.join(f"{name}={path}" if name else path for name, path in programs.items())


def program_of(package: str) -> str:
    """Returns the path of the program that serves a Go package; empty for that of a Go driver, whose task this is."""
    programs = _programs()
    path = programs.get(package, programs.get("", ""))
    return os.path.abspath(path) if path else ""


def _programs() -> dict[str, str]:
    found = {}
    for entry in os.environ.get(VARIABLE, "").split(os.pathsep):
        package, _, path = entry.rpartition("=")
        if path:
            found[package] = path
    return found
