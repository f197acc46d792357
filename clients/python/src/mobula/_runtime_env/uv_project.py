"""Installs the locked packages of a project that `uv_run` has described.

That happens on a node that lacks the driver's environment.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Any

from mobula._runtime_env import copies, foreign, venv

OWN_PACKAGES = ("mobula", "mobula-ray")
"""These come from the node. A lock file usually names them by paths that only the driver's machine has."""


def sites() -> list[str]:
    """Returns the directories of this interpreter's packages. With ``--with``, there are several."""
    return [entry for entry in sys.path if os.path.basename(entry) == "site-packages" and os.path.isdir(entry)]


def installation() -> str:
    """Returns a hash that tells this environment from another one at the same path."""
    paths = sorted(
        os.path.join(site, name) for site in sites() for name in os.listdir(site) if name.endswith(".dist-info")
    )
    return venv.name_for([(path, os.stat(path).st_mtime_ns) for path in paths])


def on_drivers_node() -> bool:
    """Reports whether the driver has run on this node's machine."""
    return copies.AWAY not in os.environ and "MOBULA_REMOTE_DRIVER" not in os.environ


def is_active(project: Mapping[str, Any]) -> bool:
    """Reports whether this process runs in the driver's own environment."""
    return bool(project["prefix"] == sys.prefix and (on_drivers_node() or project["installation"] == installation()))


def start_directory(project: Mapping[str, Any]) -> str:
    """Returns the copy of the driver's directory, or else that of the project."""
    root: str = project["uri"].removeprefix("file://")
    return start if os.path.isdir(start := os.path.normpath(os.path.join(root, project["start"]))) else root


def ensure(project: Mapping[str, Any], version: str, variables: Mapping[str, str]) -> foreign.Interpreter:
    """Returns the interpreter of the project's environment.

    ``version`` is the minor version of the driver's Python. Raises InstallError.
    """
    root = project["uri"].removeprefix("file://")
    base = sys.executable if version in ("", "{}.{}".format(*sys.version_info)) else version

    def build(path: str) -> None:
        uv = venv.find_uv(variables) or [venv.ensure("pip", {"packages": ["uv"]}, variables), "-P", "-m", "uv"]
        uv += ["--directory", root]
        own = {
            name: value for name, value in variables.items() if name not in ("PYTHONPATH", "UV_LOCKED", "VIRTUAL_ENV")
        }
        own |= {**project["variables"], "UV_PROJECT_ENVIRONMENT": f"{path}/env"}
        options = [*project["select"], *project["install"], *(f"--no-install-package={name}" for name in OWN_PACKAGES)]
        venv.run(path, [*uv, "sync", "--frozen", "--project", project["member"], "--python", base, *options], own)
        if project["added"]:
            venv.run(
                path,
                [*uv, "pip", "install", "--no-deps", "--python", f"{path}/env", *project["install"], *project["added"]],
                own,
            )

    made_of = {name: project[name] for name in ("uri", "member", "select", "install", "variables", "added")}
    path = venv.build_once(venv.name_for([made_of, base]), build)
    found = foreign.equip(f"{path}/env/bin/python", variables)
    return found._replace(variables=found.variables | venv.activation(f"{path}/env"), uses=[*found.uses, path])
