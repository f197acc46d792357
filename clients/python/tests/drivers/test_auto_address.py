"""The address "auto" finds the node that another program's ``init`` has started. Nothing else does."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import mobula

pytestmark = pytest.mark.needs("local driver")


@pytest.fixture(scope="module", autouse=True)
def state(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The directory of a registry with one node, which this process has started."""
    directory = tmp_path_factory.mktemp("state")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_STATE_HOME", str(directory))
        with mobula.init(num_cpus=1, resources={"parent": 1}):
            yield directory


def child(program: str) -> str:
    return subprocess.check_output([sys.executable, "-c", f"import mobula; {program}"], text=True, timeout=120).strip()


JOIN = "mobula.init('auto'); print(mobula.get(mobula.remote(lambda: 'parent' in mobula.cluster_resources()).remote()))"


def test_a_child_joins_and_the_node_outlives_it() -> None:
    assert child(JOIN) == "True"
    assert mobula.get(mobula.remote(lambda: 1).remote()) == 1


@pytest.mark.long
def test_a_child_prefers_its_parents_node_to_a_newer_one(state: Path) -> None:
    program = (
        "import mobula, sys; mobula.init(num_cpus=1); print('parent' in mobula.cluster_resources(), flush=True); "
        "sys.stdin.read()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as other:
        assert other.stdout is not None and other.stdout.readline() == "False\n", (
            "init without an address must start its own node"
        )
        assert len(list(state.rglob("*.json"))) == 2
        assert child(JOIN) == "True"
    assert len(list(state.rglob("*.json"))) == 1


@pytest.mark.long
def test_serve_does_not_shut_down_in_another_programs_node() -> None:
    assert child("from mobula import serve; serve.shutdown(); print(mobula.is_initialized())") == "False"
