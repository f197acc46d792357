"""What programs do, done between nodes: calls in loops, arrays, streams, stopping, environments, several drivers."""

from __future__ import annotations

import asyncio
import os
import signal as signals
import subprocess
import sys
import textwrap
import time

import numpy as np
import pytest
import ray
from ray.exceptions import GetTimeoutError, RayActorError, RayError, TaskCancelledError, WorkerCrashedError
from ray.util.queue import Queue
from support.eventually import eventually

from .conftest import BACKEND
from .killing import kill_before_next_call
from .nodes import NAMES, living, node_of, on, where
from .waiting import alive

pytestmark = pytest.mark.usefixtures("nodes")


@ray.remote(num_cpus=0)
class Counter:
    def __init__(self):
        self.n = 0

    def add(self, k=1):
        self.n += k
        return self.n

    def node(self):
        return ray.get_runtime_context().get_node_id()

    def pid(self):
        return os.getpid()

    def sleep(self, path):
        path.touch()
        time.sleep(1000)


@ray.remote(num_cpus=0, max_retries=0)
def sleep(path):
    """Says that it has begun, and where, then sleeps."""
    path.with_suffix(".new").write_text(str(os.getpid()))
    path.with_suffix(".new").rename(path)
    for _ in range(20_000):
        time.sleep(0.05)


@pytest.fixture
def drivers(tmp_path, nodes):
    """Starts programs on the cluster."""
    started = []

    def start(text, *args):
        script = tmp_path / f"driver{len(started)}.py"
        script.write_text("import sys, ray\n" + textwrap.dedent(text))
        runner = ["-m", "mobula.ray"] if BACKEND == "mobula" else []
        env = {**os.environ, "PYTHONUNBUFFERED": "1"}
        command = [sys.executable, *runner, str(script), nodes.address, *map(str, args)]
        started.append(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=env))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


@pytest.mark.long
def test_a_thousand_calls_one_after_the_other():
    counter = Counter.options(**on("left")).remote()
    for i in range(1000):
        assert ray.get(counter.add.remote()) == i + 1


@pytest.mark.long
def test_thousands_of_calls_at_once():
    counters = [Counter.options(**on(name)).remote() for name in NAMES]
    refs = [counter.add.remote() for _ in range(1000) for counter in counters]
    assert ray.get(refs, timeout=60) == [i + 1 for i in range(1000) for _ in NAMES]


def test_thousands_of_tasks_at_another_node():
    @ray.remote
    def double(x):
        return 2 * x

    there = double.options(**on("right"))
    assert ray.get([there.remote(i) for i in range(2000)], timeout=60) == [2 * i for i in range(2000)]


def test_chains_that_go_back_and_forth():
    @ray.remote
    def more(x):
        return x + 1

    ref = ray.put(np.zeros(100_000))
    for i in range(60):
        ref = more.options(**on(NAMES[i % 3])).remote(ref)
    assert (ray.get(ref, timeout=60) == 60).all()


def test_refs_that_are_dropped_early():
    counter = Counter.options(**on("left")).remote()

    @ray.remote
    def make(i):
        return np.full(50_000, i)

    for i in range(200):
        counter.add.remote()
        make.options(**on("right")).remote(i)
    assert ray.get(counter.add.remote(), timeout=60) == 201


@pytest.mark.long
def test_arrays_are_kept_and_changed():
    @ray.remote(num_cpus=0)
    class Keeper:
        def __init__(self):
            self.arrays = []

        def keep(self, array):
            self.arrays.append(array)
            return float(array.sum())

        def change(self, i):
            try:
                self.arrays[i][0] = 7
            except ValueError:  # it is a view of shared memory
                self.arrays[i] = self.arrays[i].copy()
                self.arrays[i][0] = 7
            return self.arrays[i]

    keepers = [Keeper.options(**on(name)).remote() for name in NAMES]
    arrays = [np.full(500_000, i, dtype=np.float64) for i in range(5)]
    refs = [ray.put(array) for array in arrays]
    for keeper in keepers:
        assert ray.get([keeper.keep.remote(ref) for ref in refs], timeout=60) == [500_000 * i for i in range(5)]
    changed = ray.get([keeper.change.remote(3) for keeper in keepers], timeout=60)
    assert [(array[0], array[1]) for array in changed] == [(7, 3)] * 3
    assert [ray.get(ref)[0] for ref in refs] == list(range(5))
    del refs
    assert ray.get([keeper.change.remote(4) for keeper in keepers], timeout=60)[2][1] == 4


def test_calls_keep_their_order_whatever_comes_from_elsewhere():
    @ray.remote(num_cpus=0)
    class Log:
        def __init__(self):
            self.sizes = []

        def add(self, array):
            self.sizes.append(len(array))

        def get(self):
            return self.sizes

    log = Log.options(**on("left")).remote()
    sizes = [1_000_000 // 3 ** (i % 9) for i in range(45)]
    for size in sizes:
        log.add.remote(np.zeros(size))
    assert ray.get(log.get.remote(), timeout=60) == sizes


@pytest.mark.long
def test_more_arrays_than_a_store_holds():
    @ray.remote
    def make(i):
        return np.full(2_500_000, i)  # 20 MB

    for i in range(20):
        assert ray.get(make.options(**on(NAMES[1 + i % 2])).remote(i), timeout=60)[-1] == i


def test_get_with_a_timeout(tmp_path):
    ref = sleep.options(**on("left")).remote(tmp_path / "begun")
    with pytest.raises(GetTimeoutError):
        ray.get(ref, timeout=0.2)
    assert ray.wait([ref], timeout=0.1) == ([], [ref])
    ray.cancel(ref, force=True)


@pytest.mark.parametrize("force", [False, True])
def test_cancel_of_a_task_that_runs_elsewhere(tmp_path, force):
    begun = tmp_path / "begun"
    ref = sleep.options(**on("left")).remote(begun)
    eventually(begun.exists)
    ray.cancel(ref, force=force)
    with pytest.raises((TaskCancelledError, WorkerCrashedError) if force else TaskCancelledError):
        ray.get(ref, timeout=60)
    if force:
        eventually(lambda: not alive(int(begun.read_text())))


def test_cancel_of_a_task_that_waits_elsewhere(tmp_path):
    first = sleep.options(**on("left", 0.6)).remote(tmp_path / "first")
    eventually((tmp_path / "first").exists)
    second = sleep.options(**on("left", 0.6)).remote(tmp_path / "second")
    ray.cancel(second)
    with pytest.raises(TaskCancelledError):
        ray.get(second, timeout=60)
    ray.cancel(first)
    with pytest.raises(TaskCancelledError):
        ray.get(first, timeout=60)
    assert not (tmp_path / "second").exists()


def test_cancel_reaches_children_at_other_nodes(tmp_path):
    begun = tmp_path / "begun"

    @ray.remote(num_cpus=0, max_retries=0)
    def parent():
        return ray.get(sleep.options(**on("right", 0.6)).remote(begun))

    ref = parent.options(**on("left")).remote()
    eventually(begun.exists)
    ray.cancel(ref)
    with pytest.raises(RayError) as raised:
        ray.get(ref, timeout=60)
    assert not isinstance(raised.value, ray.exceptions.GetTimeoutError)
    eventually(lambda: ray.available_resources().get("right", 0) > 0.8)


def test_kill_of_an_actor_elsewhere(tmp_path):
    counter = Counter.options(**on("left")).remote()
    pid = ray.get(counter.pid.remote(), timeout=60)
    waits = counter.sleep.remote(tmp_path / "begun")
    eventually((tmp_path / "begun").exists)
    ray.kill(counter)
    for ref in (waits, counter.add.remote()):
        with pytest.raises(RayActorError):
            ray.get(ref, timeout=60)
    eventually(lambda: not alive(pid))


def test_kill_of_an_actor_that_restarts():
    counter = Counter.options(max_restarts=1, max_task_retries=-1, **on("right")).remote()
    pid = ray.get(counter.pid.remote(), timeout=60)
    assert ray.get(counter.add.remote(5)) == 5
    ray.kill(counter, no_restart=False)
    eventually(lambda: not alive(pid))
    assert ray.get(counter.add.remote(), timeout=60) == 1
    assert ray.get(counter.node.remote()) == node_of("right")


def test_actors_end_with_their_handles():
    counters = [Counter.options(**on(name)).remote() for name in NAMES]
    pids = ray.get([counter.pid.remote() for counter in counters], timeout=60)
    del counters
    eventually(lambda: not any(map(alive, pids)))


def test_async_actors():
    @ray.remote(num_cpus=0)
    class Meeting:
        def __init__(self):
            self.here = 0
            self.all = asyncio.Event()

        async def come(self, n):
            self.here += 1
            if self.here == n:
                self.all.set()
            await self.all.wait()
            return self.here

    meeting = Meeting.options(**on("left")).remote()

    @ray.remote
    def bring(k):
        return ray.get([meeting.come.remote(90) for _ in range(k)])

    assert ray.get([bring.options(**on(name)).remote(30) for name in NAMES], timeout=60) == [[90] * 30] * 3


def test_threaded_actors():
    @ray.remote(num_cpus=0, max_concurrency=4)
    class Meeting:
        def __init__(self):
            import threading

            self.barrier = threading.Barrier(4)

        def come(self):
            self.barrier.wait(60)
            return True

    meeting = Meeting.options(**on("right")).remote()
    assert ray.get([meeting.come.remote() for _ in range(8)], timeout=60) == [True] * 8


def test_await_in_the_program():
    async def main():
        counter = Counter.options(**on("left")).remote()
        return await asyncio.gather(*[counter.add.remote() for _ in range(100)])

    assert asyncio.run(main()) == list(range(1, 101))


@pytest.mark.parametrize("large", [False, True])
def test_streams_from_another_node(large):
    @ray.remote(num_returns="streaming")
    def count(n):
        for i in range(n):
            yield np.full(100_000 if large else 10, i)

    n = 30 if large else 1000
    items = [int(ray.get(ref)[-1]) for ref in count.options(**on("left")).remote(n)]
    assert items == list(range(n))


def test_items_of_a_stream_come_before_its_end(tmp_path):
    @ray.remote(num_returns="streaming")
    def count():
        for i in range(3):
            yield i
            while not (tmp_path / str(i)).exists():
                time.sleep(0.01)

    stream = count.options(**on("right")).remote()
    for i in range(3):
        assert ray.get(next(stream), timeout=60) == i
        (tmp_path / str(i)).touch()
    with pytest.raises(StopIteration):
        next(stream)


def test_streams_that_are_dropped_half_way():
    @ray.remote
    class Source:
        def count(self):
            for i in range(10_000):
                yield i + 1

        def ready(self):
            return True

    source = Source.options(**on("left")).remote()
    stream = source.count.remote()
    assert [ray.get(next(stream)) for _ in range(5)] == [1, 2, 3, 4, 5]
    del stream
    assert ray.get(source.ready.remote(), timeout=60)


def test_a_queue_between_nodes():
    queue = Queue(maxsize=10, actor_options=on("left"))

    @ray.remote
    def produce(k):
        for i in range(50):
            queue.put(100 * k + i)

    @ray.remote
    def consume():
        return [queue.get(timeout=60) for _ in range(50)]

    producers = [produce.options(**on(name)).remote(k) for k, name in enumerate(NAMES[:2])]
    items = ray.get([consume.options(**on(name)).remote() for name in NAMES[1:]], timeout=60)
    ray.get(producers)
    assert sorted(items[0] + items[1]) == [*range(50), *range(100, 150)]
    for one in items:
        for k in range(2):
            mine = [i for i in one if i // 100 == k]
            assert mine == sorted(mine)
    queue.shutdown()


@pytest.mark.quick_cases("right")
@pytest.mark.parametrize("name", NAMES)
def test_variables_of_the_environment(name):
    @ray.remote
    def read():
        return os.environ["OF_THE_TASK"]

    assert (
        ray.get(read.options(runtime_env={"env_vars": {"OF_THE_TASK": name}}, **on(name)).remote(), timeout=60) == name
    )


@pytest.mark.long
def test_files_and_modules_of_the_program_are_at_all_nodes(drivers, tmp_path):
    (tmp_path / "work" / "inner").mkdir(parents=True)
    (tmp_path / "work" / "data.txt").write_text("of the directory")
    (tmp_path / "work" / "beside.py").write_text("NAME = 'beside'\n")
    (tmp_path / "lent").mkdir()
    (tmp_path / "lent" / "__init__.py").write_text("def name(): return 'lent'\n")
    driver = drivers(
        """
        folder = sys.argv[2]
        ray.init(sys.argv[1], log_to_driver=False, runtime_env={
            "working_dir": folder + "/work", "py_modules": [folder + "/lent"], "env_vars": {"OF_THE_JOB": "yes"}})

        @ray.remote(num_cpus=0)
        def look():
            import os
            import beside, lent
            return open("data.txt").read(), beside.NAME, lent.name(), os.environ["OF_THE_JOB"]

        for name in ("head", "left", "right"):
            print(*ray.get(look.options(resources={name: 0.01}).remote(), timeout=50), sep="|")
        """,
        tmp_path,
    )
    out, errors = driver.communicate(timeout=100)
    assert out.splitlines() == ["of the directory|beside|lent|yes"] * 3, errors


@pytest.mark.long
def test_a_detached_actor_outlives_its_program(drivers):
    make = """
        ray.init(sys.argv[1], namespace="kept", log_to_driver=False)

        @ray.remote(num_cpus=0, resources={"right": 0.01})
        class Store:
            def __init__(self):
                self.items = []
            def add(self, item):
                self.items.append(item)
                return self.items

        store = Store.options(name="store", lifetime="detached", get_if_exists=True).remote()
        print(ray.get(store.add.remote(sys.argv[2]), timeout=60))
        """
    assert drivers(make, "a").communicate(timeout=60)[0] == "['a']\n"
    assert drivers(make, "b").communicate(timeout=60)[0] == "['a', 'b']\n"
    store = ray.get_actor("store", namespace="kept")

    @ray.remote
    def use():
        return ray.get(ray.get_actor("store", namespace="kept").add.remote("c"))

    assert ray.get(use.options(**on("left")).remote(), timeout=60) == ["a", "b", "c"]
    kill_before_next_call(store)
    with pytest.raises(RayActorError):
        ray.get(store.add.remote("d"), timeout=60)
    eventually(lambda: not ray.util.list_named_actors(all_namespaces=True))


@pytest.mark.long
def test_what_a_program_left_running_elsewhere_ends_when_it_is_interrupted(drivers, tmp_path):
    driver = drivers(
        """
        import os, pathlib, time
        ray.init(sys.argv[1], log_to_driver=False)
        folder = pathlib.Path(sys.argv[2])

        def hang(name):
            (folder / ("new " + name)).write_text(str(os.getpid()))
            (folder / ("new " + name)).rename(folder / name)
            time.sleep(1000)

        @ray.remote(num_cpus=0, resources={"left": 0.01})
        class Actor:
            def hang(self):
                hang("actor")

        task = ray.remote(num_cpus=0, resources={"right": 0.6})(hang).remote("task")
        actor = Actor.remote()
        ray.get([task, actor.hang.remote()])
        """,
        tmp_path,
    )
    eventually(lambda: (tmp_path / "task").exists() and (tmp_path / "actor").exists())
    pids = [int((tmp_path / name).read_text()) for name in ("task", "actor")]
    driver.send_signal(signals.SIGINT)
    _, errors = driver.communicate(timeout=60)
    assert driver.returncode != 0 and "KeyboardInterrupt" in errors
    eventually(lambda: not any(map(alive, pids)))
    eventually(lambda: ray.available_resources().get("right", 0) > 0.8)


def test_what_a_killed_program_left_running_elsewhere_ends(drivers, tmp_path):
    driver = drivers(
        """
        import os, pathlib, time
        ray.init(sys.argv[1], log_to_driver=False)

        @ray.remote(num_cpus=0, resources={"left": 0.6})
        def hang(path):
            path.with_suffix(".new").write_text(str(os.getpid()))
            path.with_suffix(".new").rename(path)
            time.sleep(1000)

        ray.get(hang.remote(pathlib.Path(sys.argv[2])))
        """,
        tmp_path / "begun",
    )
    eventually((tmp_path / "begun").exists)
    pid = int((tmp_path / "begun").read_text())
    driver.kill()
    eventually(lambda: not alive(pid))
    eventually(lambda: ray.available_resources().get("left", 0) > 0.8)


@pytest.mark.long
def test_programs_share_the_nodes_at_once(drivers):
    text = """
        ray.init(sys.argv[1], log_to_driver=False)

        @ray.remote
        def square(x):
            return x * x

        print(sum(ray.get([square.remote(i) for i in range(500)], timeout=80)))
        """
    started = [drivers(text) for _ in range(3)]
    assert [driver.communicate(timeout=100)[0] for driver in started] == [f"{sum(i * i for i in range(500))}\n"] * 3


def test_where_the_driver_is():
    assert ray.get(where.options(**on("head")).remote(), timeout=60) == ray.get_runtime_context().get_node_id()
    assert len(living()) == 3
