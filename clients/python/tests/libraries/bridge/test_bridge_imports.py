"""The bridge with a small wheel that is made here: which module comes from where, and what stands for Ray's private
names.
"""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from mobula.ray._bridge import cluster, loopback, series

WHEEL = {
    "ray-9.1.0.dist-info/METADATA": "Name: ray\nVersion: 9.1.0\n",
    "ray/__init__.py": "raise AssertionError('the core of the wheel was loaded')",
    "ray/_raylet.py": "raise AssertionError('the core of the wheel was loaded')",
    "ray/_version.py": "version = '9.1.0'",
    "ray/_private/log.py": "def generate_logging_config(): pass",
    "ray/_common/tls_utils.py": "add_port_to_grpc_server = None",
    "ray/_common/usage/__init__.py": "",
    "ray/scripts/__init__.py": "",
    "ray/util/timer.py": "",
    "ray/tune/__init__.py": "from ray._raylet import CoreWorker\nfrom .tuner import Tuner",
    "ray/tune/tuner.py": "class Tuner: pass",
    "ray/train/__init__.py": "from ray._private.state import novelty",
    "ray/data/__init__.py": "def blocks():\n    stats = yield 1\n    yield stats.object_creation_dur_s > 0",
}


def runner(*arguments, **options):
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=100, **options)


@pytest.fixture
def bridged(binary, tmp_path):
    for name, text in WHEEL.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    def run(program, libraries="ray"):
        path = os.pathsep.join(filter(None, [str(tmp_path), os.environ.get("PYTHONPATH")]))
        done = runner(
            "-m", "mobula.ray", "--libraries", libraries, "-c", program, env={**os.environ, "PYTHONPATH": path}
        )
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines()

    return run


def test_libraries_are_the_wheels_and_the_core_is_mobulas_in_every_process(bridged):
    check = """
import importlib.metadata, mobula, mobula.ray.tune.tuner, ray
from ray import tune
assert tune is ray.tune is mobula.ray.tune and tune.Tuner is mobula.ray.tune.tuner.Tuner
assert tune.Tuner.__module__ == "ray.tune.tuner" and ray.util.timer.__name__ == "ray.util.timer"
assert ray.put is mobula.put and ray.__version__ == importlib.metadata.version("ray") == "9.1.0"
"""
    child = "import ray\n" + check
    bridged(f"""{check}
import subprocess, sys
ray.get(ray.remote(lambda: exec({check!r})).remote())
subprocess.run([sys.executable, "-c", {child!r}], check=True)
""")
    assert bridged("import ray; print(ray.tune.Tuner.__module__)", "mobula")[0].startswith("mobula.tune")


def failures(bridged, *lines):
    said = bridged(f"""
import ray
for line in {lines}:
    try:
        exec(line)
    except Exception as error:
        print(error, *getattr(error, "__notes__", ()))
""")
    assert len(said) == len(lines), said
    return said


def test_a_missing_private_name_is_told_with_the_version(bridged):
    lines = (
        "import ray.train",
        "ray._raylet.novelty()",
        "ray.worker.global_worker.core_worker.novelty",
        "import ray.tune.novelty",
        "ray.novelty",
    )
    for said in failures(bridged, *lines):
        assert "novelty" in said and "Ray 9.1.0" in said and "tested with Ray 2." in said


def test_the_two_implementations_never_mix(bridged):
    assert all(
        "either Mobula's libraries or Ray's" in said
        for said in failures(bridged, "import mobula.tune", "import ray.util.sgd")
    )
    assert all("Ray 9.1.0" in said for said in failures(bridged, "import ray.air", "import ray.tune.schedulers"))


def test_the_switch_needs_a_wheel_and_a_known_value():
    done = runner("-m", "mobula.ray", "--libraries=ray", "-c", "")
    assert done.returncode == 1 and done.stderr.startswith("mobula.ray: --libraries=ray needs Ray's wheel")
    assert runner("-m", "mobula.ray", "--libraries=other", "-c", "").returncode == 2


def test_what_data_and_tune_ask_of_the_core(bridged):
    bridged("""
import os, queue, ray
from ray._private import worker
store = ray._raylet.GcsClient()
worker._post_init_hooks.append(lambda: store.internal_kv_put(b"key", b"value"))
assert ray.get(list(ray.remote(ray.data.blocks).remote())) == [1, True]
assert ray.get(list(ray.remote(lambda: (yield from [1, 2])).remote())) == [1, 2]
assert store.internal_kv_get(b"key") == b"value"
ray.autoscaler.sdk.request_resources(bundles=[{"CPU": 1, "GPU": 0, "object_store_memory": 1e9}],
    bundle_label_selectors=[{}])
in_task = ray.get(ray.remote(lambda: worker._global_node.get_logs_dir_path()).remote())
assert in_task == worker._global_node.get_logs_dir_path()
freed, ref = queue.Queue(), ray.put(1)
worker.global_worker.core_worker.add_object_out_of_scope_callback(ref, freed.put)
assert freed.empty()
ref = ref.binary()
assert freed.get(timeout=60) == ref
""")


def test_what_llm_frameworks_ask_of_the_core(bridged):
    bridged("""
import socket, ray
from ray._common.usage.usage_lib import get_hardware_usages_to_report
from ray.experimental import internal_kv
from ray.scripts.scripts import memory_summary
from ray.util.collective.collective import get_address_and_port
assert internal_kv.internal_kv_get_gcs_client() is None
ray.init(num_cpus=1, labels={"ray.io/accelerator-type": "L4"})
client = internal_kv.internal_kv_get_gcs_client()
client.internal_kv_put(b"key", b"value")
assert internal_kv._internal_kv_get(b"key") == b"value" and client.address == ray.get_runtime_context().gcs_address
assert get_hardware_usages_to_report(client) == ["L4"] and "Plasma" in memory_summary(stats_only=True)
host, port = get_address_and_port()
assert host == ray.util.get_node_ip_address()
socket.socket().bind(("127.0.0.1", port))
""")


def test_the_answer_of_a_replica_can_be_used_before_it_is_there(bridged):
    bridged("""
import asyncio, pytest, ray
from ray._common.test_utils import SignalActor
ray.init(num_cpus=2)
gate = SignalActor.remote()

@ray.remote
def replica(x):
    yield "accepted"
    ray.get(gate.wait.remote())
    yield 12 // x

def answer(x):
    stream = replica.remote(x)
    next(stream)
    return stream._get_next_ref_n(1)[0]

async def awaited(ref):
    assert await (await ray.put(1)._ready()) == 1
    return await ref

early, increment = answer(4), ray.remote(lambda x: x + 1)
pytest.raises(TimeoutError, ray.get, early, timeout=0.01)
good, bad = increment.remote(answer(3)), increment.remote(answer(0))
gate.send.remote()
assert (ray.get(early), ray.get(good), asyncio.run(awaited(answer(2)))) == (3, 5, 6)
for failed in (bad, answer(0)):
    pytest.raises(ZeroDivisionError, ray.get, failed)
""")


def test_grpc_keeps_to_loopback(bridged, monkeypatch):
    program = """
import types, ray
server = types.SimpleNamespace(add_insecure_port=lambda address: print(address) or 1)
ray._common.tls_utils.add_port_to_grpc_server(server, "[::]:0")
"""
    assert bridged(program) == ["127.0.0.1:0"]
    monkeypatch.setitem(sys.modules, "grpc", SimpleNamespace(insecure_channel=lambda address, options: address))
    monkeypatch.setattr(loopback, "get_node_ip_address", lambda: "here")
    assert loopback.channel("here:1") == "127.0.0.1:1"
    method = loopback.channel("there:1").unary_unary("/Service/Method")  # Serve does this for every replica.
    with pytest.raises(ConnectionError, match="loopback only"):
        method(b"request")


def test_series_are_step_functions():
    def steps(*pairs):
        return [SimpleNamespace(timestamp=time, value=value) for time, value in pairs]

    assert series.total([steps((1, 2), (3, 0)), steps((1.001, 1), (2, 5))]) == [(1, 3), (2, 7), (3, 5)]
    unbounded = float("-inf")
    assert series.average(steps((1, 2), (4, 6)), unbounded, unbounded, 1) == 3
    assert series.average(steps((1, 2), (4, 6), (9, 99)), 3, 5, 1) == 4
    assert series.average(steps((1, 2)), 3, 3, 1) is None


@pytest.mark.parametrize(
    ("condition", "met"), [("a", True), ("b", False), ("!a", False), ("in(b, a)", True), ("!in(b,c)", True)]
)
def test_labels_are_matched(condition, met):
    assert cluster.matches({"zone": "a"}, {"zone": condition}) is met


def test_the_core_worker_says_whether_its_actor_is_async(bridged):
    program = """
import ray

def ask(self):
    return ray.worker.global_worker.core_worker.current_actor_is_asyncio()

async def wait(self):
    pass

ray.init("local", num_cpus=1)
actors = [ray.remote(type("A", (), methods)).remote() for methods in ({"ask": ask}, {"ask": ask, "wait": wait})]
print(ask(None), *ray.get([actor.ask.remote() for actor in actors]))
"""
    assert bridged(program) == ["False False True"]
