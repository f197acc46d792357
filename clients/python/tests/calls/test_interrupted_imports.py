"""A cancellation inside an import leaves a module half loaded, so its worker must run no further task."""

import contextlib
import importlib
import os
import sys

import pytest
from support.eventually import eventually

import mobula
from mobula.exceptions import TaskCancelledError

pytestmark = pytest.mark.usefixtures("node")


@pytest.mark.parametrize("catches", [False, True])
def test_a_worker_exits_after_a_cancellation_inside_an_import(tmp_path, catches):
    (tmp_path / "slow_module.py").write_text(f"import time\nopen({str(tmp_path / 'ready')!r}, 'w')\ntime.sleep(600)\n")

    @mobula.remote
    def load():
        (tmp_path / "pid").write_text(str(os.getpid()))
        sys.path.append(str(tmp_path))
        with contextlib.suppress(*[KeyboardInterrupt] * catches):
            importlib.import_module("slow_module")

    ref = load.remote()
    eventually((tmp_path / "ready").exists)
    mobula.cancel(ref)
    with contextlib.suppress(TaskCancelledError):
        mobula.get(ref, timeout=60)
    pid = int((tmp_path / "pid").read_text())
    get_pid = mobula.remote(lambda: os.getpid())
    assert pid not in mobula.get([get_pid.remote() for _ in range(20)])
