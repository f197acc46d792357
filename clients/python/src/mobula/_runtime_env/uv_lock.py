"""Reads a project's uv.lock, to tell the packages that change with the source from those that do not."""

from __future__ import annotations

import os
import re
import tomllib
from typing import Any, NamedTuple

from mobula._runtime_env import identity


class Lock(NamedTuple):
    """The packages of a lock file."""

    editable: list[str]  # the names of the project's own packages
    fixed: list[str]  # the names of the other packages
    identity: object  # it changes if the other packages must be installed again


def read(root: str) -> Lock:
    """Reads the lock file in a directory. Raises OSError or ValueError."""
    packages: list[dict[str, Any]] = _toml(os.path.join(root, "uv.lock")).get("package", [])
    editable = {each["name"] for each in packages if each["source"].keys() & {"editable", "virtual"}}
    made_of: list[object] = [identity.content(os.path.join(root, "uv.lock"))]
    settings = {"."}
    for package in packages:
        source = package["source"]
        if package["name"] in editable:
            settings.add(source.get("editable") or source.get("virtual") or ".")
        elif (path := source.get("path") or source.get("directory")) and os.path.exists(os.path.join(root, path)):
            made_of.append(identity.content(os.path.join(root, path)))
    for directory in sorted(settings):  # They choose the default groups, and say how packages are built.
        made_of.append(repr(_toml(os.path.join(root, directory, "pyproject.toml")).get("tool", {}).get("uv")))
        made_of.append(repr(_toml(os.path.join(root, directory, "uv.toml"))))
    return Lock(sorted(editable), sorted({each["name"] for each in packages} - editable), made_of)


def versions(root: str) -> dict[str, set[str]]:
    """Returns the locked versions of each package. A package whose build computes its version has none."""
    found: dict[str, set[str]] = {}
    for package in _toml(os.path.join(root, "uv.lock")).get("package", []):
        found.setdefault(package["name"], set()).update([package["version"]] if "version" in package else [])
    return found


def name_of(requirement: str) -> str:
    """Returns the name of a requirement's package, as a lock file spells it."""
    return re.sub(r"[-_.]+", "-", re.split(r"[ =]", requirement)[0]).lower()


def _toml(path: str) -> dict[str, Any]:
    if not os.path.isfile(path):
        return {}
    with open(path, "rb") as file:
        return tomllib.load(file)
