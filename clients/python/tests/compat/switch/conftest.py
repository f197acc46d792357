from __future__ import annotations

from pathlib import Path

import pytest
from installed.environments import build_wheel

from .environment import PROJECT, Wheels, build_project


@pytest.fixture(scope="session")
def wheels(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Wheels:
    directory: Path = tmp_path_factory.mktemp("wheels")
    return Wheels(build_wheel(directory / "mobula", binary), build_project(PROJECT, directory / "switch"))
