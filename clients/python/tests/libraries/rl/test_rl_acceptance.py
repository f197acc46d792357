"""Programs that are written for RLlib run unmodified. Each asserts its own result."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAMS = sorted((Path(__file__).parents[1] / "acceptance").glob("rl_*.py"))


@pytest.mark.quick_cases("rl_with_tune")
@pytest.mark.timeout(360)
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda path: path.stem)
def test_program(binary, program, tmp_path):
    subprocess.run(
        [sys.executable, "-m", "mobula.ray", program],
        cwd=tmp_path,
        env={**os.environ, "HOME": str(tmp_path)},
        timeout=300,
        check=True,
    )
