"""The mark ``needs``, which says what a test needs and some variation of the suite lacks.

.ci/stages.toml says which folders each variation runs. Only the tests in those folders have the mark. The
plug-in of a variation calls ``deselect`` with the names that the variation lacks.
"""

from __future__ import annotations

import sys
from collections.abc import Generator

import pytest

NAMES = {
    "local driver": "The driver is on its node's machine. It starts or finds that node, or shares its memory.",
    "unpatched client": "The test chooses its own route to the gateway, or counts the modules of a new interpreter.",
    "zygote": "Workers are forked from a process that has preloaded modules.",
    "memfd": "The test creates a memfd, or uses a fake node that asks for one.",
    "memory usage": "The node measures the memory of its machine and of its workers.",
    "process tracking": "The node finds a subprocess that has left its worker's process group.",
}


def register(config: pytest.Config) -> None:
    """Registers the mark, and the hook that checks its names in every run."""
    config.addinivalue_line("markers", "needs(name): a variation that lacks it leaves the test out; see needs.py")
    config.pluginmanager.register(sys.modules[__name__])


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    made = yield
    for case in made if isinstance(made, list) else ():
        for mark in case.iter_markers("needs"):
            if len(mark.args) != 1 or mark.args[0] not in NAMES:
                pytest.fail(f"{case.name}: the mark needs takes one of {list(NAMES)}.", pytrace=False)
    return made


def deselect(config: pytest.Config, items: list[pytest.Item], lacking: set[str]) -> None:
    """Removes the tests that need something in ``lacking``."""
    assert lacking <= NAMES.keys(), lacking
    unable = {item for item in items if any(mark.args[0] in lacking for mark in item.iter_markers("needs"))}
    config.hook.pytest_deselected(items=list(unable))
    items[:] = [item for item in items if item not in unable]
