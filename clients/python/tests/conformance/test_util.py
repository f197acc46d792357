"""ray.util: ActorPool, Queue, as_completed, metrics, joblib."""

from __future__ import annotations

import asyncio
import queue as standard

import pytest
import ray
from ray.util import ActorPool
from ray.util.metrics import Counter, Gauge, Histogram
from ray.util.queue import Empty, Full, Queue

from .waiting import call_until_it_raises

pytestmark = pytest.mark.usefixtures("cluster")


@pytest.fixture(scope="module")
def worker(cluster):
    @ray.remote(num_cpus=0)
    class Worker:
        def double(self, x):
            return 2 * x

        def fail(self, x):
            raise ValueError(f"no {x}")

        def wait(self, refs):
            return ray.get(refs[0])

    return Worker


def double(actor, x):
    return actor.double.remote(x)


# ActorPool.


def test_pool_without_work(worker):
    pool = ActorPool([worker.remote()])
    assert not pool.has_next()
    assert pool.has_free()
    for take in (pool.get_next, pool.get_next_unordered):
        with pytest.raises(StopIteration, match="No more results to get"):
            take()


def test_pool_maps_in_order_from_the_moment_of_the_call(worker):
    pool = ActorPool([worker.remote() for _ in range(2)])
    pool.submit(double, 100)  # a map forgets what was submitted before
    results = pool.map(double, range(6))
    assert pool.has_next()
    assert list(results) == [0, 2, 4, 6, 8, 10]


def test_pool_gives_the_results_that_are_ready(worker, signal):
    gate = signal()
    pool = ActorPool([worker.remote() for _ in range(2)])
    results = pool.map_unordered(lambda a, x: a.wait.remote([x]), [gate.wait.remote(), ray.put("ready")])
    assert next(results) == "ready"
    ray.get(gate.send.remote())
    assert list(results) == [None]


@pytest.mark.parametrize(
    "take",
    [
        "get_next",
        pytest.param(
            "get_next_unordered", marks=pytest.mark.mobula_only("Ray raises UnboundLocalError where it is to ignore")
        ),
    ],
)
def test_pool_that_takes_too_long(worker, signal, take):
    gate = signal()
    pool = ActorPool([worker.remote()])
    pool.submit(lambda a, x: a.wait.remote([gate.wait.remote()]), 1)
    for get in (pool.get_next, pool.get_next_unordered):
        with pytest.raises(TimeoutError, match="Timed out waiting for result"):
            get(timeout=0.01)
    assert pool.has_next()
    with pytest.raises(TimeoutError, match="has been ignored"):
        getattr(pool, take)(timeout=0.01, ignore_if_timedout=True)
    assert not pool.has_next()
    assert pool.has_free()
    ray.get(gate.send.remote())


def test_pool_takes_in_two_ways(worker):
    pool = ActorPool([worker.remote(), worker.remote()])
    for i in range(4):
        pool.submit(double, i)
    taken = [pool.get_next(), pool.get_next_unordered()]
    assert pool.has_next()
    taken += [pool.get_next_unordered() for _ in range(2)]
    assert sorted(taken) == [0, 2, 4, 6]


def test_pool_has_no_order_left_after_its_last_result(worker, signal):
    gate = signal()
    pool = ActorPool([worker.remote() for _ in range(2)])
    for ref in (gate.wait.remote(), ray.put("ready")):
        pool.submit(lambda a, x: a.wait.remote([x]), ref)
    assert pool.get_next_unordered() == "ready"
    with pytest.raises(ValueError):
        pool.get_next()
    ray.get(gate.send.remote())


def test_pool_submits_when_an_actor_is_free(worker):
    pool = ActorPool([worker.remote()])
    pool.submit(double, 1)
    pool.submit(double, 2)
    assert not pool.has_free()
    assert pool.get_next() == 2
    assert not pool.has_free()
    assert pool.get_next() == 4
    assert pool.has_free()


def test_pool_gets_and_gives_actors(worker):
    pool = ActorPool([worker.remote()])
    more = worker.remote()
    pool.push(more)
    with pytest.raises(ValueError, match="Actor already belongs to current ActorPool"):
        pool.push(more)
    assert {pool.pop_idle(), pool.pop_idle()} >= {more}
    assert pool.pop_idle() is None
    assert not pool.has_free()
    pool.push(more)
    pool.submit(double, 1)
    with pytest.raises(ValueError, match="Actor already belongs to current ActorPool"):
        pool.push(more)


def test_pool_goes_on_after_a_failure(worker):
    pool = ActorPool([worker.remote()])
    with pytest.raises(ValueError, match="no 1"):
        list(pool.map(lambda a, x: a.fail.remote(x), [1, 2]))
    assert list(pool.map(double, [1, 2])) == [2, 4]
    assert sorted(pool.map_unordered(double, range(5))) == [0, 2, 4, 6, 8]


# Queue.


@pytest.fixture
def queue(cluster):
    queue = Queue(maxsize=3)
    yield queue
    queue.shutdown()


def test_queue_gives_what_it_got_in_order(queue):
    assert (queue.qsize(), queue.size(), len(queue), queue.empty(), queue.full()) == (0, 0, 0, True, False)
    for item in (0, [ray.put("inside")], 2):
        queue.put(item)
    assert (queue.qsize(), queue.size(), len(queue), queue.empty(), queue.full()) == (3, 3, 3, False, True)
    first, (ref,) = queue.get_nowait_batch(2)
    assert (first, ray.get(ref), queue.get()) == (0, "inside", 2)


@pytest.mark.parametrize(
    "take",
    [lambda q: q.get_nowait(), lambda q: q.get(block=False), lambda q: q.get(timeout=0.01)],
    ids=["nowait", "block", "timeout"],
)
def test_queue_that_is_empty(queue, take):
    with pytest.raises(Empty) as raised:
        take(queue)
    assert isinstance(raised.value, standard.Empty)


@pytest.mark.parametrize(
    "put",
    [lambda q: q.put_nowait(0), lambda q: q.put(0, block=False), lambda q: q.put(0, timeout=0.01)],
    ids=["nowait", "block", "timeout"],
)
def test_queue_that_is_full(queue, put):
    queue.put_nowait_batch([1, 2, 3])
    with pytest.raises(Full) as raised:
        put(queue)
    assert isinstance(raised.value, standard.Full)


@pytest.mark.parametrize(
    ("use", "error", "words"),
    [
        (lambda q: q.put(1, timeout=-1), ValueError, "'timeout' must be a non-negative number"),
        (lambda q: q.get(timeout=-1), ValueError, "'timeout' must be a non-negative number"),
        (lambda q: q.put_nowait_batch(5), TypeError, "Argument 'items' must be an Iterable"),
        (lambda q: q.get_nowait_batch("a"), TypeError, "Argument 'num_items' must be an int"),
        (lambda q: q.get_nowait_batch(-1), ValueError, "'num_items' must be nonnegative"),
        (lambda q: q.get_nowait_batch(1), Empty, "Cannot get 1 items from queue of size 0"),
        (lambda q: q.put_nowait_batch([1] * 4), Full, "Cannot add 4 items to queue of size 0 and maxsize 3"),
    ],
)
def test_queue_refuses(queue, use, error, words):
    with pytest.raises(error, match=words):
        use(queue)
    assert queue.empty()


def test_queue_of_asyncio(queue):
    async def main():
        await queue.put_async(1)
        assert await queue.get_async() == 1
        for arguments in ({"block": False}, {"timeout": 0.01}):
            with pytest.raises(Empty):
                await queue.get_async(**arguments)
        for i in range(3):
            await queue.put_async(i)
        with pytest.raises(Full):
            await queue.put_async(4, block=False)

    asyncio.run(main())


def test_queue_that_waits_is_woken(queue):
    @ray.remote
    def take(queue):
        return queue.get(timeout=60)

    taken = take.remote(queue)
    queue.put("woken")
    assert ray.get(taken, timeout=60) == "woken"


def test_queue_between_tasks():
    queue = Queue(maxsize=2)

    @ray.remote
    def produce(queue):
        for i in range(6):
            queue.put(i, timeout=60)

    @ray.remote
    def consume(queue):
        return [queue.get(timeout=60) for _ in range(6)]

    produce.remote(queue)
    assert ray.get(consume.remote(queue)) == list(range(6))
    queue.shutdown()


def test_queue_with_actor_options():
    queue = Queue(actor_options={"name": "queue by name", "num_cpus": 0})
    queue.put("x")
    assert ray.get(ray.get_actor("queue by name").qsize.remote()) == 1
    queue.shutdown()


@pytest.mark.parametrize("force", [False, True])
def test_queue_after_its_end(cluster, force):
    queue = Queue()
    queue.put(1)
    actor = queue.actor
    queue.shutdown(force=force, grace_period_s=5)
    assert queue.actor is None
    with pytest.raises(ray.exceptions.RayActorError):
        call_until_it_raises(lambda: ray.get(actor.qsize.remote(), timeout=60))
    queue.shutdown()


# Results as they come.


@ray.remote(num_cpus=0)
def odd(x):
    """Fails for even numbers."""
    if x % 2 == 0:
        raise ValueError(f"even {x}")
    return x


@pytest.mark.parametrize(("chunk", "come", "expected"), [(1, [2, 0, 1], [2, 0, 1]), (2, [2, 0, 1], [0, 2, 1])])
def test_as_completed_yields_chunks_of_what_is_ready(signal, chunk, come, expected):
    gates = [signal() for _ in come]
    refs = [gate.wait.remote() for gate in gates]
    results = ray.util.as_completed(refs, chunk_size=chunk, yield_obj_refs=True)
    seen = []
    for i, gate in enumerate(come, 1):
        ray.get(gates[gate].send.remote())
        ray.get(refs[gate])
        while len(seen) < i // chunk * chunk or i == len(come) > len(seen):
            seen.append(refs.index(next(results)))
    assert seen == expected
    assert next(results, None) is None


@pytest.mark.mobula_only("Ray raises the error of a chunk before it yields the results in it")
def test_as_completed_raises_in_its_turn():
    results = ray.util.as_completed([odd.remote(x) for x in (1, 2, 3)], chunk_size=3)
    assert next(results) == 1
    with pytest.raises(ValueError, match="even 2"):
        next(results)


@pytest.mark.parametrize(
    "options", [{}, {"chunk_size": 1}, {"backpressure_size": 2, "chunk_size": 1}, {"backpressure_size": None}]
)
def test_map_unordered_yields_every_result(options):
    assert sorted(ray.util.map_unordered(odd, [5, 1, 7, 3], **options)) == [1, 3, 5, 7]


def test_map_unordered_takes_items_as_it_goes():
    taken = []

    def items():
        for i in range(1_000_000):
            taken.append(i)
            yield 1

    results = ray.util.map_unordered(odd, items(), backpressure_size=5, chunk_size=1)
    for _ in range(10):
        next(results)
    assert len(taken) < 20


def test_a_chunk_has_at_least_one():
    assert list(ray.util.as_completed([])) == []
    with pytest.raises(ValueError):
        list(ray.util.as_completed([odd.remote(1)], chunk_size=0))
    with pytest.raises(ValueError):
        list(ray.util.map_unordered(odd, [1], chunk_size=0))


# Metrics.


@pytest.mark.parametrize(
    ("use", "error", "words"),
    [
        (lambda: Counter(""), ValueError, "Empty name is not allowed. Please provide a metric name"),
        (lambda: Counter("a", tag_keys=1), TypeError, "tag_keys should be a tuple type, got: <class 'int'>"),
        (lambda: Counter("a", tag_keys=(1,)), TypeError, "str"),
        (lambda: Counter("a").inc(-1), ValueError, "value must be >0, got -1"),
        (lambda: Counter("a").inc(0), ValueError, "value must be >0, got 0"),
        (lambda: Counter("a").inc("1"), TypeError, "value must be int or float, got <class 'str'>"),
        (lambda: Counter("a", tag_keys=("x",)).inc(1), ValueError, r"Missing value for tag key\(s\): x"),
        (lambda: Counter("a", tag_keys=("x",)).set_default_tags({"z": "y"}), ValueError, "Unrecognized tag key z"),
        (
            lambda: Counter("a", tag_keys=("x",)).set_default_tags({"x": 1}),
            TypeError,
            "Tag values must be str, got <class 'int'>",
        ),
        (
            lambda: Counter("a", tag_keys=("x",)).inc(tags={"x": 5}),
            TypeError,
            "Tag values must be str, got <class 'int'>",
        ),
        (lambda: Gauge("a").set("1"), TypeError, "value must be int or float, got <class 'str'>"),
        (lambda: Histogram("a"), ValueError, "boundaries argument should be provided when using the Histogram class"),
        (lambda: Histogram("a", boundaries=[]), ValueError, "boundaries argument should be provided"),
        (
            lambda: Histogram("a", boundaries=[-1, 1]),
            ValueError,
            "Invalid `boundaries` argument at index 0.*Use positive values",
        ),
        (
            lambda: Histogram("a", boundaries=[1]).observe("1"),
            TypeError,
            "value must be int or float, got <class 'str'>",
        ),
    ],
)
def test_metrics_refuse(use, error, words):
    with pytest.raises(error, match=words):
        use()


@pytest.mark.parametrize(
    "use",
    [
        lambda: Counter("a").inc(),
        lambda: Counter("a").inc(2.5),
        lambda: Counter("a", tag_keys=("x",)).inc(1, tags={"x": "y"}),
        lambda: Gauge("a").set(-1.5),
        lambda: Histogram("a", boundaries=[1, 2]).observe(1.5),
    ],
    ids=["counter", "by a number", "with tags", "gauge", "histogram"],
)
def test_metrics_take(use):
    assert use() is None


def test_metrics_know_themselves():
    counter = Counter("a", description="words", tag_keys=("x",))
    counter.set_default_tags({"x": "y"})
    assert counter.info == {"name": "a", "description": "words", "tag_keys": ("x",), "default_tags": {"x": "y"}}


# joblib.


def square(x):
    return x * x


def test_joblib():
    joblib = pytest.importorskip("joblib")
    from ray.util.joblib import register_ray

    register_ray()
    with joblib.parallel_backend("ray", n_jobs=2):
        assert joblib.Parallel()(joblib.delayed(square)(i) for i in range(5)) == [0, 1, 4, 9, 16]


def test_the_fields_of_an_actor_pool_list_its_actors():
    @ray.remote(num_cpus=0)
    class Mill:
        def grind(self, n):
            return 2 * n

    mills = [Mill.remote(), Mill.remote()]
    pool = ActorPool(mills)
    pool.submit(lambda mill, n: mill.grind.remote(n), 4)
    assert [*pool._idle_actors, *(mill for _, mill in pool._future_to_actor.values())] == mills
    assert not pool._pending_submits
    assert pool.get_next() == 8
