"""Ray's own HTTP clients, from PyPI, against a Mobula node.

`make ray-clients-test` runs these tests. They never start a Ray cluster.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.nodes import Node, environment, nodes


class Ray:
    """A Python that has Ray, set up to call one node."""

    def __init__(self, python: str, node: Node, home: Path) -> None:
        self._python = python
        # With this file, Ray does not ask the metadata addresses of clouds.
        (home / "ray_bootstrap_config.yaml").write_text("{}")
        self._env = environment(
            HOME=str(home),
            RAY_USAGE_STATS_ENABLED="0",
            RAY_AUTH_MODE="token",
            RAY_AUTH_TOKEN=node.token,
            RAY_API_SERVER_ADDRESS=node.url,
            RAY_DASHBOARD_ADDRESS=node.url,
        )
        for name in ("PYTHONPATH", "MOBULA_RAY"):
            self._env.pop(name, None)

    def python(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self._python, *arguments], env=self._env, cwd=cwd, capture_output=True, text=True, timeout=240, check=False
        )

    def command(self, *arguments: str, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Runs Ray's `ray` command."""
        return self.python("-m", "ray.scripts.scripts", *arguments, cwd=cwd)


@pytest.fixture(scope="module")
def head(binary: str) -> Iterator[Node]:
    with nodes(binary) as group:
        yield group.start("head", "up")


@pytest.fixture(scope="module")
def ray(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Ray:
    python = os.environ.get("MOBULA_RAY_PYTHON")
    if not python:
        pytest.skip("MOBULA_RAY_PYTHON names no Python that has Ray: run make ray-clients-test")
    return Ray(python, request.getfixturevalue("head"), tmp_path_factory.mktemp("home"))
