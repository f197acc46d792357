"""Improves a small language model by reinforcement learning, and serves it meanwhile. README.md explains it."""

import argparse
import json
import tempfile
import urllib.request
from pathlib import Path

import actors

import mobula
from mobula import serve
from mobula.util.weights import WeightStore

# Each actor asks for a part of a CPU, so that the example also fits on a laptop.
OPTIONS = {"num_cpus": 0.25, "max_restarts": -1, "max_task_retries": -1, "scheduling_strategy": "SPREAD"}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    add("--model", default="distilbert/distilgpt2", help="a name on the Hugging Face Hub, or a folder")
    add("--steps", type=int, default=30, help="the number of training steps")
    add("--samplers", type=int, default=2, help="the number of samplers")
    add("--batch", type=int, default=16, help="the number of samples in a step")
    add("--rate", type=float, default=1e-3, help="the learning rate")
    add("--folder", type=Path, help="an empty folder for checkpoints that all nodes share; by default a temporary one")
    add("--port", type=int, default=8000, help="the port of the service; 0 chooses a free one")
    options = parser.parse_args()
    if min(options.steps, options.samplers) < 1 or options.batch < 2:
        parser.error("the loop needs at least one step, one sampler, and two samples in a batch")
    if options.folder and any(options.folder.glob("*")):
        parser.error(f"{options.folder} is not empty")
    return options


def train(options: argparse.Namespace, folder: Path, store: WeightStore) -> list[dict]:
    """Runs the loop, and returns its history. It has no code for failures, because every call is retried."""
    ledger = mobula.remote(actors.Ledger).options(durable=True, **OPTIONS).remote()
    trainer = (
        mobula.remote(actors.Trainer).options(**OPTIONS).remote(options.model, options.rate, folder, ledger, store)
    )
    sampler_class = mobula.remote(actors.Sampler).options(**OPTIONS)
    samplers = [sampler_class.remote(options.model, store) for _ in range(options.samplers)]

    pending = {sampler.sample.remote(options.batch): sampler for sampler in samplers}
    steps = 0
    while steps < options.steps:
        (ready,), _ = mobula.wait(list(pending))  # The loop does not wait for a slow or lost sampler.
        sampler, batch = pending.pop(ready), mobula.get(ready)
        steps = mobula.get(trainer.learn.remote(batch))
        pending[sampler.sample.remote(options.batch)] = sampler
        print(f"step {steps}: reward {sum(batch.rewards) / len(batch.rewards):.2f} with version {batch.version}")
    return mobula.get(ledger.history.remote())


def main() -> None:
    options = parse()
    mobula.init()
    store = WeightStore()
    url = serve.start(http_options={"port": options.port}).root_url
    writer = serve.deployment(actors.Writer).options(ray_actor_options={"num_cpus": 0.25})
    serve.run(writer.bind(options.model, store))
    print(f"serving at {url}")
    try:
        with tempfile.TemporaryDirectory() as temporary:
            folder = (options.folder or Path(temporary)).resolve()
            folder.mkdir(parents=True, exist_ok=True)
            history = train(options, folder, store)
            (folder / "history.json").write_text(json.dumps(history))
        with urllib.request.urlopen(url, timeout=120) as answer:
            print(f"the service answers: {answer.read().decode()}")
    finally:
        serve.shutdown()


if __name__ == "__main__":
    main()
