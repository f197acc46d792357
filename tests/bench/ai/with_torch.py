"""The workloads of a script that imports torch."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import Any

import torch
from measuring import Figures, pss_gigabytes, run, start_workers, timed
from sample import QUICK, main

LAYERS = 2 if QUICK else 50
WIDTH = 1000
"""Fifty square matrices of float32 have 200 MB."""
VERSIONS = 3
READERS = 4
PAGE_ELEMENTS = 4096 // 4
PROCESSES = 2 if QUICK else 8

State = dict[str, torch.Tensor]


def read_ends(state: State) -> list[float]:
    return [tensor[at, at].item() for tensor in state.values() for at in (0, -1)]


def write_pages(state: State, copy: bool) -> list[float]:
    """Adds one to an element of every page, and returns the sums of those elements.

    A write that another task can see changes that task's sums.
    """
    if copy:
        state = {name: tensor.clone() for name, tensor in state.items()}
    return [tensor.view(-1)[::PAGE_ELEMENTS].add_(1).sum().item() for tensor in state.values()]


def broadcast(
    system: Any, oracle: Callable[[State], list[float]], function: Callable[..., list[float]], *arguments: object
) -> Figures:
    """Puts each version of a state dict, and waits for the tasks that get that version."""
    torch.manual_seed(0)
    # their sums are exact
    state = {f"layers.{i}.weight": torch.randint(100, (WIDTH, WIDTH), dtype=torch.float32) for i in range(LAYERS)}
    submit = system.task(function)

    def version(number: int) -> State:
        for tensor in state.values():
            tensor[0, 0] = number
        return state

    def publish(number: int) -> Any:
        ref = system.put(version(number))
        return system.get([submit(ref, *arguments) for _ in range(READERS)])

    start_workers(system, torch.ones(1))
    numbers = range(VERSIONS)
    return timed(
        lambda: [publish(n) for n in numbers], lambda got: got == [[oracle(version(n))] * READERS for n in numbers]
    )


def weights(system: Any) -> Figures:
    return broadcast(system, read_ends, read_ends)


def writes(system: Any) -> Figures:
    return broadcast(system, partial(write_pages, copy=True), write_pages, system.read_only)


class Model:
    def __init__(self) -> None:
        self.weight = torch.ones(4)

    def step(self, factor: int) -> tuple[int, float]:
        return os.getpid(), (self.weight * factor).sum().item()


def scale(factor: int) -> tuple[int, float]:
    return os.getpid(), (torch.ones(4) * factor).sum().item()


def from_separate_processes(answers: list[tuple[int, float]]) -> bool:
    return list(dict(answers).values()) == [4 * i for i in range(PROCESSES)]


def actors(system: Any) -> Figures:
    steps: list[Any] = []  # keeps the actors alive until their memory is measured

    def work() -> Any:
        steps.extend(system.actors(Model, PROCESSES))
        return system.get([step(i) for i, step in enumerate(steps)])

    return {**timed(work, from_separate_processes), "memory": pss_gigabytes()}


def max_calls(system: Any) -> Figures:
    remote = system.ray.remote(max_calls=1)(scale)
    start_workers(system, torch.ones(1))
    return timed(lambda: system.get([remote.remote(i) for i in range(PROCESSES)]), from_separate_processes)


def add(left: torch.Tensor, right: torch.Tensor) -> torch.Tensor:
    return left + right


def tensors(system: Any) -> Figures:
    pairs = [(torch.rand(16), torch.rand(16)) for _ in range(20 if QUICK else 2_000)]
    expected = torch.stack([add(*pair) for pair in pairs])
    submit = system.task(add)
    start_workers(system, torch.ones(1))
    return timed(
        lambda: system.get([submit(*pair) for pair in pairs]), lambda got: torch.equal(torch.stack(got), expected)
    )


def measure(*names: str) -> None:
    run({"weights": weights, "writes": writes, "actors": actors, "max-calls": max_calls, "tensors": tensors}, names)


if __name__ == "__main__":
    main(measure)
