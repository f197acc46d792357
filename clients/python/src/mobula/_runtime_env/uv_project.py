"""Installs the locked packages of a project that `uv_run` has described.

That happens on a node that lacks the driver's environment.
"""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from mobula._runtime_env import copies, foreign, snapshot, uv_lock, venv

OWN_PACKAGES = ("mobula", "mobula-ray")
"""These come from the node. A lock file usually names them by paths that only the driver's machine has."""

_VERSION_VARIABLES = (
    "PBR_VERSION", "PDM_BUILD_SCM_VERSION", "POETRY_DYNAMIC_VERSIONING_BYPASS", "SETUPTOOLS_SCM_PRETEND_VERSION",
    "UV_DYNAMIC_VERSIONING_BYPASS",
)  # fmt: skip
"""The variables from which build backends take a version instead of asking git. hatch-vcs uses setuptools-scm's."""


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


def is_own_version(version: str) -> bool:
    """Reports whether this interpreter has the driver's minor version, which is "" if it is unknown."""
    return version in ("", "{}.{}".format(*sys.version_info))


def ensure(project: Mapping[str, Any], version: str, variables: Mapping[str, str]) -> foreign.Interpreter:
    """Returns the interpreter of the project's environment.

    That environment has only the editable packages and those of ``--with``. It inherits the others from a second one,
    which an edit of the source leaves unchanged.

    ``version`` is the minor version of the driver's Python. Raises InstallError.
    """
    uv = _Uv(project, sys.executable if is_own_version(version) else version, variables)
    python = [sys.version, sys.base_prefix] if is_own_version(version) else version
    made_of = [python, *(project[name] for name in ("member", "select", "install", "variables"))]
    uses: list[str] = []
    lock = uv_lock.read(uv.root) if uv.root else uv_lock.Lock([], [], None)
    if uv.root:
        computed = [item for item in sorted(uv.versions.items()) if item[0] in lock.fixed]
        name = venv.name_for([made_of, lock.identity, *computed])
        uses.append(venv.build_once(name, lambda path: uv.sync(path, lock.fixed, lock.editable)))
        snapshot.use(uses[0])

    def build(path: str) -> None:
        uv.run(path, "venv", "--no-project", "--python", uv.python, f"{path}/env")
        if uses:
            _inherit(f"{path}/env", f"{uses[0]}/env")
            uv.sync(path, lock.editable, lock.fixed, "--inexact")
        elif is_own_version(version):
            venv.inherit(_site(f"{path}/env"), sites())
        uv.add(path, project["added"])

    sources = [project["uri"], project["added"], uses or sites(), *sorted(uv.versions.items())]
    path = venv.build_once(venv.name_for([made_of, *sources]), build)
    found = foreign.equip(f"{path}/env/bin/python", variables)
    return found._replace(variables=found.variables | venv.activation(f"{path}/env"), uses=[*found.uses, *uses, path])


class _Uv:
    """Runs this node's uv in its copy of a project."""

    def __init__(self, project: Mapping[str, Any], python: str, variables: Mapping[str, str]) -> None:
        self.root: str = project["uri"].removeprefix("file://")
        self.python = python
        self.versions: Mapping[str, str] = project.get("versions", {})  # A driver of version 0.4.0 sends none.
        self._project = project
        self._variables = variables

    def run(self, path: str, *arguments: str, version: str = "") -> None:
        """Runs a subcommand for the environment in a directory of the cache. All its builds get ``version``."""
        given = self._variables
        uv = venv.find_uv(given) or [venv.ensure("pip", {"packages": ["uv"]}, given), "-P", "-m", "uv"]
        own = {name: value for name, value in given.items() if name not in ("PYTHONPATH", "UV_LOCKED", "VIRTUAL_ENV")}
        own |= {**self._project["variables"], "UV_PROJECT_ENVIRONMENT": f"{path}/env"}
        own |= dict.fromkeys(_VERSION_VARIABLES if version else (), version)
        venv.run(path, [*uv, "--directory", self.root or path, *arguments], own)

    def sync(self, path: str, wanted: Sequence[str], others: Sequence[str], *options: str) -> None:
        """Installs some locked packages, and not the others.

        A package whose version is computed gets its own command, because not all backends have a variable for the
        version of one package.
        """
        computed = [name for name in wanted if name in self.versions]
        self._sync(path, [*others, *computed], options)
        for name in computed:
            # uv may have cached a build of the same files with another version.
            again = ["--inexact", f"--reinstall-package={name}"]
            self._sync(path, [each for each in (*wanted, *others) if each != name], again, self.versions[name])

    def add(self, path: str, requirements: Sequence[str]) -> None:
        """Installs exact requirements, without their dependencies."""
        install = ["pip", "install", "--no-deps", f"--python={path}/env", *self._project["install"]]
        if plain := [each for each in requirements if uv_lock.name_of(each) not in self.versions]:
            self.run(path, *install, *plain)
        for each in requirements:
            if (name := uv_lock.name_of(each)) in self.versions:
                self.run(path, *install, f"--reinstall-package={name}", each, version=self.versions[name])

    def _sync(self, path: str, left_out: Sequence[str], options: Sequence[str], version: str = "") -> None:
        project = self._project
        skipped = [f"--no-install-package={name}" for name in (*OWN_PACKAGES, *left_out)]
        chosen = ["--python", self.python, *project["select"], *project["install"], *skipped, *options]
        self.run(path, "sync", "--frozen", "--project", project["member"], *chosen, version=version)


def _site(environment: str) -> str:
    return str(next(Path(environment).glob("lib/*/site-packages")))


def _inherit(environment: str, parent: str) -> None:
    """Gives an environment the packages of another one, with their commands and their data files."""
    venv.inherit(_site(environment), [_site(parent)])
    for source in [*Path(parent).iterdir(), *Path(parent, "bin").iterdir()]:
        target = Path(environment, source.relative_to(parent))
        if os.path.lexists(target):
            continue
        if source.is_dir():  # It is no link, because the editable packages may install files into it.
            shutil.copytree(source, target, copy_function=os.symlink)
            continue
        with source.open("rb") as file:
            is_script = file.read(2) == b"#!"
        if is_script:  # Its interpreter must see the editable packages too.
            target.write_bytes(source.read_bytes().replace(os.fsencode(parent), os.fsencode(environment)))
            target.chmod(0o755)
        else:
            target.symlink_to(source)
