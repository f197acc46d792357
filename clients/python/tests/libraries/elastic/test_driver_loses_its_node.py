"""A library's work fails when the driver loses its node.

It neither hangs nor starts again in the driver's next session.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import environment, nodes

pytestmark = pytest.mark.long

START = """
import os, pathlib, time, mobula
here = os.getcwd()
def work(*arguments):
    pathlib.Path(here, "begun").touch()
    time.sleep(600)
class Work:
    __call__ = work
mobula.init()
"""
PROGRAMS = {
    "data": "from mobula import data; data.range(4).map(Work, concurrency=1).take_all()",
    "tune": "from mobula import tune; tune.run(lambda config: work(), max_failures=-1, storage_path=here)",
    "pool": "from mobula.util.multiprocessing import Pool; Pool(1).map(work, range(4))",
}


@pytest.mark.parametrize("library", PROGRAMS)
def test_a_batch_program_exits_when_its_node_is_lost(binary: str, tmp_path: Path, library: str) -> None:
    with nodes(binary) as group:
        node = group.start("head", "up", "--cpus=2")
        env = environment(MOBULA_ADDRESS=str(node.directory))
        with subprocess.Popen(
            [sys.executable, "-c", START + PROGRAMS[library]], cwd=tmp_path, env=env, stderr=subprocess.PIPE, text=True
        ) as program:
            try:
                eventually(lambda: (tmp_path / "begun").exists() or program.poll() is not None)
                node.kill()
                node.start()
                errors = program.communicate(timeout=SECONDS)[1]
            finally:
                program.kill()
        assert program.returncode == 1 and "the connection to the node manager" in errors, errors
