"""Tasks with max_retries=0 wait behind each other in a worker, and still fail only by their own fault."""

import os
import random
import signal
import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

import mobula


def note(path: str, number: int, behaviour: str) -> int:
    """Appends its number to a file, and then behaves as told."""
    file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(file, b"%d\n" % number)
    os.close(file)
    if behaviour == "crashes":
        os._exit(1)
    elif behaviour == "is stuck":  # as in native code, the worker answers nothing
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGURG})
        time.sleep(600)
    elif behaviour == "blocks":
        mobula.get(mobula.remote(lambda: None).remote())
    return number


def check_random_tasks(path: Path, seed: int, count: int, **options: int) -> None:
    chance = random.Random(seed)
    weights = {"returns": 970, "crashes": 6, "blocks": 2, "is stuck": 3, "is killed": 13, "is cancelled": 6}
    behaviours = chance.choices(list(weights), list(weights.values()), k=count)
    function: Any = mobula.remote(max_retries=0, **options)(note)
    refs = [function.remote(str(path), number, behaviour) for number, behaviour in enumerate(behaviours)]
    for number, behaviour in enumerate(behaviours):
        if behaviour.startswith("is "):
            # so that the cancellation races with the task
            mobula.wait([refs[max(0, number - chance.randint(1, 30))]], timeout=0.1)
            mobula.cancel(refs[number], force=behaviour != "is cancelled")
    outcomes: list[object] = []
    for ref in refs:
        try:
            outcomes.append(mobula.get(ref, timeout=60))
        except (mobula.exceptions.TaskCancelledError, mobula.exceptions.WorkerCrashedError) as e:
            outcomes.append("cancelled" if isinstance(e, mobula.exceptions.TaskCancelledError) else "crashed")
    runs = Counter(map(int, path.read_text().split()))
    for number, behaviour in enumerate(behaviours):
        if behaviour.startswith("is "):
            allowed = [(0, "cancelled"), (1, "cancelled"), (1, number)]
        else:
            allowed = [(1, "crashed" if behaviour == "crashes" else number)]
        assert (runs[number], outcomes[number]) in allowed, f"seed {seed}: task {number}, which {behaviour}"


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 12))])
def test_only_tasks_that_crash_or_are_cancelled_fail(node: None, tmp_path: Path, seed: int) -> None:
    check_random_tasks(tmp_path / "runs", seed, 2000)


def test_tasks_behind_the_last_call_of_a_worker_run_once(node: None, tmp_path: Path) -> None:
    check_random_tasks(tmp_path / "runs", 0, 500, max_calls=40)


@pytest.mark.parametrize("max_retries", [0, 3])
def test_max_calls_holds_for_tasks_that_are_queued_in_the_worker(node: None, max_retries: int) -> None:
    @mobula.remote(max_calls=50, max_retries=max_retries)
    def pid() -> int:
        return os.getpid()

    assert max(Counter(mobula.get([pid.remote() for _ in range(400)], timeout=60)).values()) <= 50
