"""These tests need the packages of .venv-sources.

`make database-test` and `make table-formats-test` install what they need.
"""

import os
from pathlib import Path

import pytest

import mobula


@pytest.fixture(scope="module")
def node(binary):
    path = os.pathsep.join(map(str, [Path(__file__).parent, Path(__file__).parents[3]]))
    mobula.init(num_cpus=2, runtime_env={"env_vars": {"PYTHONPATH": path}})
    yield
    mobula.shutdown()
