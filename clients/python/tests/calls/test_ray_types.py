"""The types that Ray accepts for options, and the members of its classes."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

import mobula
from mobula.job_submission import JobDetails, JobStatus
from mobula.ray import LoggingConfig
from mobula.runtime_env import RuntimeEnv
from mobula.util.state import list_actors, list_tasks


@pytest.mark.usefixtures("node")
def test_a_count_may_be_a_boolean_and_that_of_wait_a_whole_float() -> None:
    yes: Any = True

    @mobula.remote(max_restarts=yes, num_cpus=0)
    class Echo:
        def say(self) -> int:
            return 1

    task = mobula.remote(max_retries=yes)(lambda: 1).options(num_returns=yes)
    echo = Echo.options(max_pending_calls=yes).remote()
    refs = [task.remote(), echo.say.options(max_task_retries=yes).remote()]
    half: Any = len(refs) / 2
    assert len(mobula.wait(refs, num_returns=half)[0]) == 1
    assert mobula.get(refs) == [1, 1]


def test_py_executable_may_be_a_path() -> None:
    path: Any = Path("/my tools/python")
    assert RuntimeEnv(py_executable=path)["py_executable"] == "'/my tools/python'"


def test_settings_and_details_can_be_exported() -> None:
    config = LoggingConfig(encoding="JSON")
    assert LoggingConfig.from_dict(config.to_dict()) == config
    details = JobDetails(status=JobStatus.RUNNING, entrypoint="true")
    assert details.dict()["entrypoint"] == json.loads(details.model_dump_json())["entrypoint"] == "true"


@pytest.mark.usefixtures("node")
def test_an_actor_is_listed_with_its_own_name() -> None:
    @mobula.remote(num_cpus=0)
    class Shard:
        def __repr__(self) -> str:
            return "Shard(east)"

    shard = Shard.remote()
    mobula.get(shard.__ray_ready__.remote())
    (row,) = list_actors(filters=[("repr_name", "=", "Shard(east)")])
    assert row.class_name == "Shard" and "repr_name" in row.columns()


@pytest.mark.usefixtures("node")
def test_rows_show_the_label_selector_and_its_fallbacks() -> None:
    options = {
        "label_selector": {"zone": "in(a,b)"},
        "fallback_strategy": [{"label_selector": {"a": "!b", "c": "!in(d,e)"}}],
    }
    ref = mobula.remote(name="selected", **options)(lambda: 1).remote()
    actor = mobula.remote(name="selected", num_cpus=0, **options)(type("Selected", (), {})).remote()
    mobula.get([ref, actor.__ray_ready__.remote()])
    for rows in (list_tasks, list_actors):
        row = rows(filters=[("name", "=", "selected")])[0]
        assert {name: row[name] for name in options} == options


@pytest.mark.usefixtures("node")
def test_a_filter_on_a_column_without_values_gives_a_warning() -> None:
    with pytest.warns(UserWarning, match="is_debugger_paused"):
        list_tasks(filters=[("is_debugger_paused", "=", True)])
