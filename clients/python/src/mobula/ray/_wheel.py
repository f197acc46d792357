"""The installed Ray, which is found without importing it."""

from __future__ import annotations

import functools
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder
from typing import NamedTuple

SUPPORTED = ("2.55", "2.56", "2.57", "2.58", "2.59", "2.60", "2.61")
"""The releases whose libraries the bridge supports."""
RANGE = f"{SUPPORTED[0]} to {SUPPORTED[-1]}"


class Wheel(NamedTuple):
    """The directory of the package ``ray``, and its version."""

    root: str
    version: str
    commit: str

    @property
    def supported(self) -> bool:
        """Whether the bridge supports this release."""
        return ".".join(self.version.split(".")[:2]) in SUPPORTED

    def find(self, name: str) -> ModuleSpec | None:
        """Returns the spec of a module below ``ray``."""
        return PathFinder.find_spec(name, [os.path.join(self.root, *name.split(".")[1:-1])])

    def lacks(self, name: str) -> str:
        """Returns the error message for a name that this release needs and the bridge lacks."""
        return (
            f"{name} is not available with the libraries of Ray {self.version} on Mobula; "
            f"they are tested with Ray {RANGE}"
        )


@functools.cache
def find() -> Wheel | None:
    """Returns the first Ray on the path, if there is one."""
    for entry in sys.path:
        root = os.path.abspath(os.path.join(entry, "ray"))
        if root != os.path.dirname(__file__) and os.path.exists(path := os.path.join(root, "_version.py")):
            names = {"__name__": "ray._version"}
            with open(path, "rb") as file:
                exec(file.read(), names)
            return Wheel(root, names["version"], names.get("commit", ""))
    return None


def installed() -> Wheel:
    """Returns the first Ray on the path. Raises ModuleNotFoundError if there is none."""
    if found := find():
        return found
    raise ModuleNotFoundError(
        f"--libraries=ray needs Ray's wheel, which {sys.executable} on {os.uname().nodename} does not have: run "
        f"pip install 'ray[tune,train,serve,data,rllib]=={SUPPORTED[-1]}.*' on every node, "
        "or start the program with MOBULA_RAY_LIBRARIES=mobula",
        name="ray",
    )


class Partial:
    """The base class of partial replacements for Ray's private classes.

    The error for a missing attribute names it and Ray's version.
    """

    def __getattr__(self, name: str) -> object:
        raise AttributeError(installed().lacks(f"{type(self).__name__}.{name}"), name=name)
