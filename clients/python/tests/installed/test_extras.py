"""The core needs only its declared dependencies, and each library only its extra."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from .environments import EXTRAS, LARGE_EXTRAS, NEEDED_BY_PROGRAM, PROGRAMS, ROOT, Environment, pins, run

pytestmark = pytest.mark.timeout(900)


def test_the_core_runs_alone(wheel: Path, tmp_path: Path) -> None:
    Environment(tmp_path, wheel, constraints=pins()).run_program("core")


@pytest.mark.parametrize(
    "extra",
    [pytest.param(each, marks=pytest.mark.long if each in LARGE_EXTRAS else ()) for each in EXTRAS],
)
def test_a_library_runs_with_only_its_extra(wheel: Path, tmp_path: Path, extra: str) -> None:
    Environment(tmp_path, f"{wheel}[{extra}]", *NEEDED_BY_PROGRAM.get(extra, ()), constraints=pins()).run_program(extra)


def test_arrays_pass_between_tasks_actors_and_joblib(wheel: Path, tmp_path: Path) -> None:
    Environment(tmp_path, wheel, "numpy", "joblib", constraints=pins()).run(PROGRAMS / "arrays.py")


@pytest.mark.long
def test_pip_installs_from_a_git_url_as_the_manual_says(binary: str, tmp_path: Path) -> None:
    """pip clones the last commit. tests/distribution/test_package.py covers the build of the binary."""
    (requirement,) = re.findall(r"pip install '(.* @ git\+.*)'", (ROOT / "docs" / "start" / "install.md").read_text())
    commit = run("git", "rev-parse", "HEAD", cwd=ROOT).strip()
    local = requirement.replace("https://HOST/mobula.git@COMMIT", f"{ROOT.as_uri()}@{commit}")
    assert local != requirement
    environment = Environment(tmp_path, "pip")
    environment.run("-m", "pip", "install", "--no-cache-dir", local, MOBULA_BUILD_BINARY=binary)
    environment.run_program("joblib")
