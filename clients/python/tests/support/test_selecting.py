"""The mark ``long`` and the option ``--shard`` choose the right tests."""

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


def test_a_shard_has_the_quick_tests_of_whole_files(tmp_path: Path) -> None:
    for name in "abc":
        tests = "def test_1(): pass\ndef test_2(): pass\n@pytest.mark.long(heavy=True)\ndef test_3(): pass\n"
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{tests}")
    shards = [_collect(tmp_path, "--shard", shard).stdout.split() for shard in ("1/2", "2/2")]
    assert [[word for word in words if "::" in word] for words in shards] == [
        ["test_a.py::test_1", "test_a.py::test_2", "test_c.py::test_1", "test_c.py::test_2"],
        ["test_b.py::test_1", "test_b.py::test_2"],
    ]


def test_a_misspelt_option_of_the_mark_is_refused(tmp_path: Path) -> None:
    (tmp_path / "test_a.py").write_text("import pytest\n@pytest.mark.long(CI=True)\ndef test_1(): pass\n")
    done = _collect(tmp_path)
    assert done.returncode == pytest.ExitCode.INTERRUPTED and "takes either ci=True" in done.stdout
