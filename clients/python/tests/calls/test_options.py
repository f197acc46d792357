"""How options reach the template that the node gets, and what only Mobula refuses."""

from __future__ import annotations

from pathlib import Path

import pytest

import mobula
from mobula._calls import options as _options
from mobula._calls.actor import actor_template
from mobula._calls.describe import describe
from mobula._calls.function import task_template


class Empty:
    def m(self) -> int:
        return 1


class Async:
    async def m(self) -> int:
        return 1


def test_options_reach_the_template_of_a_task() -> None:
    t = task_template(
        "m.f",
        {
            "num_cpus": 0.5,
            "num_gpus": 2,
            "memory": 1000.0,
            "resources": {"a": 1.5, "none": 0},
            "max_retries": -1,
            "retry_exceptions": [ValueError, KeyError],
            "name": "n",
            "_labels": {"k": "v"},
            "runtime_env": {"env_vars": {"A": "b"}},
            "scheduling_strategy": "SPREAD",
            "enable_task_events": False,
        },
        2,
    )
    o = t.options
    assert (o.num_cpus, o.num_gpus, o.memory, dict(o.resources)) == (5_000, 20_000, 1000, {"a": 15_000})
    assert (o.max_retries, o.retry_exceptions, list(o.retry_exception_names)) == (
        -1,
        True,
        ["builtins.ValueError", "builtins.KeyError"],
    )
    assert (o.name, dict(o.labels), dict(o.env), o.scheduling_strategy.spread, o.no_task_events) == (
        "n",
        {"k": "v"},
        {"A": "b"},
        True,
        True,
    )
    assert (t.num_returns, o.max_calls) == (2, 1), "a task with a GPU has its worker end after it"


def test_a_plain_task_has_three_retries_unless_the_environment_says_otherwise(monkeypatch: pytest.MonkeyPatch) -> None:
    assert task_template("m.f", {}, 1).options.max_retries == 3
    monkeypatch.setenv("RAY_TASK_MAX_RETRIES", "0")
    assert task_template("m.f", {}, 1).options.max_retries == 0
    assert task_template("m.f", {"max_retries": 7}, 1).options.max_retries == 7


def test_gpus_above_one_are_whole() -> None:
    assert task_template("m.f", {"num_gpus": 0.25}, 1).options.num_gpus == 2500
    with pytest.raises(ValueError, match="whole numbers"):
        task_template("m.f", {"num_gpus": 1.5}, 1)


def test_an_actor_needs_a_cpu_only_where_ray_says_so() -> None:
    empty = describe(Empty, "m.Empty")
    assert not actor_template("m.Empty", {}, empty).options.HasField("num_cpus")
    assert actor_template("m.Empty", {"num_cpus": 0}, empty).options.HasField("num_cpus")
    assert actor_template("m.Empty", {"resources": {"a": 1}}, empty).options.num_cpus == _options.UNITS
    assert actor_template("m.Empty", {"num_gpus": 1}, empty).options.num_cpus == _options.UNITS


def test_async_actors_run_a_thousand_calls_at_once_and_in_any_order() -> None:
    o = actor_template("m.Async", {}, describe(Async, "m.Async")).options
    assert (o.max_concurrency, o.allow_out_of_order_execution) == (1000, True)
    with pytest.raises(ValueError, match="async actors"):
        actor_template("m.Async", {"allow_out_of_order_execution": False}, describe(Async, "m.Async"))
    with pytest.raises(ValueError, match="multi-threaded actors"):
        actor_template(
            "m.Empty", {"allow_out_of_order_execution": False, "max_concurrency": 2}, describe(Empty, "m.Empty")
        )


def test_a_method_cannot_be_in_a_group_that_is_not_there() -> None:
    class Grouped:
        @mobula.method(concurrency_group="io")
        def m(self) -> None: ...

    with pytest.raises(ValueError, match="'io'"):
        actor_template("m.Grouped", {}, describe(Grouped, "m.Grouped"))
    o = actor_template("m.Grouped", {"concurrency_groups": {"io": 2}}, describe(Grouped, "m.Grouped")).options
    assert dict(o.concurrency_groups) == {"io": 2}


def test_decorators_refuse_what_could_only_fail_later() -> None:
    with pytest.raises(TypeError, match="concurrency_groups"):
        mobula.remote(concurrency_groups=1)(Empty)  # type: ignore[call-overload]
    with pytest.raises(ValueError, match="tensor transport"):
        mobula.remote(enable_tensor_transport=True)(Empty)
    with pytest.raises(ValueError, match="generator functions"):
        mobula.method(num_returns="streaming")(Empty.m)


@pytest.mark.usefixtures("binary")
def test_init_says_what_to_do_where_no_node_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("XDG_STATE_HOME", "TMPDIR"):  # where nodes are registered
        monkeypatch.setenv(name, str(tmp_path))
    ended = tmp_path / "ended"  # what a node leaves behind in its directory
    ended.mkdir()
    (ended / "token").write_text("00" * 32 + "\n")
    with pytest.raises(ConnectionError, match="running Mobula node"):
        mobula.init("auto")
    for address in (tmp_path / "gone", ended, "127.0.0.1:1"):
        with pytest.raises(ConnectionError, match=f"no Mobula node runs at {address}: start one with `mobula up`"):
            mobula.init(str(address))
