"""Ray's environment variables work, or give one warning. None of their values stops a program."""

from __future__ import annotations

import json
import os
import sys
import time
import types
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import mobula
from mobula._gen import session_pb2, state_pb2
from mobula._program import logging_config, ray_variables, state
from mobula._program.logs import Deduplicator, Printer
from mobula.dag import InputNode

ROOT = Path(__file__).resolve().parents[4]


@pytest.fixture(autouse=True)
def _fresh(binary: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(ray_variables, "_warned", set())
    mobula.shutdown()
    yield
    mobula.shutdown()


def variable_in_task(name: str) -> Any:
    return mobula.get(mobula.remote(lambda: os.environ.get(name)).remote())


def test_variables_complete_the_job_and_the_new_node(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    policy = types.SimpleNamespace(complete=lambda env: {"env_vars": {**env["env_vars"], "REGION": "eu"}})
    monkeypatch.setitem(sys.modules, "site_policy", policy)
    monkeypatch.setenv("RAY_RUNTIME_ENV_HOOK", "site_policy.complete")
    monkeypatch.setenv("RAY_OVERRIDE_RESOURCES", '{"CPU": 3, "disk": 2}')
    monkeypatch.setenv("RAY_OVERRIDE_LABELS", '{"zone": "b"}')
    monkeypatch.setenv("RAY_LOGGING_CONFIG_ENCODING", "JSON")
    monkeypatch.setenv("RAY_object_spilling_directory", str(tmp_path))
    monkeypatch.setattr(logging_config, "configure", lambda *given: json.dumps(given))  # It would outlast the test.
    environment = {"env_vars": {"STAGE": "test"}}
    with mobula.init("local", num_cpus=0, resources={"card": 1}, labels={"zone": "a"}, runtime_env=environment):
        assert [variable_in_task(name) for name in ("STAGE", "REGION")] == ["test", "eu"]
        assert json.loads(variable_in_task(logging_config.VARIABLE))[0] == "JSON"
        assert [mobula.cluster_resources()[name] for name in ("CPU", "disk", "card")] == [3, 2, 1]
        assert mobula.nodes()[0]["Labels"]["zone"] == "b"
        assert state.call("GetStatus", state_pb2.GetStatusRequest(), 60).node.store.spill_dir.startswith(str(tmp_path))
    with mobula.init("local", runtime_env=environment, _skip_env_hook=True):
        assert variable_in_task("REGION") is None


def test_each_useless_variable_gives_one_warning(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    names = [
        *ray_variables.WITHOUT_EFFECT,
        *ray_variables.OF_LIBRARIES,
        *("RAY_RUNTIME_ENV_HOOK", "RAY_OVERRIDE_RESOURCES", "RAY_OVERRIDE_LABELS", "RAY_LOGGING_CONFIG_ENCODING"),
        *("RAY_object_spilling_config", "RAY_DEDUP_LOGS_SKIP_REGEX", "RAY_DEDUP_LOGS_AGG_WINDOW_S"),
    ]
    for name in names:
        monkeypatch.setenv(name, "0" if name in ray_variables.ON_BY_DEFAULT else "(")
    for _ in range(2):
        mobula.init("local", num_cpus=1).disconnect()
    assert sorted(message.split()[0] for message in caplog.messages) == sorted(names)
    page = (ROOT / "docs/reference/environment.md").read_text()
    assert [name for name in names if name not in page] == []


@pytest.mark.parametrize(
    ("name", "value", "count"),
    [
        ("RAY_scheduler_spread_threshold", "0", 1),
        ("RAY_DATA_ENABLE_TENSOR_EXTENSION_CASTING", "false", 1),
        ("RAY_DATA_ENABLE_TENSOR_EXTENSION_CASTING", "1", 0),
        ("RAY_LOG_TO_STDERR", "0", 0),
    ],
)
def test_a_value_gives_a_warning_only_if_it_asks_for_something(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, name: str, value: str, count: int
) -> None:
    monkeypatch.setenv(name, value)
    ray_variables.warn_about_ignored(None)
    assert sum(name in message for message in caplog.messages) == count


@pytest.mark.parametrize(("address", "count"), [("ray://head", 1), ("mobula://head", 1), ("mobulas://head", 0)])
def test_a_driver_that_expects_tls_is_warned(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, address: str, count: int
) -> None:
    monkeypatch.setenv("RAY_USE_TLS", "1")
    ray_variables.warn_about_ignored(address)
    assert sum("not encrypted" in message for message in caplog.messages) == count


def test_only_a_ray_address_takes_defaults_from_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_NAMESPACE", "shop")
    monkeypatch.setenv("RAY_RUNTIME_ENV", '{"pip": ["rich"]}')
    assert ray_variables.client_defaults("ray://head", None, None) == ("shop", {"pip": ["rich"]})
    assert ray_variables.client_defaults("ray://head", "own", {"uv": []}) == ("own", {"uv": []})
    assert ray_variables.client_defaults(None, None, None) == (None, None)


def test_variables_choose_the_lines_of_workers(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("RAY_DISABLE_WORKER_LOG_PREFIX", "1")
    monkeypatch.setenv("RAY_DEDUP_LOGS_ALLOW_REGEX", "epoch")
    monkeypatch.setenv("RAY_DEDUP_LOGS_SKIP_REGEX", "noise|epoch")
    printer = Printer(deduplicate=True)
    for pid in (1, 2, 3):
        printer.notice(session_pb2.Notice(pid=pid, lines=["epoch 1", "noise"]))
    printer.close(60)
    assert capsys.readouterr().out == "epoch 1\n" * 3


def test_a_variable_sets_the_window_of_repeated_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_DEDUP_LOGS_AGG_WINDOW_S", "20")
    now = 0.0
    lines = Deduplicator(lambda: now)
    assert [lines.add(pid, "", "loading") for pid in (1, 2)] == [True, False]
    now = 19.0
    assert not lines.due()
    now = 20.0
    assert len(lines.due()) == 1


def test_the_spill_directory_of_a_variable_is_only_a_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_object_spilling_config", '{"type": "filesystem", "params": {"directory_path": ["/a"]}}')
    assert ray_variables.override_node({}) == {"SpillDir": "/a"}
    monkeypatch.setenv("RAY_object_spilling_directory", "/b")
    assert ray_variables.override_node({}) == {"SpillDir": "/b"}
    assert ray_variables.override_node({"SpillDir": "/c"}) == {"SpillDir": "/c"}


@pytest.mark.parametrize(("value", "starts_node", "count"), [("0", True, 0), ("0", False, 1), ("many", True, 1)])
def test_retries_for_memory_give_a_warning_only_if_no_node_applies_them(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, value: str, starts_node: bool, count: int
) -> None:
    monkeypatch.setenv("RAY_task_oom_retries", value)
    ray_variables.warn_about_ignored(None)
    ray_variables.check_memory_retries(starts_node=starts_node)
    assert len(caplog.messages) == count


def test_a_jobs_env_vars_give_one_warning_too(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("RAY_DEBUG", "1")
    variables = {"RAY_DEBUG": "1", "RAY_SERVE_ENABLE_HA_PROXY": "1", "RAY_task_oom_retries": "0"}
    mobula.init("local", num_cpus=1, runtime_env={"env_vars": {**variables, "RAY_LOG_TO_STDERR": "0"}})
    assert sorted(message.split()[0] for message in caplog.messages) == list(variables)


def test_a_variable_turns_the_automatic_init_off(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_ENABLE_AUTO_CONNECT", "0")
    with pytest.raises(mobula.exceptions.RaySystemError, match="Call init"):
        mobula.put(1)
    mobula.init("local", num_cpus=1)
    assert mobula.get(mobula.put(1)) == 1


def test_a_variable_limits_the_wait_for_a_compiled_graph(monkeypatch: pytest.MonkeyPatch) -> None:
    @mobula.remote
    class Stage:
        def run(self, seconds: float) -> None:
            time.sleep(seconds)

    monkeypatch.setenv("RAY_CGRAPH_get_timeout", "1")
    mobula.init("local", num_cpus=1)
    with InputNode() as seconds:
        graph = Stage.remote().run.bind(seconds).experimental_compile()
    with pytest.raises(mobula.exceptions.RayChannelTimeoutError, match="within 1 s"):
        mobula.get(graph.execute(30))


def test_ray_start_knows_the_same_variables() -> None:
    source = "".join(path.read_text() for path in (ROOT / "cmd/mobula/raycmd").glob("*variables.go"))
    names = [*ray_variables.WITHOUT_EFFECT, *ray_variables.OF_LIBRARIES]
    assert [name for name in names if f'"{name}"' not in source] == []
