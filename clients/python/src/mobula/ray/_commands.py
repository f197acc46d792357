"""The commands ``ray`` and ``serve``.

Ray and mobula-ray both install scripts of these names, and either script leads here.
"""

from __future__ import annotations

import importlib
import os
import shlex
import sys
from typing import NoReturn

from mobula.ray import _choice

# These commands of Serve run in the calling process. The others use the cluster's HTTP port.
_LOCAL_SERVE_COMMANDS = ("build", "controller-health", "run", "start")

# The shell starts Python, because the first line of a script cannot name a path that is long or has spaces.
_SCRIPT = """\
#!/bin/sh
'''exec' {python} "$0" "$@"
'''
import sys
from {module} import {function}
if __name__ == "__main__":
    sys.exit({function}())
"""


def ray() -> NoReturn:
    """Runs ``ray`` with the arguments of this process."""
    libraries = _libraries("ray")
    if sys.argv[1:] == ["--version"]:
        # Scripts parse the standard output, so it is the same as Ray's.
        print(f"ray, version {importlib.import_module('ray').__version__}", flush=True)
        _choice.announce(libraries)
        sys.exit(0)
    _exec("ray")


def serve() -> NoReturn:
    """Runs ``serve`` with the arguments of this process."""
    name = sys.argv[1] if len(sys.argv) > 1 else ""
    if _libraries("serve") == "ray" and name in _LOCAL_SERVE_COMMANDS:
        if command := getattr(importlib.import_module("ray.serve.scripts"), name.replace("-", "_"), None):
            sys.exit(command.main(sys.argv[2:], prog_name=f"serve {name}"))
    _exec("ray", "serve")


def _libraries(command: str) -> str:
    try:
        return _choice.choose()
    except ValueError as error:
        sys.exit(f"{command}: {error}")


def _exec(*command: str) -> NoReturn:
    from mobula._program.node import exec_binary

    exec_binary([*command, *sys.argv[1:]])


def restore() -> None:
    """Writes the missing scripts of Ray or mobula-ray.

    Uninstalling either package deletes the scripts that both own.
    """
    from importlib.metadata import distributions

    packages = [
        package for name in ("ray", "mobula-ray") for package in distributions(name=name) if package.entry_points
    ]
    if not packages:
        raise FileNotFoundError(f"neither Ray nor mobula-ray is installed for {sys.executable}")
    for package in packages:
        # Since Python 3.12, Distribution.files leaves out the files that are missing.
        files = [line.rsplit(",", 2)[0] for line in (package.read_text("RECORD") or "").splitlines()]
        for entry in package.entry_points.select(group="console_scripts"):
            for path in (
                os.path.normpath(str(package.locate_file(file))) for file in files if file.endswith(f"bin/{entry.name}")
            ):
                if not os.path.lexists(path):
                    with open(
                        os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o777), "w", encoding="utf-8"
                    ) as script:
                        script.write(
                            _SCRIPT.format(python=shlex.quote(sys.executable), module=entry.module, function=entry.attr)
                        )
                    print(f"Restored {path}")
