"""Fixtures for tests that run inside the cluster of cluster.sh."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from slurm_user import ROOT, User


def pytest_sessionstart() -> None:
    if os.environ.get("SLURM_TEST_CLUSTER") != "running":
        pytest.exit("These tests cancel all jobs of the cluster, so they run only in their own. Use `make slurm-test`.", returncode=2)


@pytest.fixture(scope="session")
def environment() -> Path:
    """A virtual environment that all machines see. It has the packages of this one, and mobula-ray."""
    root = Path.home() / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", root], check=True)
    site = Path(sysconfig.get_path("purelib", "venv", vars={"base": root}))
    (site / "outer.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
    install = ["install", "--quiet", "--no-index", "--no-deps", "--no-build-isolation", ROOT / "clients" / "python-ray"]
    subprocess.run([root / "bin" / "python", "-m", "pip", *install], check=True)
    (root / "bin" / "mobula").symlink_to(ROOT / "bin" / "mobula")
    return root


@pytest.fixture
def user(environment: Path) -> Iterator[User]:
    """A user with a new home directory, which has program.py. Afterwards the user's jobs are cancelled, and must leave no process."""
    with tempfile.TemporaryDirectory(dir=Path.home()) as home:
        shutil.copy(Path(__file__).with_name("program.py"), home)
        user = User(Path(home), environment)
        yield user
        user.clean_up()
