"""Extra attempts of slow tasks, with real workers. The simulator has the faults and the races."""

import json
import os
import subprocess
import time
import uuid
from pathlib import Path

import pytest
from support.eventually import eventually
from support.freezing import frozen
from support.nodes import nodes

import mobula


@pytest.fixture
def head(binary):
    with nodes(binary) as group:
        first = group.start("head", "up", "--listen=127.0.0.1", "--cpus=1")
        group.start("member", *first.join_arguments(), "--cpus=1")
        try:
            yield first
        finally:
            mobula.shutdown()


def stalls_once(directory: Path | None, size: int = 0, *, fails: bool = False) -> tuple[str, bytes]:
    """Returns another value in each attempt. With a directory, the first attempt waits until it is cancelled."""
    if directory is not None and mobula.get_runtime_context().get_node_id() not in (directory / "nodes").read_text():
        with (directory / "nodes").open("r+") as seen:
            is_first = not seen.read()
            seen.write(mobula.get_runtime_context().get_node_id())
        if is_first:
            try:
                time.sleep(600)
            finally:
                (directory / "cancelled").touch()
    if fails:
        raise KeyError("from the extra attempt")
    return uuid.uuid4().hex, bytes(size)


def measured(function):
    """Gives a function the run times with which its next task is compared, and starts a worker on each node."""
    for node in mobula.nodes():
        mobula.get(mobula.remote(label_selector={"ray.io/node-id": node["NodeID"]})(lambda: None).remote())
    for _ in range(5):
        mobula.get(function.remote(None))
    return function


@pytest.mark.parametrize("size", [pytest.param(0, marks=pytest.mark.long), 1 << 20])
def test_all_readers_get_the_result_of_the_extra_attempt(binary, head, tmp_path, size):
    mobula.init(address=str(head.directory))
    (tmp_path / "nodes").touch()
    ref = measured(mobula.remote(speculative_attempts=1)(stalls_once)).remote(tmp_path, size)
    read = mobula.remote(num_cpus=0)(lambda refs: mobula.get(refs[0]))
    readers = [read.options(label_selector={"ray.io/node-id": node["NodeID"]}).remote([ref]) for node in mobula.nodes()]
    assert mobula.get(readers, timeout=60) == [mobula.get(ref)] * 2
    eventually((tmp_path / "cancelled").exists)
    command = [binary, "task", ref.task_id().hex(), "--json", f"--address={head.directory}"]
    task = json.loads(subprocess.check_output(command))
    assert (task["state"], task["attempt"], task["speculation"]) == ("finished", 2, "slow_attempt")
    assert "another attempt" in task["failed_attempts"][0]["error"]


@pytest.mark.long
def test_the_error_of_the_extra_attempt_is_the_outcome(head, tmp_path):
    mobula.init(address=str(head.directory))
    (tmp_path / "nodes").touch()
    ref = measured(mobula.remote(speculative_attempts=1)(stalls_once)).remote(tmp_path, fails=True)
    with pytest.raises(KeyError, match="from the extra attempt"):
        mobula.get(ref, timeout=60)
    eventually((tmp_path / "cancelled").exists)


@pytest.mark.long
@pytest.mark.parametrize(
    ("default", "options", "speculates"),
    [("1", {}, True), ("", {}, False), ("1", {"speculative_attempts": 0}, False), ("1", {"max_retries": 0}, False)],
)
def test_the_default_of_a_job_applies_to_tasks_that_may_run_again(
    head, tmp_path, monkeypatch, default, options, speculates
):
    monkeypatch.setenv("MOBULA_SPECULATIVE_ATTEMPTS", default)
    mobula.init(address=str(head.directory))
    (tmp_path / "nodes").touch()
    ref = measured(mobula.remote(num_cpus=1, **options)(stalls_once)).remote(tmp_path)
    assert bool(mobula.wait([ref], timeout=60 if speculates else 3)[0]) == speculates


@pytest.mark.long
@pytest.mark.parametrize("accident", ["error", "crash"])
def test_an_extra_attempt_is_retried_while_the_first_one_is_on_a_silent_node(cluster, tmp_path, accident):
    def work():
        number = len(list(tmp_path.iterdir()))
        (tmp_path / str(number)).write_text(mobula.get_runtime_context().get_node_id())
        if number == 0:
            time.sleep(600)
        if number == 1 and accident == "crash":
            os._exit(1)
        if number == 1:
            raise KeyError
        return number

    cluster.add_node(num_cpus=0)
    members = [cluster.add_node(num_cpus=1) for _ in range(2)]
    mobula.init(address=cluster.address)
    ref = mobula.remote(speculative_attempts=1, retry_exceptions=True, max_retries=2)(work).remote()
    first = eventually(lambda: (tmp_path / "0").exists() and (tmp_path / "0").read_text())
    with frozen(next(node for node in members if node.node_id == first)):
        assert mobula.get(ref, timeout=20) == 2  # The lease is longer.


def test_an_actor_refuses_the_option_with_the_reason():
    with pytest.raises(ValueError, match="never runs twice"):
        mobula.remote(speculative_attempts=1)(type("Counter", (), {}))


@pytest.mark.parametrize("text", ["yes", "-1", "11"])
def test_a_bad_default_is_refused(monkeypatch, text):
    monkeypatch.setenv("MOBULA_SPECULATIVE_ATTEMPTS", text)
    with pytest.raises(ValueError, match="MOBULA_SPECULATIVE_ATTEMPTS must be"):
        mobula.init()
