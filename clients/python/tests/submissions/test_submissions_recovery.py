"""Submissions that lose their owner or their own node.

The tests with partitions and power cuts are in hosts/test_long_jobs.py.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually
from support.nodes import Node, Nodes, environment, nodes
from support.submissions import client_of, finish, first_line, is_gone, output_of

from mobula.job_submission import JobErrorType, JobStatus

FAR: dict[str, Any] = {"entrypoint_resources": {"far": 1}}


@pytest.fixture
def group(binary: str) -> Iterator[Nodes]:
    with nodes(binary) as group:
        yield group


@pytest.fixture
def head(group: Nodes) -> Node:
    return group.start("head", "up", "--listen", "127.0.0.1")


def details(node: Node, submission: str) -> Any:
    return json.loads(node.call("GET", f"/api/jobs/{submission}")[1])


def until(path: Path) -> str:
    """Returns a command that waits for a file."""
    return f"until test -e {path}; do sleep 0.05; done"


def await_log(node: Node, submission: str, text: str) -> None:
    eventually(lambda: text in node.call("GET", f"/api/jobs/{submission}/logs")[1], f"{text!r} in the log")


@pytest.mark.parametrize("how", [signal.SIGKILL, pytest.param(signal.SIGTERM, marks=pytest.mark.long)])
def test_running_and_waiting_submissions_survive_their_owner(
    group: Nodes, head: Node, tmp_path: Path, how: signal.Signals
) -> None:
    owner = group.start("owner", *head.join_arguments())
    group.start("far", *head.join_arguments(), "--resource", "far=1")
    doomed = client_of(owner)
    client = client_of(head)
    order = tmp_path / "order"
    created = owner.must("api-token", "create").strip()
    (tmp_path / "large").write_bytes(os.urandom(600_000))
    running = doomed.submit_job(entrypoint=f"echo $RAY_AUTH_TOKEN; {until(tmp_path / 'go')}; echo after; exit 3", **FAR)
    token = first_line(client, running)
    for name in "abc":
        doomed.submit_job(
            entrypoint=f"echo {name} $(wc -c <large) >>{order}",
            submission_id=name,
            runtime_env={"working_dir": str(tmp_path)},
            **FAR,
        )
    page = json.loads(head.call("GET", f"/api/jobs/{running}/logs/page")[1])
    owner.stop(how)
    assert [head.call("GET", "/api/jobs/", token=t)[0] for t in (created, token)] == [200, 200]
    (tmp_path / "go").touch()
    assert json.loads(head.call("GET", f"/api/jobs/{running}/logs/page?offset={page['next']}")[1])["text"] in (
        "after\n",
        "",
    )
    assert [(d.driver_exit_code, d.attempt) for d in (finish(client, s) for s in (running, *"abc"))] == [
        (3, 1),
        (0, 1),
        (0, 1),
        (0, 1),
    ]
    assert client.get_job_logs(running) == f"{token}\nafter\n"
    assert sorted(order.read_text().splitlines()) == ["a 600000", "b 600000", "c 600000"]
    eventually(
        lambda: head.call("GET", "/api/jobs/", token=token)[0] == 403, "the revocation of the entrypoint's token"
    )


@pytest.mark.long
def test_a_new_owner_keeps_the_order_and_the_end_of_a_long_log_and_can_stop(group: Nodes, tmp_path: Path) -> None:
    head = group.start("head", "up", "--listen", "127.0.0.1", "--resource", "far=1")
    owner = group.start("owner", *head.join_arguments())
    client = client_of(head)
    entrypoint = "trap 'echo cleaned up; exit' TERM; yes $(seq 99) | head -n 35000; echo ready; sleep 1000 & wait"
    running = client_of(owner).submit_job(entrypoint=entrypoint, **FAR)
    for name in "dbca":
        client_of(owner).submit_job(entrypoint=f"printf {name} >>{tmp_path}/order", submission_id=name, **FAR)
    await_log(head, running, "ready")
    whole = client.get_job_logs(running)
    owner.kill()
    client.stop_job(running)
    assert finish(client, running).status == JobStatus.STOPPED
    note, _, kept = client.get_job_logs(running).partition("\n")
    assert "were dropped" in note and (whole + "cleaned up\n")[int(note[1:].split()[0]) :].encode() == kept.encode()
    finish(client, "a")
    assert (tmp_path / "order").read_text() == "dbca"


# This actor has the options of a supervisor, but the test decides when its constructor returns.
LATE = """
import os, sys, time, mobula

@mobula.remote(resources={"far": 1})
class Late:
    def __init__(self, path):
        print("constructing", flush=True)
        while not os.path.exists(path):
            time.sleep(0.05)

    def answer(self):
        return "alive"

Late.options(name="late", namespace="test", lifetime="detached").remote(sys.argv[1])
time.sleep(1000)
"""
CALL_AND_KILL = """
import mobula

late = mobula.get_actor("late", namespace="test")
print(mobula.get(late.answer.remote()))
mobula.kill(late)
"""


@pytest.mark.long
def test_a_detached_actor_that_starts_after_the_death_of_its_owner_lives_until_it_is_killed(
    group: Nodes, tmp_path: Path
) -> None:
    head = group.start("head", "up", "--listen", "127.0.0.1", "--resource", "far=1")
    owner = group.start("owner", *head.join_arguments())
    client = client_of(head)
    (tmp_path / "main.py").write_text(LATE)
    creator = client_of(owner).submit_job(entrypoint=f"python {tmp_path}/main.py {tmp_path}/go")
    await_log(head, creator, "constructing")
    owner.kill()
    finish(client, creator)
    (tmp_path / "go").touch()
    (tmp_path / "call.py").write_text(CALL_AND_KILL)
    assert "alive" in output_of(client, f"python {tmp_path}/call.py").splitlines()
    assert output_of(client, "echo free", **FAR) == "free\n"


@pytest.mark.long
def test_a_draining_owner_passes_on_its_waiting_submissions(group: Nodes, head: Node) -> None:
    owner = group.start("owner", *head.join_arguments())
    waiting = client_of(owner).submit_job(entrypoint="true", **FAR)
    head.must("drain", details(head, waiting)["owner_node_id"])
    eventually(lambda: owner.process.poll() is not None, "the end of the drain")
    group.start("far", *head.join_arguments(), "--resource", "far=1")
    assert finish(client_of(head), waiting).status == JobStatus.SUCCEEDED


def test_a_submission_with_retries_runs_again_when_its_node_is_lost(group: Nodes, head: Node, tmp_path: Path) -> None:
    owner = group.start("owner", *head.join_arguments())
    client = client_of(head)
    script = (
        "echo $MOBULA_SUBMISSION_UID $MOBULA_SUBMISSION_ATTEMPT $MOBULA_RECONNECT; "
        "test $MOBULA_SUBMISSION_ATTEMPT = 2 || sleep 1000"
    )
    (tmp_path / "run.sh").write_text(script)
    flags = ["--no-wait", "--max-retries=1", "--working-dir", str(tmp_path)]
    submission = owner.must("submit", *flags, "--", "flock", "-n", str(tmp_path), "sh", "run.sh").strip()
    uid, *rest = first_line(client, submission).split()
    assert rest == ["1", "0"]
    owner.kill()
    gone, retried, second = head.must("submission", "logs", "--follow", submission).splitlines()
    assert "The log is gone" in gone and "Attempt 1 has failed" in retried and second == f"{uid} 2 0"
    assert [a["error_type"] for a in details(head, submission)["earlier_attempts"]] == [
        JobErrorType.JOB_SUPERVISOR_ACTOR_DIED
    ]
    client.delete_job(submission)
    assert output_of(client, "echo $MOBULA_SUBMISSION_UID", submission_id=submission).strip() not in ("", uid)


@pytest.mark.long
def test_which_failures_use_a_retry(head: Node) -> None:
    client = client_of(head)
    cases: list[tuple[str, dict[str, Any], int]] = [
        ("exit 1", {}, 1),
        ("exit 1", {"retry_errors": True}, 2),
        ("kill -KILL $$", {}, 2),
        ("kill -KILL $PPID; sleep 1000", {}, 2),
        ("kill -KILL $PPID; sleep 1000", {"entrypoint_num_cpus": 1}, 2),
    ]
    submitted = [client.submit_job(entrypoint=entrypoint, max_retries=1, **options) for entrypoint, options, _ in cases]
    stopped = client.submit_job(entrypoint="echo $$; sleep 1000", max_retries=1, retry_errors=True)
    pid = first_line(client, stopped)
    client.stop_job(stopped)
    expected = [(JobStatus.STOPPED, 1), *((JobStatus.FAILED, attempts) for *_, attempts in cases)]
    assert [(d.status, d.attempt) for d in (finish(client, s) for s in (stopped, *submitted))] == expected
    assert is_gone(pid)


@pytest.mark.long
def test_retries_are_refused_for_packages_that_the_control_plane_cannot_keep(head: Node, tmp_path: Path) -> None:
    client = client_of(head)
    for mebibytes, status in [(33, 413), (22, 0), (22, 0), (22, 507)]:
        (tmp_path / "large").write_bytes(os.urandom(mebibytes << 20))
        options: dict[str, Any] = {
            "runtime_env": {"working_dir": str(tmp_path)},
            "submission_id": str(status) if status else None,
        }
        with (
            pytest.raises(RuntimeError, match=f"status code {status}: A job with retries")
            if status
            else contextlib.nullcontext()
        ):
            client.submit_job(entrypoint="true", max_retries=1, **options, **FAR)
        if status:
            assert output_of(client, "ls", entrypoint_num_cpus=1, **options) == "large\n"


@pytest.mark.long
def test_a_restarted_cluster_retries_and_a_restored_one_does_so_only_on_request(
    group: Nodes, head: Node, tmp_path: Path
) -> None:
    submission = client_of(head).submit_job(
        entrypoint="echo ran; test $MOBULA_SUBMISSION_ATTEMPT = 2 || sleep 1000", max_retries=1
    )
    first_line(client_of(head), submission)
    token = head.must("api-token", "create").strip()
    head.must("backup", str(tmp_path / "backup"))
    head.stop()
    head.start()
    assert finish(client_of(head), submission).status == JobStatus.SUCCEEDED
    assert client_of(head).get_job_logs(submission).splitlines()[::2] == ["ran", "ran"]
    assert head.call("GET", "/api/jobs/", token=token)[0] == 200
    for name, flags, status in [
        ("copy", [], JobStatus.FAILED),
        ("successor", ["--restart-detached"], JobStatus.SUCCEEDED),
    ]:
        subprocess.run(
            [head.binary, "restore", tmp_path / "backup", "--dir", head.directory.with_name(name), *flags],
            env=environment(),
            check=True,
        )
        restored = group.start(name, "up", "--listen", "127.0.0.1")
        assert finish(client_of(restored), submission).status == status
        assert restored.call("GET", "/api/jobs/", token=token)[0] == 403


@pytest.mark.long
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM])
def test_a_single_node_continues_its_submissions_after_a_restart(group: Nodes, how: signal.Signals) -> None:
    node = group.start("node", "up", "--resource", "far=1")
    running = client_of(node).submit_job(
        entrypoint="echo ran; test $MOBULA_SUBMISSION_ATTEMPT = 2 || sleep 1000", max_retries=1, **FAR
    )
    waiting = client_of(node).submit_job(entrypoint="true", **FAR)
    first_line(client_of(node), running)
    node.stop(how)
    node.start()
    assert [(d.driver_exit_code, d.attempt) for d in (finish(client_of(node), s) for s in (running, waiting))] == [
        (0, 2),
        (0, 1),
    ]


# The first attempt stays in step 3, once its earlier checkpoints are stored.
STEPS = """
import os, pathlib, sys, tempfile, time
from mobula import train, tune

storage, attempt = sys.argv[1], os.environ["MOBULA_SUBMISSION_ATTEMPT"]

def steps(library):
    first = 0
    if checkpoint := library.get_checkpoint():
        with checkpoint.as_directory() as directory:
            first = int(pathlib.Path(directory, "step").read_text()) + 1
    for step in range(first, 5):
        if attempt == "1" and step == 3:
            library.report({"step": 2})
            print("halfway", flush=True)
            time.sleep(1000)
        with open(f"{storage}/steps", "a") as file, tempfile.TemporaryDirectory() as directory:
            file.write(f"{attempt}:{step} ")
            pathlib.Path(directory, "step").write_text(str(step))
            library.report({"step": step}, checkpoint=library.Checkpoint.from_directory(directory))
"""

TRAIN = """
result = train.DataParallelTrainer(lambda: steps(train),
    run_config=train.RunConfig(name="run", storage_path=storage)).fit()
assert result.metrics["step"] == 4
"""

TUNE = """
def trial(config):
    steps(tune)

if tune.Tuner.can_restore(f"{storage}/run"):
    tuner = tune.Tuner.restore(f"{storage}/run", trial, resume_errored=True)
else:
    tuner = tune.Tuner(trial, run_config=tune.RunConfig(name="run", storage_path=storage))
assert [result.metrics["step"] for result in tuner.fit()] == [4]
"""


@pytest.mark.long
@pytest.mark.parametrize("how", [signal.SIGKILL, signal.SIGTERM])
@pytest.mark.parametrize("program", [TRAIN, TUNE], ids=["train", "tune"])
def test_a_retry_continues_from_the_checkpoint(
    group: Nodes, head: Node, tmp_path: Path, program: str, how: signal.Signals
) -> None:
    flags = [*head.join_arguments(), "--resource", "far=1", "--cpus", "0"]
    first = group.start("first", *flags)
    client = client_of(head)
    (tmp_path / "main.py").write_text(STEPS + program)
    submission = client.submit_job(
        entrypoint=f"python main.py {tmp_path}", runtime_env={"working_dir": str(tmp_path)}, max_retries=1, **FAR
    )
    await_log(head, submission, "halfway")
    job = eventually(lambda: client.get_job_info(submission).job_id, "the first driver")
    first.stop(how)
    eventually(lambda: client.get_job_info(submission).attempt == 2, "the retry")
    assert client.get_job_status(str(job)) == JobStatus.RUNNING
    group.start("second", *flags)
    assert finish(client, submission).status == JobStatus.SUCCEEDED, client.get_job_logs(submission)
    assert (tmp_path / "steps").read_text().split() == ["1:0", "1:1", "1:2", "2:3", "2:4"]
