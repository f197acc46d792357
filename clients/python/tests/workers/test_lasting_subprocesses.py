"""Two variables of Ray let a worker's subprocesses continue until the node stops."""

import subprocess
import sys

import pytest
from support.eventually import eventually
from support.submissions import is_gone

import mobula
from mobula.util import state

pytestmark = pytest.mark.needs("process tracking")

ECHO = """
import pathlib, sys, time
request = pathlib.Path(sys.argv[1])
while not request.exists():
    time.sleep(0.01)
print("A write to a closed pipe would stop this process.", flush=True)
request.with_suffix(".answer").touch()
time.sleep(600)
"""


@mobula.remote
class Parent:
    def start(self, request, *, own_session):
        return subprocess.Popen([sys.executable, "-c", ECHO, request], start_new_session=own_session).pid


@pytest.mark.parametrize(
    ("variable", "lasting"),
    [
        ("UNRELATED", []),
        ("RAY_kill_child_processes_on_worker_exit", ["daemon"]),
        ("RAY_process_group_cleanup_enabled", ["child", "daemon"]),
    ],
)
def test_subprocesses_outlive_their_worker_only_on_request(binary, tmp_path, monkeypatch, variable, lasting):
    monkeypatch.setenv(variable, "0")
    mobula.shutdown()
    with mobula.init("local", num_cpus=1):
        parent = Parent.remote()
        pids = {
            name: str(mobula.get(parent.start.remote(str(tmp_path / name), own_session=name == "daemon")))
            for name in ("child", "daemon")
        }
        mobula.kill(parent)
        eventually(lambda: state.list_workers(filters=[("is_alive", "=", False)]), "the worker's exit")
        eventually(lambda: all(is_gone(pids[name]) for name in pids.keys() - lasting), "the end of the others")
        for name in lasting:
            (tmp_path / name).touch()
            eventually((tmp_path / f"{name}.answer").exists, f"the answer of the {name}")
    eventually(lambda: all(map(is_gone, pids.values())), "the end of all subprocesses")
