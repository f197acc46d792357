"""The installed Ray, which is found without importing it."""

from __future__ import annotations

import functools
import os
import runpy
import sys
from importlib.machinery import ModuleSpec, PathFinder
from typing import NamedTuple

TESTED = ("2.60", "2.61")
"""The releases that the bridge is tested with."""


class Wheel(NamedTuple):
    """The directory of the package ``ray``, and its version."""

    root: str
    version: str

    def find(self, name: str) -> ModuleSpec | None:
        """Returns the spec of a module below ``ray``."""
        return PathFinder.find_spec(name, [os.path.join(self.root, *name.split(".")[1:-1])])

    def lacks(self, name: str) -> str:
        """Returns what is said when this release asks for a name that the bridge does not have."""
        return f"{name} is not available with the libraries of Ray {self.version} on Mobula; they are tested with Ray {' and '.join(TESTED)}"


@functools.cache
def installed() -> Wheel:
    """Returns the first Ray on the path. Raises ModuleNotFoundError if there is none."""
    for entry in sys.path:
        root = os.path.abspath(os.path.join(entry, "ray"))
        if os.path.exists(file := os.path.join(root, "_version.py")):
            return Wheel(root, runpy.run_path(file)["version"])
    advice = f"pip install 'ray[tune,train,serve,data,rllib]=={TESTED[-1]}.*'"
    raise ModuleNotFoundError(f"--libraries=ray needs Ray's wheel, which {sys.executable} does not have: {advice}", name="ray")


class Partial:
    """The base of what stands for a part of one of Ray's private classes: the rest is missing by name and version."""

    def __getattr__(self, name: str) -> object:
        raise AttributeError(installed().lacks(f"{type(self).__name__}.{name}"), name=name)
