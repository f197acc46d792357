"""The conformance suite passes without the packages that the other tests happen to install."""

from __future__ import annotations

from pathlib import Path

import pytest

from .environments import PYTEST, Environment, pins

_BASICS = [
    f"conformance/test_{name}.py"
    for name in ("actors", "errors", "generators", "objects", "serialization", "state", "tasks", "util")
]


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(
    "paths", [pytest.param(_BASICS, id="basics"), pytest.param(["conformance"], id="all", marks=pytest.mark.long)]
)
def test_the_wheel_conforms_beside_only_numpy_and_joblib(wheel: Path, tmp_path: Path, paths: list[str]) -> None:
    Environment(tmp_path, wheel, "numpy", "joblib", *PYTEST, constraints=pins()).run_tests(*paths)
