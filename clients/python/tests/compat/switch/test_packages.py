"""Packages from PyPI are installed with the Ray that they require.

After pip has added Mobula and mobula-ray, plain ``python`` runs them.

A program names its packages in the comment ``requires``. If it needs a newer Python or a server, the comment ``conda``
names their packages on conda-forge. The comment ``hostname`` is for a package that refuses a host with a loopback
address.

The environments stay in .venv-switch for the next run.
"""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

import pytest
from installed.environments import ROOT, run

from mobula.ray._wheel import SUPPORTED

from .environment import RUN_S, Environment, Wheels

PROGRAMS = sorted(Path(__file__).with_name("packages").glob("*.py"))
CASES = [(program, "ray") for program in PROGRAMS] + [
    (program, "mobula") for program in PROGRAMS if program.stem.startswith(("dagster", "feast"))
]

pytestmark = pytest.mark.timeout(2 * RUN_S)


def requirements(source: str, kind: str) -> list[str]:
    """Returns the packages that a program names in its comments of that kind."""
    return " ".join(re.findall(rf"^# {kind}: (.*)$", source, re.MULTILINE)).split()


def install_commands(packages: list[str], prefix: Path) -> Path:
    """Installs packages from conda-forge, and returns the directory of their commands."""
    if packages:
        command = "install" if prefix.exists() else "create"
        channel = ["--override-channels", "--channel", "conda-forge"]
        run("micromamba", command, "--yes", "--quiet", "--prefix", prefix, *channel, *packages, cwd=ROOT)
    return prefix / "bin"


@pytest.mark.parametrize(("program", "libraries"), CASES, ids=lambda value: getattr(value, "stem", value))
def test_package_runs(program: Path, libraries: str, wheels: Wheels) -> None:
    source = program.read_text()
    home = ROOT / ".venv-switch" / program.stem
    commands = install_commands(requirements(source, "conda"), home.with_suffix(".conda"))
    environment = Environment(home, commands / "python" if (commands / "python").exists() else sys.executable)
    # The upper limit keeps a new release of Ray, which the bridge does not support yet, from changing the libraries.
    (constraints := environment.home / "constraints.txt").write_text(f"ray<={SUPPORTED[-1]}.99")
    environment.uv("install", "--constraint", constraints, *requirements(source, "requires"))
    environment.uv("uninstall", "mobula", "mobula-ray")
    environment.pip("install", *wheels)
    environment.uv("check")
    choice = "MOBULA_RAY_LIBRARIES=mobula" if libraries == "mobula" else ""
    script = f"PATH=$PATH:{shlex.quote(str(commands))} {choice} python program.py 2>&1"
    if hostname := requirements(source, "hostname"):
        script = shlex.join(["unshare", "--uts", "bash", "-ec", f"hostname {hostname[0]}; {script}"])
    output = environment.bash(script, source)
    assert "OK" in output.splitlines()
    assert re.search(
        r"Running on Mobula \S+ with " + ("its own libraries" if choice else "the libraries of Ray"), output
    )
