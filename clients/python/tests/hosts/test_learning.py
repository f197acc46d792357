"""examples/learning on a head and three members, under power cuts. ``make hosts-test`` runs it.

The hosts reach no model hub, so the test gives them a tiny GPT-2 with random weights.
"""

from __future__ import annotations

import json
import shutil
import statistics
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.hosts import Host, Hosts

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

_EXAMPLE = Path(__file__).resolve().parents[4] / "examples" / "learning"
_FLAGS = "--detach --gpus 0 --store-bytes 256MiB"
_STEPS = 40

# This is the example with a trainer that pauses on request, so that a cut hits an exact point of a step. Its optimizer
# also notes the samples of each step. Those notes are saved and lost with the weights, whatever the ledger says.
_PROGRAM = """
import time
import actors, main

class Trainer(actors.Trainer):
    def pause(self, point):
        file = self.folder.parent / f"pause-{point}-{self.number}"
        if file.exists():
            paused = file.rename(file.with_name("paused"))
            while paused.exists():
                time.sleep(0.1)

    def learn(self, batch):
        self.batch = batch
        return super().learn(batch)

    def save(self):
        self.optimizer.param_groups[0].setdefault("samples", []).extend(self.batch.ids)
        name = super().save()
        self.pause("saved")
        return name

    def publish(self):
        self.pause("recorded")
        super().publish()

actors.Trainer = Trainer
main.main()
"""
_CUTS = [("saved", 8, "Trainer"), ("recorded", 16, "Trainer"), ("saved", 24, "Ledger"), ("saved", 32, "Sampler")]
"""The point of a step, its number, and the class of the actor whose host then loses its power."""


def wait(condition: Callable[[], Any], what: str) -> Any:
    return eventually(condition, what, seconds=300, pause=0.5)


def write_model(folder: Path) -> None:
    import tokenizers
    import torch
    import transformers

    words = [a + b + c for a in "bdlmt" for b, c in zip("aeeoeeie", "nntdeltd", strict=True)]
    vocabulary = {word: number for number, word in enumerate(["<end>", *words])}
    tokenizer = tokenizers.Tokenizer(tokenizers.models.WordLevel(vocabulary, unk_token="<end>"))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    transformers.PreTrainedTokenizerFast(tokenizer_object=tokenizer, eos_token="<end>").save_pretrained(folder)
    torch.manual_seed(0)
    sizes = {"vocab_size": len(vocabulary), "n_positions": 32, "n_embd": 64, "n_layer": 6, "n_head": 2}
    config = transformers.GPT2Config(**sizes, tie_word_embeddings=False, bos_token_id=0, eos_token_id=0)
    transformers.GPT2LMHeadModel(config).save_pretrained(folder)
    subprocess.run(["chmod", "-R", "a+rX", folder], check=True)


class Cluster:
    """A head that runs no actors of the example, and three members."""

    def __init__(self, hosts: Hosts) -> None:
        self.head = hosts.add("head")
        self.members = [hosts.add(f"member{i}") for i in range(3)]
        up = self.head.must(f"mobula up --listen {self.head.address} --lease 10s --cpus 0 {_FLAGS}")
        self._join = f"{up.splitlines()[-1]} --cpus 1 {_FLAGS}"
        for host in self.members:
            host.must(self._join)

    def list(self, kind: str) -> list[dict[str, Any]]:
        rows = json.loads(self.head.run(f"mobula list {kind} --json").stdout or "{}").get(kind, [])
        return [row for row in rows if row["state"] == "alive"]

    def host_of(self, class_name: str) -> Host | None:
        addresses = {node["node_id"]: node["address"].partition(":")[0] for node in self.list("nodes")}
        used = {addresses.get(row["node_id"]) for row in self.list("actors") if row["class"].endswith(class_name)}
        return next((host for host in self.members if host.address in used), None)

    def await_death_and_return(self, host: Host) -> None:
        wait(lambda: len(self.list("nodes")) == len(self.members), "the death of the node")
        host.power_on()
        host.must(self._join)


def test_the_reward_rises_and_no_sample_is_used_twice_although_hosts_lose_power(hosts: Hosts) -> None:
    import torch

    shared, log = hosts.shared, hosts.shared / "log"
    write_model(shared / "model")
    shutil.copytree(_EXAMPLE, shared / "code", ignore=shutil.ignore_patterns("__pycache__"))
    (shared / "code" / "paused_main.py").write_text(_PROGRAM)
    for point, number, _ in _CUTS:
        (shared / f"pause-{point}-{number}").touch()
    cluster = Cluster(hosts)
    flags = f"--model {shared}/model --folder {shared}/run --steps {_STEPS} --batch 32 --rate 3e-3"
    command = [*cluster.head.prefix(MOBULA_ADDRESS="auto"), "python", "-u", f"{shared}/code/paused_main.py"]
    with log.open("w") as output:
        driver = subprocess.Popen([*command, *flags.split()], stdout=output, stderr=subprocess.STDOUT)
    try:
        for point, number, class_name in _CUTS:
            wait(lambda: (shared / "paused").exists() or driver.poll() is not None, f"step {number}")
            assert driver.poll() is None
            host = wait(lambda name=class_name: cluster.host_of(name), f"a live {class_name}")
            print(f"Step {number} is {point}, and {host.name} with a {class_name} loses its power.")
            host.power_off()
            (shared / "paused").unlink()
            cluster.await_death_and_return(host)
        assert driver.wait(300) == 0
    finally:
        cluster.head.power_off()
        driver.wait()
        print(log.read_text())

    history = json.loads((shared / "run" / "history.json").read_text())
    assert [step["number"] for step in history] == list(range(1, _STEPS + 1))
    optimizer = torch.load(shared / "run" / history[-1]["checkpoint"])["optimizer"]
    learned = optimizer["param_groups"][0]["samples"]
    assert learned == [sample for step in history for sample in step["samples"]]
    assert len(set(learned)) == len(learned) == 32 * _STEPS
    assert {int(state["step"]) for state in optimizer["state"].values()} == {_STEPS}

    assert all(step["version"] for step in history)
    rewards = [step["reward"] for step in history]
    assert statistics.mean(rewards[-5:]) > statistics.mean(rewards[:5]) + 0.2
    answer = json.loads(log.read_text().partition("the service answers: ")[2].splitlines()[0])
    assert answer["version"] > _STEPS
