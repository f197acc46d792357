"""get and wait at their edges."""

from __future__ import annotations

import signal as signals
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import ray
from ray.exceptions import GetTimeoutError

pytestmark = pytest.mark.usefixtures("cluster")


@pytest.fixture(scope="module")
def sleep():
    @ray.remote(num_cpus=0)
    def sleep(seconds, value=None):
        time.sleep(seconds)
        return value

    return sleep


def test_get_of_an_empty_list():
    assert ray.get([]) == []


def test_get_keeps_order_and_repeats(sleep):
    slow = sleep.remote(0.2, "slow")
    fast = sleep.remote(0, "fast")
    assert ray.get([slow, fast, slow]) == ["slow", "fast", "slow"]


def test_get_timeout(sleep):
    ref = sleep.remote(3600)
    begin = time.monotonic()
    with pytest.raises(GetTimeoutError):
        ray.get(ref, timeout=0.2)
    assert 0.15 < time.monotonic() - begin < 60
    with pytest.raises(TimeoutError):
        ray.get(ref, timeout=0)
    ray.cancel(ref, force=True)


def test_get_with_timeout_zero_of_what_is_there():
    ref = ray.put(1)
    assert ray.get(ref, timeout=0) == 1


def test_get_with_a_negative_timeout_waits_without_end(sleep):
    assert ray.get(sleep.remote(0.2, 1), timeout=-1) == 1
    assert ray.get([sleep.remote(0.2, 1), ray.put(2)], timeout=-1) == [1, 2]


def test_get_raises_the_first_failure_without_waiting_for_the_rest(sleep):
    @ray.remote
    def fail():
        raise ZeroDivisionError

    slow = sleep.remote(3600)
    begin = time.monotonic()
    with pytest.raises(ZeroDivisionError):
        ray.get([fail.remote(), slow])
    assert time.monotonic() - begin < 60
    ray.cancel(slow, force=True)


@pytest.mark.parametrize("where", ["the driver", "a task that has borrowed the refs"])
@pytest.mark.parametrize("has_failed", [False, True])
def test_get_raises_a_later_failure_while_an_earlier_call_still_runs(where, has_failed):
    @ray.remote(num_cpus=0)
    class Rank:
        def step(self, seconds, error):
            time.sleep(seconds)
            raise error

    def outcome(refs):
        with pytest.raises((KeyError, GetTimeoutError)) as caught:
            ray.get(refs, timeout=120)
        return isinstance(caught.value, KeyError)

    ranks = [Rank.remote(), Rank.remote()]
    refs = [ray.put(1), ranks[0].step.remote(3600, OSError()), ranks[1].step.remote(0.3, KeyError())]
    if has_failed:
        ray.wait(refs[2:])
    began = time.monotonic()
    assert outcome(refs) if where == "the driver" else ray.get(ray.remote(outcome).remote(refs))
    assert time.monotonic() - began < 100
    ray.kill(ranks[0])


def test_get_raises_the_first_of_the_calls_that_have_already_failed():
    @ray.remote(num_cpus=0)
    def fail(error):
        raise error

    @ray.remote
    def first_error(borrowed):
        own = fail.remote(OSError())
        ray.wait([own])
        with pytest.raises((KeyError, OSError)) as caught:
            ray.get([*borrowed, own])
        return isinstance(caught.value, KeyError)

    ray.wait([earlier := fail.remote(KeyError())])
    assert ray.get(first_error.remote([earlier]))


def test_get_twice_gives_equal_values(sleep):
    ref = sleep.remote(0, {"a": [1]})
    assert ray.get(ref) == ray.get(ref)


def test_values_are_immutable_copies():
    ref = ray.put([1])
    ray.get(ref).append(2)
    assert ray.get(ref) == [1]


def test_get_from_many_threads(sleep):
    ref = sleep.remote(0.2, "value")
    results = []
    threads = [threading.Thread(target=lambda: results.append(ray.get(ref))) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert results == ["value"] * 8


def test_submit_from_many_threads(sleep):
    @ray.remote
    def double(x):
        return 2 * x

    results = {}

    def work(n):
        results[n] = ray.get([double.remote(n * 100 + i) for i in range(20)])

    threads = [threading.Thread(target=work, args=(n,)) for n in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert results == {n: [2 * (n * 100 + i) for i in range(20)] for n in range(4)}


def test_wait_splits_into_ready_and_rest(sleep):
    fast = sleep.remote(0)
    slow = sleep.remote(3600)
    ready, rest = ray.wait([slow, fast])
    assert (ready, rest) == ([fast], [slow])
    ray.cancel(slow, force=True)


def test_wait_returns_no_more_than_asked_for_in_input_order():
    refs = [ray.put(i) for i in range(5)]
    ready, rest = ray.wait(refs, num_returns=2)
    assert len(ready) == 2
    assert ready == [ref for ref in refs if ref in ready]
    assert rest == [ref for ref in refs if ref not in ready]
    assert ray.wait(refs, num_returns=5) == (refs, [])


def test_wait_with_a_timeout_may_return_fewer(sleep):
    slow = sleep.remote(3600)
    done = ray.put(1)
    begin = time.monotonic()
    assert ray.wait([slow, done], num_returns=2, timeout=0.2) == ([done], [slow])
    assert time.monotonic() - begin < 60
    assert ray.wait([slow], timeout=0) == ([], [slow])
    ray.cancel(slow, force=True)


def test_wait_counts_failures_as_ready():
    @ray.remote
    def fail():
        raise ValueError

    ref = fail.remote()
    assert ray.wait([ref], timeout=60) == ([ref], [])


def test_wait_for_nothing():
    assert ray.wait([]) == ([], [])


def test_wait_without_fetching():
    ref = ray.put(b"x" * 1_000_000)
    assert ray.wait([ref], fetch_local=False) == ([ref], [])


def test_wait_in_a_loop_sees_every_ref_once(sleep):
    left = [sleep.remote(0.01 * (i % 3), i) for i in range(10)]
    seen = []
    while left:
        (ready,), left = ray.wait(left, num_returns=1, timeout=60)
        seen.append(ray.get(ready))
    assert sorted(seen) == list(range(10))


def test_get_in_a_task_releases_its_cpu():
    @ray.remote(num_cpus=4)
    def child():
        return "child"

    @ray.remote(num_cpus=4)
    def parent():
        return ray.get(child.remote())

    assert ray.get(parent.remote(), timeout=60) == "child"


@pytest.mark.mobula_only("Ray goes on waiting when a signal handler raises an ordinary exception")
@pytest.mark.parametrize("kind", [TimeoutError, ConnectionResetError, EOFError, RuntimeError, KeyboardInterrupt])
def test_a_time_limit_by_a_signal_ends_the_wait_and_nothing_else(kind, signal):
    def too_late(number, frame):
        raise kind("the time is over")

    gate = signal()
    kept = ray.put("kept")
    slow = gate.wait.remote()
    before = signals.signal(signals.SIGALRM, too_late)
    try:
        for wait in (lambda: ray.get(slow), lambda: ray.wait([slow]), lambda: ray.get([kept, slow], timeout=60)):
            with pytest.raises(kind, match="the time is over"):
                signals.setitimer(signals.ITIMER_REAL, 0.1)
                wait()
    finally:
        signals.setitimer(signals.ITIMER_REAL, 0)
        signals.signal(signals.SIGALRM, before)
    ray.get(gate.send.remote())
    assert ray.get([kept, slow, gate.waiters.remote()], timeout=60) == ["kept", None, 1]


def test_results_are_taken_one_by_one_however_the_list_changes_between() -> None:
    """The usual loop, with refs that are added, taken out, replaced and waited for elsewhere meanwhile."""

    @ray.remote
    def number(i: int) -> int:
        return i

    refs = [number.remote(i) for i in range(60)]
    got: list[int] = []
    turn = 0
    while refs:
        turn += 1
        done, refs = ray.wait(refs, num_returns=1 + turn % 3 if len(refs) > 3 else 1)
        got += ray.get(done)
        if turn == 5:
            refs.append(number.remote(100))
        if turn == 8:
            refs.reverse()
        if turn == 11:
            got.append(ray.get(refs.pop(len(refs) // 2)))
        if turn == 14:
            assert ray.wait([number.remote(-1)], timeout=60)[1] == []
        if turn == 17:
            with pytest.raises(ValueError, match="unique"):
                ray.wait([*refs, refs[0]])
    assert sorted(got) == [*range(60), 100]


def test_threads_wait_for_lists_of_their_own() -> None:
    @ray.remote
    def number(i: int) -> int:
        time.sleep(0.001)
        return i

    def take(first: int) -> int:
        refs = [number.remote(first + i) for i in range(30)]
        total = 0
        while refs:
            done, refs = ray.wait(refs)
            total += ray.get(done[0])
        return total

    with ThreadPoolExecutor(6) as pool:
        totals = list(pool.map(take, range(0, 600, 100)))
    assert totals == [30 * first + 435 for first in range(0, 600, 100)]
