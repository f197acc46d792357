"""Makes an interpreter that conda or uv has installed able to run workers.

If it lacks Mobula or a dependency, it gets links to those of this process. Mobula is never installed by name, because
that name on PyPI is an unrelated project.
"""

from __future__ import annotations

import glob
import importlib.util
import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from mobula._runtime_env import venv

_PACKAGES = {"mobula": ["mobula"], "cloudpickle": ["cloudpickle"], "protobuf": ["google.protobuf", "google._upb"]}
_PROBE = """
import json, os, sys
from importlib.util import find_spec
own = find_spec("mobula")
has = {
    "mobula": own and own.origin and os.path.exists(os.path.dirname(own.origin) + "/_zygote.py"),
    "cloudpickle": find_spec("cloudpickle"),
    "protobuf": find_spec("google") and find_spec("google.protobuf"),
}
print("\\nmobula: " + json.dumps(["%d.%d" % sys.version_info[:2], [name for name in has if not has[name]],
    dict(os.environ)]))
"""
_OF_THE_SHELL = ("PWD", "OLDPWD", "SHLVL", "_")


class Interpreter(NamedTuple):
    """An interpreter, its minor version, the variables that it needs, and the cached directories that it uses."""

    path: str
    version: str
    variables: dict[str, str]
    uses: list[str]


def equip(python: str, variables: Mapping[str, str], activate: Sequence[str] = ()) -> Interpreter:
    """Examines an interpreter, and links what it lacks.

    ``activate`` is a command that runs another one in the interpreter's environment.
    """
    lines = output([*activate, python, "-c", _PROBE], variables).splitlines()
    version, missing, active = json.loads(
        [line for line in lines if line.startswith("mobula: ")][-1].removeprefix("mobula: ")
    )
    changed = {
        name: value for name, value in active.items() if variables.get(name) != value and name not in _OF_THE_SHELL
    }
    uses = [_link(missing)] if missing else []
    path = [active.get("PYTHONPATH"), *uses]
    if "mobula" in missing and variables.get("MOBULA_RAY", "") not in ("", "0"):  # for the subprocesses of tasks
        path.append(os.path.join(uses[0], "mobula", "ray", "_path"))
    if missing:
        changed["PYTHONPATH"] = os.pathsep.join(filter(None, path))
    return Interpreter(python, version, changed, uses)


def output(command: Sequence[str], variables: Mapping[str, str]) -> str:
    """Returns the standard output of a command, or raises InstallError.

    The command does not see the modules of the working directory.
    """
    done = subprocess.run(
        command, env=dict(variables), cwd="/", stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    if done.returncode:
        raise venv.InstallError(
            f"{command[0]} ended with status {done.returncode}:\n{done.stderr[-2000:].decode(errors='replace')}"
        )
    return done.stdout.decode(errors="replace")


def _link(packages: Sequence[str]) -> str:
    """Returns a directory with links to some packages of this interpreter, and to their metadata."""
    links: dict[str, str] = {}
    for package in packages:
        for module in _PACKAGES[package]:
            if (spec := importlib.util.find_spec(module)) and spec.submodule_search_locations:
                name = module.replace(".", "/")
                links[name] = os.path.realpath(next(iter(spec.submodule_search_locations)))
                for metadata in glob.glob(f"{glob.escape(links[name].removesuffix(name))}{package}-*.dist-info"):
                    links[os.path.basename(metadata)] = metadata

    def build(path: str) -> None:
        for name, target in links.items():
            os.makedirs(os.path.dirname(os.path.join(path, name)), exist_ok=True)
            os.symlink(target, os.path.join(path, name))

    return venv.build_once(venv.name_for(links), build)
