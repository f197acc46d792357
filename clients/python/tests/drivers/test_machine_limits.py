"""Python finds the same CPUs and memory as a node does."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from mobula import _machine
from mobula.ray._private import utils

MACHINES = json.loads((Path(__file__).parents[4] / "internal/machine/testdata/machines.json").read_text())


@pytest.mark.parametrize("machine", MACHINES, ids=[machine["name"] for machine in MACHINES])
def test_the_figures_are_those_of_the_node(
    machine: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, text in machine["files"].items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)))
    monkeypatch.setattr(utils, "Machine", lambda: _machine.Machine(tmp_path))
    assert (utils.get_num_cpus(), utils.get_num_cpus(truncate=False)) == (int(machine["cpus"]), machine["cpus"])
    assert (utils.get_system_memory(), utils.get_used_memory()) == (machine["total"], machine["used"])
