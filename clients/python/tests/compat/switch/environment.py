"""Virtual environments into which pip or uv installs real wheels, and whose programs run without a route to other
machines.
"""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import NamedTuple

from installed.environments import ROOT, run
from support.namespaces import run_in_namespaces

PROJECT = ROOT / "clients" / "python-ray"
RUN_S = 600
# With these settings and the file ray_bootstrap_config.yaml, neither Ray nor another package reports its use or asks
# for cloud metadata.
_OFFLINE = """
export RAY_USAGE_STATS_ENABLED=0 RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER=0 AWS_EC2_METADATA_DISABLED=true
export DO_NOT_TRACK=1 HF_HUB_OFFLINE=1
export PREFECT_SERVER_ANALYTICS_ENABLED=false DAGSTER_DISABLE_TELEMETRY=1 PIP_NO_INDEX=1 UV_OFFLINE=1 HOME=$DIR
unset MOBULA_BINARY MOBULA_RAY MOBULA_RAY_LIBRARIES MOBULA_PRELOAD PYTHONPATH PYTHONDONTWRITEBYTECODE
cd; echo '{}' >ray_bootstrap_config.yaml
"""


class Wheels(NamedTuple):
    mobula: Path
    switch: Path


def build_project(project: Path, directory: Path) -> Path:
    """Builds the wheel of a project in place."""
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory, cwd=project)
    (wheel,) = directory.glob("*.whl")
    return wheel


class Environment:
    """The virtual environment in a directory. It is created if it is missing."""

    def __init__(self, home: Path, interpreter: str | Path = sys.executable) -> None:
        self.home = home
        self.python = home / "bin" / "python"
        if not self.python.exists():
            run("uv", "venv", "--quiet", "--python", interpreter, home, cwd=ROOT)
            self.uv("install", "pip")

    def uv(self, command: str, *arguments: str | Path) -> str:
        return run("uv", "pip", command, "--python", self.python, *arguments, cwd=self.home)

    def pip(self, command: str, *arguments: str | Path) -> str:
        """Runs the environment's own pip, in whose process the switch is active."""
        flags = {"install": ["--no-compile"], "uninstall": ["--yes"]}.get(command, [])
        return run(self.python, "-m", "pip", command, *flags, *arguments, cwd=self.home, PYTHONDONTWRITEBYTECODE="")

    def bash(self, script: str, program: str = "") -> str:
        """Runs a script in the activated environment, in a new directory that has ``program.py``.

        Returns its standard output.
        """
        activate = f". {shlex.quote(str(self.home))}/bin/activate"
        return run_in_namespaces(
            f"{_OFFLINE}{activate}\ntimeout {RUN_S} bash -euo pipefail -c {shlex.quote(script)}; exit", program, ""
        )
