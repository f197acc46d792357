"""The private names that frameworks need on CPUs work without an installed Ray."""

from __future__ import annotations

import logging
import subprocess
import sys
from pathlib import Path

import pytest

from mobula.ray._bridge import authentication
from mobula.ray._private import worker
from mobula.ray._substitutes import accelerators, logs, timer


def test_frameworks_that_check_their_imports_find_the_names_and_read_the_objects(binary: str) -> None:
    program = """
import importlib, ray
for module, names in {
    "_private.worker": "RemoteFunctionNoArgs print_to_stdstream print_worker_logs logger",
    "_private.log_monitor": "LogMonitor",
    "_private.profiling": "profile",
    "_private.ray_logging": "setup_logger",
    "_private.accelerators.nvidia_gpu": "NvidiaGPUAcceleratorManager",
    "util.timer": "_Timer",
}.items():
    assert all(hasattr(importlib.import_module(f"ray.{module}"), name) for name in names.split()), module

@ray.remote(num_cpus=0)
class Mill:
    def describe(self, handle):
        return handle._ray_actor_creation_function_descriptor.class_name, ray.worker.global_worker.actor_id.hex()

ray.init("local", num_cpus=1)
with ray._private.profiling.profile("step"):
    mill = Mill.remote()
assert ray.get(mill.describe.remote(mill)) == ("Mill", mill._actor_id.hex())
assert (Mill.__ray_metadata__.num_cpus, mill.describe._method_name) == (0, "describe")
assert ray.remote(num_gpus=2)(lambda: 1)._default_options == {"num_gpus": 2}
assert ray.worker.get_dashboard_url() == ray.ray_constants.REDIS_DEFAULT_PASSWORD == ""
ray.worker.global_worker.core_worker
"""
    done = subprocess.run([sys.executable, "-m", "mobula.ray", "-c", program], capture_output=True, text=True)
    last = done.stderr.splitlines()[-1]
    assert last.startswith("AttributeError: ray._private.worker.global_worker.core_worker"), done.stderr
    assert "MOBULA_RAY=0" in last


def test_a_program_may_assign_the_private_attributes_of_rays_objects() -> None:
    program = """
import ray
function, cls = ray.remote(lambda: 1), ray.remote(type("Mill", (), {}))
function._num_cpus = function._default_options = cls.__ray_metadata__ = "own"
assert function._num_cpus == function._default_options == cls.__ray_metadata__ == "own"
"""
    subprocess.run([sys.executable, "-m", "mobula.ray", "-c", program], check=True, timeout=60)


def test_a_batch_of_log_lines_is_printed_to_its_stream(capsys: pytest.CaptureFixture[str]) -> None:
    worker.print_to_stdstream({"lines": ["one", "two"], "pid": 7, "actor_name": "Mill", "is_err": True}, False)
    worker.print_to_stdstream({"lines": ["three"], "pid": 7}, True)
    assert capsys.readouterr() == ("three\n", "(Mill pid=7) one\n(Mill pid=7) two\n")


def test_the_timer_averages_its_window() -> None:
    clock = timer._Timer(window_size=2)
    assert (clock.mean, clock.mean_throughput, clock.has_units_processed()) == (0, 0, False)
    with clock:
        pass
    for seconds, units in [(1, 10), (3, 30)]:
        clock.push(seconds)
        clock.push_units_processed(units)
    assert (clock.count, clock.mean, clock.mean_units_processed, clock.mean_throughput) == (3, 2, 20, 10)


def test_devices_are_counted_only_if_there_is_no_driver(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    manager = accelerators.NvidiaGPUAcceleratorManager
    monkeypatch.setattr("glob.glob", lambda pattern: [])
    monkeypatch.setenv("PATH", str(tmp_path))
    assert manager.get_current_node_num_accelerators() == 0
    (tmp_path / "nvidia-smi").touch(0o755)
    with pytest.raises(NotImplementedError, match="--libraries=ray"):
        manager.get_current_node_num_accelerators()


def test_setup_logger_sets_the_level_and_the_format(monkeypatch: pytest.MonkeyPatch) -> None:
    logger, handler = logging.Logger("ray"), logging.NullHandler()
    logger.addHandler(handler)
    with monkeypatch.context() as patch:
        patch.setattr(logging, "getLogger", lambda name: logger)
        logs.setup_logger("error", "said %(message)s")
    assert logger.level == logging.ERROR and handler.format(logging.makeLogRecord({"msg": "x"})) == "said x"


def test_the_clients_of_rays_wheel_send_the_users_token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_AUTH_TOKEN", "secret")
    monkeypatch.delenv("RAY_AUTH_MODE", raising=False)
    assert authentication.mode() is authentication.AuthenticationMode.TOKEN
    assert authentication.TokenLoader.instance().get_token_for_http_header() == {"authorization": "Bearer secret"}
    monkeypatch.setenv("RAY_AUTH_MODE", "disabled")
    assert authentication.mode() is authentication.AuthenticationMode.DISABLED
