"""The workloads of a script that does not import torch."""

from dataclasses import dataclass
from typing import Any

from measuring import Figures, run, start_workers, timed
from sample import QUICK, main


@dataclass
class Config:
    name: str
    rate: float
    steps: int


def distance(config: Config) -> float:
    return config.rate * config.steps


def instances(system: Any) -> Figures:
    configs = [Config(f"trial {i}", 0.5, i) for i in range(20 if QUICK else 2_000)]
    submit = system.task(distance)
    start_workers(system, None)
    return timed(
        lambda: system.get([submit(config) for config in configs]), lambda got: got == list(map(distance, configs))
    )


def double(number: int) -> int:
    return 2 * number


def options(system: Any) -> Figures:
    remote = system.ray.remote(double)
    numbers = range(20 if QUICK else 4_000)
    start_workers(system, None)
    return timed(
        lambda: system.get([remote.options(name=f"call {i}").remote(i) for i in numbers]),
        lambda got: got == list(map(double, numbers)),
    )


class Simulator:
    def __init__(self) -> None:
        self.position = 0

    def step(self, action: int) -> int:
        self.position += action
        return self.position


def calls(system: Any) -> Figures:
    (step,) = system.actors(Simulator, 1)
    system.get(step(0))  # waits for the process
    positions = list(range(1, 20 if QUICK else 5_001))
    return timed(lambda: [system.get(step(1)) for _ in positions], lambda got: got == positions)


def measure(*names: str) -> None:
    run({"dataclass": instances, "options": options, "calls": calls}, names)


if __name__ == "__main__":
    main(measure)
