from __future__ import annotations

import fcntl
import os
from pathlib import Path

import pytest

from .environments import build_wheel


@pytest.fixture(scope="session")
def wheel(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The wheel, which the processes of a parallel run share."""
    base = tmp_path_factory.getbasetemp()
    directory = (base.parent if "PYTEST_XDIST_WORKER" in os.environ else base) / "installed-wheel"
    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        return next(directory.glob("*.whl"), None) or build_wheel(directory, binary)
