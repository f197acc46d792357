"""All that a detached actor may do while its driver lives it may do afterwards, in every life, and so may the actors
that it has made.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.nodes import nodes

_SRC = str(Path(__file__).resolve().parents[2] / "src")

_MAKE = """
import os, helper, mobula
mobula.init(namespace="n", runtime_env={"working_dir": "code"})
data = mobula.put(list(range(100_000)))

@mobula.remote
def never_called(x): return x + 1

@mobula.remote
def called(x): return x + 1

@mobula.remote(num_cpus=0)
class Plain:
    def ping(self): return "pong"

@mobula.remote(num_cpus=0, max_restarts=1)
class Controller:
    def __init__(self, name, data): self.name, self.data, self.kept = name, data, []
    def tasks(self): return mobula.get([never_called.remote(1), called.remote(1),
        called.options(runtime_env={"env_vars": {"A": "1"}}).remote(1)])
    def actors(self):
        self.kept += [Plain.remote(), Plain.options(name=f"{self.name}-{len(self.kept)}").remote()]
        return mobula.get([a.ping.remote() for a in self.kept])
    def values(self): return mobula.get(mobula.put(3)), len(mobula.get(self.data[0]))
    def code(self):
        @mobula.remote
        def read():
            import helper
            return helper.VALUE
        return mobula.get(read.remote())
    def group(self):
        from mobula.util.placement_group import placement_group, remove_placement_group
        from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy
        made = placement_group([{"CPU": 1}])
        try: return mobula.get(called.options(scheduling_strategy=PlacementGroupSchedulingStrategy(made)).remote(1))
        finally: remove_placement_group(made)
    def make(self, name): Controller.options(name=name, lifetime="detached").remote(name, self.data)
    def die(self): os._exit(1)

first = Controller.options(name="first", lifetime="detached").remote("first", [data])
mobula.get([called.remote(1), first.make.remote("early")])
"""

_USE = """
import json, mobula
mobula.init(namespace="n")
def ask(name):
    actor = mobula.get_actor(name)
    return [mobula.get(getattr(actor, m).remote(), timeout=60) for m in ("tasks", "actors", "values", "code", "group")]
first = mobula.get_actor("first")
mobula.get(first.make.remote("late"))
answers = {name: ask(name) for name in ("first", "early", "late")}
try: mobula.get(first.die.remote())
except mobula.exceptions.ActorUnavailableError: answers["restarted"] = ask("first")
for name in ("first", "early", "late"): mobula.kill(mobula.get_actor(name))
print(json.dumps(answers))
"""


@pytest.fixture
def run(binary: str, tmp_path: Path) -> Iterator[object]:
    (tmp_path / "code").mkdir()
    (tmp_path / "code" / "helper.py").write_text("VALUE = 7")
    path = os.pathsep.join([_SRC, str(tmp_path / "code"), os.environ.get("PYTHONPATH", "")])

    def program(text: str) -> str:
        environ = os.environ | {"MOBULA_ADDRESS": str(node.directory), "PYTHONPATH": path}
        return subprocess.run(
            [sys.executable, "-c", text],
            env=environ,
            cwd=tmp_path,
            check=True,
            stdout=subprocess.PIPE,
            text=True,
            timeout=90,
        ).stdout

    with nodes(binary) as group:
        node = group.start("node", "up", "--cpus", "2", "--store-bytes", "256MiB")
        yield program
        node.down()


def test_a_detached_actor_does_without_its_driver_what_it_did_with_it(run) -> None:  # type: ignore[no-untyped-def]
    run(_MAKE)
    answers = json.loads(run(_USE))
    assert answers == {
        life: [[2, 2, 2], ["pong", "pong"], [3, 100_000], 7, 2] for life in ("first", "early", "late", "restarted")
    }
