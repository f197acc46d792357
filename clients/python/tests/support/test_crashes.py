"""A test that crashes its process fails a parallel run."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

_TESTS = Path(__file__).parents[1]
# The suite's own fixture of this name works only in the suite's folder.
_HEADER = "import os, pytest\n@pytest.fixture\ndef _quick_workers(): pass\n"


@pytest.mark.long(ci=True)
def test_a_crash_ends_a_parallel_run(tmp_path: Path) -> None:
    for name in "abcd":
        (tmp_path / f"test_{name}.py").write_text(_HEADER + "".join(f"def test_{i}(): pass\n" for i in range(4)))
    (tmp_path / "test_z.py").write_text(_HEADER + "def test_crashes(): os.kill(os.getpid(), 9)\n")
    settings = ["-c", str(_TESTS.parent / "pyproject.toml"), "--rootdir", str(tmp_path), "-p", "conftest"]
    command = [sys.executable, "-m", "pytest", *settings, "--numprocesses=2", "--dist=loadfile", str(tmp_path)]
    environment = {**os.environ, "PYTHONPATH": str(_TESTS), "PYTEST_ADDOPTS": ""}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert "crashed while running 'test_z.py::test_crashes'" in done.stdout
