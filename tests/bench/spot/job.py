"""The driver on a test host: ``python -m mobula.ray job.py KIND WORKERS SECONDS``.

It prints a line after its first steps, trains for that many seconds, and prints its progress as JSON.
"""

from __future__ import annotations

import importlib
import json
import sys

from spot.training import LAST_STEP_SECONDS, SHARDS, Progress, Rounds, Training


def main(kind: str, workers: int, seconds: float) -> None:
    ray = importlib.import_module("ray")
    ray.init(address="auto", log_to_driver=False)
    training = Training(ray, workers) if kind == "actors" else Rounds(ray, workers * SHARDS)
    training.warm_up()
    print("ready", flush=True)
    progress = Progress()
    training.run(seconds, progress)
    training.run(LAST_STEP_SECONDS, progress, submit=False)
    training.check()
    print(json.dumps({"ends": progress.ends, "seconds": progress.seconds, "failed": progress.errors.total()}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), float(sys.argv[3]))
