"""Estimates pi with the Monte Carlo method. Tasks sample random points, and an actor tracks their progress.

Run it with `python examples/python/pi.py`.
"""

from __future__ import annotations

import argparse
import random
from typing import Any

import mobula


@mobula.remote
class Progress:
    """Counts the points that the tasks report."""

    def __init__(self, total: int) -> None:
        self.total = total
        self.done: dict[int, int] = {}

    def report(self, task: int, points: int) -> None:
        self.done[task] = points

    def fraction(self) -> float:
        return sum(self.done.values()) / self.total


@mobula.remote
def sample(task: int, points: int, progress: Any) -> int:
    """Samples `points` random points in the unit square, and returns how many are inside the unit circle."""
    rng = random.Random(task)
    inside = 0
    for i in range(points):
        if rng.random() ** 2 + rng.random() ** 2 <= 1:
            inside += 1
        if i % 100_000 == 99_999:
            progress.report.remote(task, i + 1)
    progress.report.remote(task, points)
    return inside


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=8)
    parser.add_argument("--points", type=int, default=200_000, help="the number of points for each task")
    args = parser.parse_args()
    if args.tasks < 1 or args.points < 1:
        parser.error("--tasks and --points must be at least 1")
    with mobula.init():
        total = args.tasks * args.points
        progress = Progress.remote(total)
        refs = [sample.remote(task, args.points, progress) for task in range(args.tasks)]
        running = refs
        while running:
            print(f"{mobula.get(progress.fraction.remote()):.0%}")
            _, running = mobula.wait(running, num_returns=len(running), timeout=0.2)
        print(f"pi is about {4 * sum(mobula.get(refs)) / total:.4f}")


if __name__ == "__main__":
    main()
