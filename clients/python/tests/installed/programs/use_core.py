"""Counts words with tasks, a stream and an actor, without NumPy."""

import collections
import os
import subprocess
from collections.abc import Iterator

import mobula
from mobula.util.multiprocessing import Pool
from mobula.util.state import list_actors


@mobula.remote
def lines(text: str) -> Iterator[str]:
    yield from text.splitlines()


@mobula.remote
class Words:
    def __init__(self) -> None:
        self.counts: collections.Counter[str] = collections.Counter()

    async def add(self, line: str) -> collections.Counter[str]:
        self.counts.update(line.split())
        return self.counts


os.environ["COLOUR"] = "blue"
mobula.init(num_cpus=2)
assert mobula.get(mobula.remote(lambda: os.environ["COLOUR"]).remote()) == "blue"
words = Words.remote()
counts = [mobula.get(words.add.remote(line)) for line in lines.remote(mobula.put("a " * 100_000 + "\na b"))]
assert counts[-1] == {"a": 100_001, "b": 1}
assert [actor.class_name for actor in list_actors()] == ["Words"]
with Pool(2) as pool:
    assert pool.map(abs, [-1, 2]) == [1, 2]
try:
    mobula.get(mobula.remote(lambda: 1 / 0).remote())
except ZeroDivisionError:
    pass
else:
    raise AssertionError("the task's error was lost")
subprocess.run(["mobula", "status", "--address", "auto"], check=True)
