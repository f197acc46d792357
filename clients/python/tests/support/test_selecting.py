"""The folders and the mark ``long`` choose the right tests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

_TESTS = Path(__file__).parents[1]


def _collect(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Lists the tests of a folder with this suite's settings and hooks."""
    settings = ["-c", str(_TESTS.parent / "pyproject.toml"), "--rootdir", str(folder), "-p", "conftest"]
    command = [sys.executable, "-m", "pytest", *settings, "--collect-only", "-q", *arguments, str(folder)]
    environment = {**os.environ, "PYTHONPATH": str(_TESTS), "PYTEST_ADDOPTS": ""}
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)


def test_a_plain_run_has_only_the_quick_ordinary_tests(tmp_path: Path) -> None:
    for name in ("calls", "compat", "search"):
        (tmp_path / name).mkdir()
        tests = "import pytest\ndef test_1(): pass\n@pytest.mark.long\ndef test_2(): pass\n"
        (tmp_path / name / f"test_{name}.py").write_text(tests)
    assert [word for word in _collect(tmp_path).stdout.split() if "::" in word] == ["calls/test_calls.py::test_1"]


def test_a_misspelt_option_of_the_mark_is_refused(tmp_path: Path) -> None:
    (tmp_path / "test_a.py").write_text("import pytest\n@pytest.mark.long(CI=True)\ndef test_1(): pass\n")
    done = _collect(tmp_path)
    assert done.returncode == pytest.ExitCode.INTERRUPTED and "takes either ci=True" in done.stdout
