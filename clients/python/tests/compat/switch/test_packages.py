"""Packages from PyPI are installed with the Ray that they require.

After pip has added Mobula and mobula-ray, plain ``python`` runs them.

The environments stay in .venv-switch for the next run.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from installed.environments import ROOT

from mobula.ray._wheel import SUPPORTED

from .environment import RUN_S, Environment, Wheels

PROGRAMS = sorted(Path(__file__).with_name("packages").glob("*.py"))
CASES = [(program, "ray") for program in PROGRAMS] + [
    (program, "mobula") for program in PROGRAMS if program.stem.startswith(("dagster", "feast"))
]

pytestmark = pytest.mark.timeout(2 * RUN_S)


@pytest.mark.parametrize(("program", "libraries"), CASES, ids=lambda value: getattr(value, "stem", value))
def test_package_runs(program: Path, libraries: str, wheels: Wheels) -> None:
    source = program.read_text()
    environment = Environment(ROOT / ".venv-switch" / program.stem)
    # The upper limit keeps a new release of Ray, which the bridge does not support yet, from changing the libraries.
    (constraints := environment.home / "constraints.txt").write_text(f"ray<={SUPPORTED[-1]}.99")
    environment.uv(
        "install", "--constraint", constraints, *re.findall(r"^# requires: (.*)", source, re.MULTILINE)[0].split()
    )
    environment.uv("uninstall", "mobula", "mobula-ray")
    environment.pip("install", *wheels)
    environment.uv("check")
    choice = "MOBULA_RAY_LIBRARIES=mobula" if libraries == "mobula" else ""
    output = environment.bash(f"{choice} python program.py 2>&1", source)
    assert "OK" in output.splitlines()
    assert re.search(
        r"Running on Mobula \S+ with " + ("its own libraries" if choice else "the libraries of Ray"), output
    )
