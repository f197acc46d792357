"""A pytest plug-in for the portable back end, which `make portable-test` runs below without_linux.py."""

from __future__ import annotations

import os

import psutil
import pytest
from support import needs

psutil.PROCFS_PATH = os.environ["MOBULA_TEST_PROC"]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    needs.deselect(config, items, lacking={"zygote", "memfd", "memory usage", "process tracking"})
