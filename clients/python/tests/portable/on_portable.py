"""A pytest plug-in for the portable back end. `make portable-test` runs it below tests/portable/without_linux.py."""

from __future__ import annotations

import fnmatch
import os

import psutil
import pytest
from not_portable import NOT_PORTABLE

psutil.PROCFS_PATH = os.environ["MOBULA_TEST_PROC"]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    patterns = [f"tests/{pattern}" for listed in NOT_PORTABLE.values() for pattern in listed]

    def is_listed(item: pytest.Item) -> bool:
        names = item.nodeid.partition("::")[0], item.nodeid.partition("[")[0], item.nodeid
        return any(fnmatch.fnmatchcase(name, pattern) for name in names for pattern in patterns)

    config.hook.pytest_deselected(items=list(filter(is_listed, items)))
    items[:] = [item for item in items if not is_listed(item)]
