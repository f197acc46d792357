"""Options of tasks, actors and methods: what is accepted, and which exception is raised when."""

from __future__ import annotations

import os

import pytest
import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy

pytestmark = pytest.mark.usefixtures("cluster")


def function():
    return 1


def generator():
    yield 1


class Plain:
    def method(self):
        return 1


def of_type(name):
    """Returns what is said of a value of a wrong type."""
    return f"The type of keyword '{name}' must be"


TASK = [
    ({"unknown": 1}, ValueError, "Invalid option keyword unknown for remote functions"),
    ({"max_restarts": 1}, ValueError, "Invalid option keyword max_restarts for remote functions"),
    ({"lifetime": "detached"}, ValueError, "Invalid option keyword lifetime for remote functions"),
    ({"num_cpus": "1"}, TypeError, "The type of keyword 'num_cpus' must be .*, but received type <class 'str'>"),
    ({"num_cpus": -1}, ValueError, "The quantity of resource num_cpus cannot be negative"),
    (
        {"num_cpus": 0.00001},
        ValueError,
        r"precision of the fractional quantity of resource num_cpus cannot go beyond 0\.0001",
    ),
    ({"num_gpus": -0.5}, ValueError, "The quantity of resource num_gpus cannot be negative"),
    ({"num_gpus": [1]}, TypeError, of_type("num_gpus")),
    ({"memory": -1}, ValueError, "The quantity of resource memory cannot be negative"),
    ({"memory": "1GB"}, TypeError, of_type("memory")),
    (
        {"resources": {"CPU": 1}},
        ValueError,
        "Use the 'num_cpus' and 'num_gpus' keyword instead of 'CPU' and 'GPU' in 'resources' keyword",
    ),
    (
        {"resources": {"GPU": 1}},
        ValueError,
        "Use the 'num_cpus' and 'num_gpus' keyword instead of 'CPU' and 'GPU' in 'resources' keyword",
    ),
    ({"resources": {"x": -1}}, ValueError, "The quantity of resource x cannot be negative"),
    ({"resources": ["x"]}, TypeError, of_type("resources")),
    (
        {"resources": {"x": 0.00001}},
        ValueError,
        r"precision of the fractional quantity of resource x cannot go beyond 0\.0001",
    ),
    ({"accelerator_type": 1}, TypeError, of_type("accelerator_type")),
    ({"object_store_memory": 10}, ValueError, "not implemented for tasks"),
    ({"num_returns": -1}, ValueError, "The keyword 'num_returns' only accepts None, a non-negative integer"),
    ({"num_returns": "many"}, (TypeError, ValueError), "num_returns|not supported"),
    ({"num_returns": "streaming"}, ValueError, "can only be used with generator functions"),
    ({"num_returns": "dynamic"}, ValueError, "can only be used with generator functions"),
    ({"num_returns": 1.5}, TypeError, of_type("num_returns")),
    (
        {"max_retries": -2},
        ValueError,
        "The keyword 'max_retries' only accepts None, 0, -1 or a positive integer, where -1 represents infinity",
    ),
    ({"max_retries": "3"}, TypeError, of_type("max_retries")),
    ({"max_calls": -1}, ValueError, "max_calls"),
    ({"max_calls": 1.5}, TypeError, "max_calls"),
    ({"retry_exceptions": 3}, TypeError, of_type("retry_exceptions")),
    ({"retry_exceptions": [1]}, ValueError, "retry_exceptions must be either a boolean or a list of exceptions"),
    ({"name": 3}, TypeError, of_type("name")),
    ({"runtime_env": "x"}, TypeError, of_type("runtime_env")),
    ({"runtime_env": {"env_vars": {"a": 1}}}, TypeError, "env_vars"),
    ({"runtime_env": {"working_dir": 1}}, TypeError, "working_dir"),
    ({"runtime_env": {"pip": 1}}, TypeError, r"runtime_env\['pip'\] must be of type str"),
    (
        {"runtime_env": {"pip": [], "conda": {}}},
        ValueError,
        "'conda' field of runtime_env cannot be specified at the same time",
    ),
    ({"scheduling_strategy": 3}, TypeError, of_type("scheduling_strategy")),
    ({"enable_task_events": 3}, TypeError, of_type("enable_task_events")),
    ({"_generator_backpressure_num_objects": 0}, ValueError, "backpressure"),
    ({"label_selector": "x"}, TypeError, of_type("label_selector")),
]

ACTOR = [
    ({"unknown": 1}, ValueError, "Invalid option keyword unknown for actors"),
    ({"max_retries": 1}, ValueError, "Invalid option keyword max_retries for actors"),
    ({"num_returns": 1}, ValueError, "Invalid option keyword num_returns for actors"),
    ({"num_cpus": -1}, ValueError, "The quantity of resource num_cpus cannot be negative"),
    ({"num_cpus": "x"}, TypeError, of_type("num_cpus")),
    ({"resources": {"CPU": 1}}, ValueError, "Use the 'num_cpus' and 'num_gpus' keyword"),
    ({"max_restarts": -2}, ValueError, "The keyword 'max_restarts' only accepts None, 0, -1 or a positive integer"),
    ({"max_restarts": "1"}, TypeError, of_type("max_restarts")),
    ({"max_task_retries": -2}, ValueError, "The keyword 'max_task_retries' only accepts"),
    ({"max_task_retries": "x"}, TypeError, of_type("max_task_retries")),
    (
        {"max_pending_calls": -2},
        ValueError,
        "The keyword 'max_pending_calls' only accepts None, 0, -1 or a positive integer",
    ),
    ({"max_pending_calls": "1"}, TypeError, of_type("max_pending_calls")),
    ({"max_concurrency": -1}, ValueError, "The keyword 'max_concurrency' only accepts None, 0 or a positive integer"),
    ({"max_concurrency": "1"}, TypeError, of_type("max_concurrency")),
    (
        {"lifetime": "for ever"},
        ValueError,
        "actor `lifetime` argument must be one of 'detached', 'non_detached' and 'None'",
    ),
    ({"lifetime": 3}, TypeError, of_type("lifetime")),
    ({"name": 3}, TypeError, "name"),
    ({"namespace": 3}, TypeError, of_type("namespace")),
    ({"get_if_exists": "yes"}, TypeError, of_type("get_if_exists")),
    ({"get_if_exists": True}, ValueError, "The actor name must be specified to use `get_if_exists`"),
    ({"runtime_env": 3}, TypeError, of_type("runtime_env")),
]


@pytest.mark.parametrize(("options", "error", "words"), TASK, ids=lambda x: str(x) if isinstance(x, dict) else "")
def test_option_that_a_task_cannot_have(options, error, words):
    with pytest.raises(error, match=words):
        ray.remote(**options)(function)
    with pytest.raises(error, match=words):
        ray.remote(function).options(**options).remote()


@pytest.mark.parametrize(("options", "error", "words"), ACTOR, ids=lambda x: str(x) if isinstance(x, dict) else "")
def test_option_that_an_actor_cannot_have(options, error, words):
    with pytest.raises(error, match=words):
        ray.remote(**options)(Plain)
    with pytest.raises(error, match=words):
        ray.remote(Plain).options(**options).remote()


def test_options_only_of_decorators():
    with pytest.raises(ValueError, match=r"Setting 'max_calls' is not supported in '\.options\(\)'"):
        ray.remote(function).options(max_calls=1)
    with pytest.raises(ValueError, match=r"Setting 'concurrency_groups' is not supported in '\.options\(\)'"):
        ray.remote(Plain).options(concurrency_groups={"io": 1})


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"name": ""}, "Actor name cannot be an empty string"),
        ({"namespace": ""}, '"" is not a valid namespace. Pass None to not specify a namespace'),
    ],
)
def test_names_that_are_empty(options, words):
    with pytest.raises(ValueError, match=words):
        ray.remote(Plain).options(**options).remote()


@pytest.mark.mobula_only("Ray notices it at the first call, or never")
@pytest.mark.parametrize("options", [{"scheduling_strategy": "NOWHERE"}, {"num_returns": "many"}], ids=str)
def test_impossible_words_are_value_errors_where_they_are_written(options):
    with pytest.raises(ValueError):
        ray.remote(function).options(**options).remote()


def test_placement_group_and_strategy_do_not_mix():
    group = ray.util.placement_group([{"CPU": 1}])
    try:
        with pytest.raises(ValueError):
            ray.remote(function).options(placement_group=group, scheduling_strategy="SPREAD").remote()
    finally:
        ray.util.remove_placement_group(group)


def test_strategy_objects_are_checked():
    with pytest.raises((ValueError, TypeError)):
        ray.remote(function).options(
            scheduling_strategy=NodeAffinitySchedulingStrategy("nonsense", soft=False)
        ).remote()
    with pytest.raises((ValueError, TypeError, AssertionError)):
        PlacementGroupSchedulingStrategy("no group")
        ray.remote(function).options(scheduling_strategy=PlacementGroupSchedulingStrategy("no group")).remote()


@pytest.mark.parametrize(
    "options",
    [
        {"num_cpus": 0},
        {"num_cpus": 0.5},
        {"num_cpus": 1.0},
        {"memory": 1000},
        {"resources": {"token": 1}},
        {"resources": {"token": 0.5}},
        {"max_retries": -1},
        {"max_retries": 0},
        {"retry_exceptions": True},
        {"retry_exceptions": [ValueError, KeyError]},
        {"name": "a name"},
        pytest.param({"name": "é" * 200}, id="a long name"),
        {"scheduling_strategy": "SPREAD"},
        {"scheduling_strategy": "DEFAULT"},
        {"enable_task_events": False},
        {"num_returns": None},
        {"num_returns": 1},
        {"runtime_env": {"env_vars": {"A": "B"}}},
        {},
    ],
    ids=str,
)
def test_option_that_a_task_can_have(options):
    f = ray.remote(function)
    assert ray.get(f.options(**options).remote()) == 1


@pytest.mark.parametrize(
    "options",
    [
        {"num_cpus": 0.5},
        {"max_restarts": -1},
        {"max_task_retries": -1, "max_restarts": 1},
        {"max_concurrency": 2},
        {"max_pending_calls": 10},
        {"lifetime": "non_detached"},
        {"memory": 1000},
        {"resources": {"token": 1}},
        {"scheduling_strategy": "SPREAD"},
    ],
    ids=str,
)
def test_option_that_an_actor_can_have(options):
    actor = ray.remote(Plain).options(**options).remote()
    assert ray.get(actor.method.remote()) == 1
    ray.kill(actor)


def test_options_can_be_chained_and_kept():
    f = ray.remote(generator).options(num_returns="streaming")
    assert [ray.get(ref) for ref in f.remote()] == [1]


def test_env_vars_of_one_call():
    @ray.remote
    def read():
        return os.environ.get("OPTION_TEST"), os.getpid()

    value, pid = ray.get(read.options(runtime_env={"env_vars": {"OPTION_TEST": "yes"}}).remote())
    other, plain = ray.get(read.remote())
    assert value == "yes"
    assert other is None
    assert plain != pid


def test_custom_resources_limit_what_runs_at_once(signal):
    gate = signal()

    @ray.remote(num_cpus=0, resources={"token": 2})
    def hold(gate):
        ray.get(gate.wait.remote())
        return "done"

    first = hold.remote(gate)
    second = hold.remote(gate)
    ready, _ = ray.wait([first, second], timeout=0.3)
    assert not ready
    assert ray.get(gate.waiters.remote()) <= 1
    ray.get(gate.send.remote())
    assert ray.get([first, second]) == ["done", "done"]
