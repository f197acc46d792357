"""The names that the scanned packages use keep their state under ``python -m mobula.ray``."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from rayscan import record
from rayscan.__main__ import states

ROWS = record.read()
CONTROLS = {
    "ray.get(timeout=)": "works",
    "ray.get(unheard_of_keyword=)": "missing",
    "options(num_cpus=)": "works",
    "options(other_keyword=)": "missing",
    "ray.util.connect": "imports",
    "ray.dashboard.head": "imports",
    "ray.util.nothing": "missing",
    "handle: _nothing": "missing",
}


@pytest.fixture(scope="module")
def now(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    home: Path = tmp_path_factory.mktemp("home")
    return states([sys.executable, "-m", "mobula.ray"], {*CONTROLS, *(row.name for row in ROWS)}, home)


def test_the_check_tells_the_states_apart(now: dict[str, str]) -> None:
    assert {name: now[name] for name in CONTROLS} == CONTROLS


def test_no_name_has_got_worse(now: dict[str, str]) -> None:
    allowed = {"works": {"works"}, "imports": {"works", "imports"}}
    assert [row.name for row in ROWS if row.switch in allowed and now[row.name] not in allowed[row.switch]] == []


def test_no_import_of_a_package_fails(now: dict[str, str]) -> None:
    assert [row.name for row in ROWS if row.load and "missing" in (now[row.name], row.bridge)] == []
