"""Virtual environments for the options ``pip`` and ``uv``.

There is one for each set of packages. It is created once and kept for all programs of the user.

An environment sees everything that the interpreter of the program sees, and what was installed into it goes before
that. It is named after the hash of what it was made of, as `identity` describes that.
It is made at its final place under a lock, and counts only when the file that marks it as whole is there.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from mobula._runtime_env import identity, snapshot

KEEP = 10 << 30
"""How many bytes of environments are kept when they are not in use."""

WORKING_DIR = "RAY_RUNTIME_ENV_CREATE_WORKING_DIR"
"""The variable by which requirements name the working_dir."""

_LINES = 20
_WHOLE = ".mobula-whole"
_PARENT = "_mobula_parent.pth"


class InstallError(Exception):
    """An environment could not be made; the message has the last lines of the installer."""


def cache_directory() -> str:
    """Returns the user's directory for environments."""
    named = os.environ.get("MOBULA_CACHE_DIR")
    if not named:
        named = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "mobula")
    return os.path.join(named, "environments")


def ensure(tool: str, spec: Mapping[str, Any], variables: Mapping[str, str]) -> str:
    """Returns the interpreter of the environment with these packages, making it if nobody has.

    Args:
        tool: "pip" or "uv".
        spec: as `mobula._runtime_env` has normalized it: packages, and the installer's options.
        variables: the environment of the installer.

    Raises:
        InstallError: the installer failed.
        OSError: there is no room, or no right to write.
    """
    spec = {**spec, "packages": [identity.locate(line, variables.get(WORKING_DIR, "")) for line in spec["packages"]]}

    def build(path: str) -> None:
        _make(path)
        packages = [line.replace(f"${{{WORKING_DIR}}}", variables.get(WORKING_DIR, "")) for line in spec["packages"]]
        install = _pip if tool == "pip" else _uv
        install(path, os.path.join(path, "bin", "python"), {**spec, "packages": packages}, variables)

    return os.path.join(build_once(_digest(tool, spec, variables), build), "bin", "python")


def build_once(name: str, build: Callable[[str], None]) -> str:
    """Returns a directory of the cache. Unless it is complete, ``build`` gets it empty, and fills it."""
    store = cache_directory()
    os.makedirs(store, mode=0o700, exist_ok=True)
    path = os.path.join(store, name)
    if not os.path.exists(os.path.join(path, _WHOLE)):
        with snapshot.locked(path + ".build"):  # Not the lock of the directory, which the first builder's workers keep.
            if not os.path.exists(os.path.join(path, _WHOLE)):  # nobody made it while we waited
                _build(path, build)
        snapshot.sweep(store, KEEP)
    return path


def _build(path: str, build: Callable[[str], None]) -> None:
    with snapshot.locked(path):
        if os.path.exists(os.path.join(path, _WHOLE)):  # An earlier version of Mobula takes only this lock.
            return
        shutil.rmtree(path, ignore_errors=True)
        try:
            os.makedirs(path, exist_ok=True)
            build(path)
        except BaseException:
            shutil.rmtree(path, ignore_errors=True)
            raise
        open(os.path.join(path, _WHOLE), "wb").close()


def name_for(made_of: object) -> str:
    """Returns the hash of a value that JSON can express."""
    return hashlib.sha256(json.dumps(made_of, sort_keys=True).encode()).hexdigest()[:32]


def activation(path: str) -> dict[str, str]:
    """Returns the variables that activate a virtual environment."""
    return {"VIRTUAL_ENV": path, "PATH": os.path.join(path, "bin") + os.pathsep + os.environ.get("PATH", os.defpath)}


def site_directory(python: str) -> str:
    """Returns where an environment of this interpreter has its packages."""
    import sysconfig

    return sysconfig.get_path("purelib", "venv", vars={"base": os.path.dirname(os.path.dirname(python))})


def _digest(tool: str, spec: Mapping[str, Any], variables: Mapping[str, str]) -> str:
    described = identity.Requirements(variables, cache_directory())
    options = spec.get("pip_install_options") or spec.get("uv_pip_install_options") or []
    packages = [described.of_line(line) for line in spec["packages"]]
    return name_for([tool, {**spec, "packages": packages}, described.of_settings(options), described.of_interpreter()])


# --- making it --------------------------------------------------------------------------------------------------------


def _make(path: str) -> None:
    """Makes an environment without packages that sees those of this interpreter."""
    import site
    import venv

    inside = sys.prefix != sys.base_prefix
    venv.EnvBuilder(system_site_packages=not inside or _sees_system(), symlinks=True).create(path)
    if inside:  # a venv sees the system's packages, but not those of the venv that made it
        parents = site.getsitepackages([sys.prefix])
        inherit(site_directory(os.path.join(path, "bin", "python")), parents)


def inherit(site: str, parents: Sequence[str]) -> None:
    """Makes an environment, whose packages are in ``site``, see those of other directories after its own."""
    with open(os.path.join(site, _PARENT), "w", encoding="utf-8") as file:
        file.writelines(f"import site; site.addsitedir({parent!r})\n" for parent in parents)


def _sees_system() -> bool:
    try:
        with open(os.path.join(sys.prefix, "pyvenv.cfg"), encoding="utf-8") as f:
            return any(line.replace(" ", "").strip().lower() == "include-system-site-packages=true" for line in f)
    except OSError:
        return False


def _pip(path: str, python: str, spec: Mapping[str, Any], variables: Mapping[str, str]) -> None:
    _need_pip(path, python, variables)
    pip = [python, "-P", "-m", "pip"]
    if spec.get("pip_version"):
        run(
            path, [*pip, "install", "--disable-pip-version-check", "--no-input", f"pip{spec['pip_version']}"], variables
        )
    options = spec.get("pip_install_options") or []
    run(
        path,
        [*pip, "install", "--disable-pip-version-check", "--no-input", *options, "-r", _requirements(path, spec)],
        variables,
    )
    if spec.get("pip_check"):
        run(path, [*pip, "check", "--disable-pip-version-check"], variables)


def _uv(path: str, python: str, spec: Mapping[str, Any], variables: Mapping[str, str]) -> None:
    from mobula._runtime_env import uv_metadata

    uv = find_uv(variables)
    if uv is None or spec.get("uv_version"):
        _need_pip(path, python, variables)
        wanted = f"uv{spec.get('uv_version') or ''}"
        run(
            path, [python, "-P", "-m", "pip", "install", "--disable-pip-version-check", "--no-input", wanted], variables
        )
        uv = [python, "-P", "-m", "uv"]
    options = spec.get("uv_pip_install_options") or []
    with uv_metadata.shown(python, site_directory(python), variables):
        run(path, [*uv, "pip", "install", "--python", python, *options, "-r", _requirements(path, spec)], variables)
        if spec.get("uv_check"):
            run(path, [*uv, "pip", "check", "--python", python], variables)


def find_uv(variables: Mapping[str, str]) -> list[str] | None:
    """Returns the command of this machine's uv, if there is one."""
    places = os.pathsep.join((os.path.dirname(sys.executable), variables.get("PATH", os.defpath)))
    found = shutil.which("uv", path=places)
    return None if found is None else [found]


def _need_pip(path: str, python: str, variables: Mapping[str, str]) -> None:
    """Sees to it that the environment has a pip: it mostly sees that of the interpreter."""
    if (
        subprocess.run(
            [python, "-P", "-c", "import pip"], env=dict(variables), capture_output=True, check=False
        ).returncode
        != 0
    ):
        run(path, [python, "-P", "-m", "ensurepip", "--default-pip"], variables)


def _requirements(path: str, spec: Mapping[str, Any]) -> str:
    file = os.path.join(path, "requirements.txt")
    with open(file, "w", encoding="utf-8") as f:
        f.writelines(line + "\n" for line in spec["packages"])
    return file


def run(path: str, command: Sequence[str], variables: Mapping[str, str]) -> None:
    """Runs an installer. Raises InstallError with the last of what it said."""
    log = os.path.join(path, "install.log")
    with open(log, "ab+") as output:
        status = subprocess.run(
            command, env=dict(variables), stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False
        ).returncode
        if status == 0:
            return
        output.seek(max(0, output.tell() - (16 << 10)))
        last = output.read().decode(errors="replace").splitlines()[-_LINES:]
    from mobula._storage.uris import redact

    raise InstallError(redact("\n".join([f"{' '.join(command)} ended with status {status}:", *last])))
