"""The conformance suite passes without the packages that the other tests happen to install."""

from __future__ import annotations

from pathlib import Path

import pytest

from .environments import PYTEST, Environment, pins


@pytest.mark.timeout(1200)
def test_the_wheel_conforms_beside_only_numpy_and_joblib(wheel: Path, tmp_path: Path) -> None:
    Environment(tmp_path, wheel, "numpy", "joblib", *PYTEST, constraints=pins()).run_tests("conformance")
