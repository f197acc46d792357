"""Programs written for Ray Tune run as they are. Each asserts its own result."""

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAMS = sorted((Path(__file__).parents[1] / "acceptance").glob("tune_*.py"))
LAST_LINES = {
    "tune_06_failure": ["ZeroDivisionError: division by zero", "tune_06_failure.py, line 11", "x=5", "error.txt"]
}


@pytest.mark.quick_cases(
    "tune_01_grid", "tune_02_first_generation", "tune_05_restore", "tune_06_failure", "tune_07_no_gpu", "tune_09_class"
)
@pytest.mark.timeout(330)
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda path: path.stem)
def test_program_runs(program, binary, tmp_path):
    command = [sys.executable, "-m", "mobula.ray", program]
    done = subprocess.run(
        command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False
    )
    assert done.returncode == 0, done.stdout
    last = "\n".join(done.stdout.splitlines()[-3:])
    assert all(words in last for words in LAST_LINES.get(program.stem, ())), last
