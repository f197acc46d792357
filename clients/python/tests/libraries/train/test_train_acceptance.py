"""Programs written for Ray Train and RaySGD run unmodified."""

import os
import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.quick_cases("train_12_restart")
@pytest.mark.timeout(360)
@pytest.mark.parametrize(
    "program", sorted((Path(__file__).parents[1] / "acceptance").glob("train_*.py")), ids=lambda path: path.stem
)
def test_program_works(program, binary, tmp_path):
    env = {**os.environ, "HOME": str(tmp_path)}
    done = subprocess.run(
        [sys.executable, "-m", "mobula.ray", program],
        cwd=tmp_path,
        env=env,
        capture_output=True,
        text=True,
        timeout=300,
    )
    assert done.returncode == 0, done.stdout + done.stderr
