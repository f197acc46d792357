"""Ray's real libraries on Mobula, for each supported release. Those are installed once, into .venv-bridge-RELEASE."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from support.environments import python_with_ray

import mobula.ray
from mobula.ray._wheel import SUPPORTED

HERE = Path(__file__).resolve().parent
PINNED = mobula.ray.__version__.rpartition(".")[0]

pytestmark = [pytest.mark.timeout(1800), pytest.mark.usefixtures("binary")]


def run(release, program, home):
    # Ray's core never starts here. If it did, this file and these variables would keep it from asking clouds where it
    # runs.
    (home / "ray_bootstrap_config.yaml").write_text("{}")
    env = {**os.environ, "HOME": str(home), "RAY_USAGE_STATS_ENABLED": "0", "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}
    subprocess.run(
        [python_with_ray(release), "-m", "mobula.ray", "--libraries=ray", program],
        cwd=home,
        env=env,
        timeout=1200,
        check=True,
    )


# Data and Serve use most of the private names, so they run on every release.
CASES = [
    pytest.param(release, program, id=f"{release}-{program.stem}")
    for release in SUPPORTED
    for program in sorted((HERE / "programs").glob("*.py"))
    if release in (SUPPORTED[0], "2.57", PINNED, SUPPORTED[-1]) or program.stem in ("processing", "serving")
]


@pytest.mark.parametrize(("release", "program"), CASES)
def test_library_works(release, program, tmp_path):
    run(release, program, tmp_path)


@pytest.mark.parametrize(
    "program", sorted((HERE.parents[2] / "libraries/acceptance").glob("*_[0-9][0-9]*.py")), ids=lambda path: path.stem
)
def test_acceptance_program_works(program, tmp_path):
    if reason := re.search(r"^# (not on Ray: .*)", program.read_text(), re.MULTILINE):
        pytest.skip(reason[1])
    run(PINNED, program, tmp_path)


def test_libraries_work_on_two_nodes(tmp_path):
    run(PINNED, HERE / "two_nodes.py", tmp_path)


def test_serve_commands_act_on_rays_serve(tmp_path):
    run(PINNED, HERE / "serve_commands.py", tmp_path)
