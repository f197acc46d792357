"""A job that never finishes: one task needs a GPU, two actors wait for each other, and one task polls forever."""

import time
from typing import Any

import mobula


@mobula.remote(num_gpus=1)
def train() -> None:
    pass


@mobula.remote
def evaluate(model: None) -> None:
    pass


@mobula.remote
class Peer:
    def __init__(self, seed: bytes = b"") -> None:
        pass

    def ask(self, other: Any, me: Any) -> None:
        mobula.get(other.reply.remote(me))

    def reply(self, other: Any) -> None:
        mobula.get(other.ping.remote())

    def ping(self) -> None:
        pass


def wait_for_file() -> None:
    for beat in range(10**9):
        print("beat", beat)
        time.sleep(0.2)


@mobula.remote(max_retries=0)
def watch() -> None:
    wait_for_file()


mobula.init()
weights = mobula.put(bytes(3 << 20))
first = Peer.options(name="first").remote()
second = Peer.options(name="second").remote(mobula.put(b"seed"))
mobula.get([first.ping.remote(), second.ping.remote()])
pending = {watch.remote(): "watch", first.ask.remote(second, first): "ask", evaluate.remote(train.remote()): "evaluate"}
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
while pending:
    [ref], _ = mobula.wait(list(pending))
    try:
        mobula.get(ref)
    except Exception as error:
        print(f"{pending[ref]} failed: {' '.join(str(error).split())}\n", end="", flush=True)
    del pending[ref]
