"""Batch scripts that were written for Ray run unchanged on a real Slurm."""

from __future__ import annotations

from pathlib import Path

import pytest
from slurm_user import ROOT, Job, User, eventually

JOBS = Path(__file__).with_name("jobs")
EXAMPLE = ROOT / "deploy" / "slurm" / "job.sbatch"


def assert_ran_on_its_own_nodes(job: Job) -> None:
    assert job.wait() == "COMPLETED 0"
    seen = [(task["host"], task["ip"], task["SLURM_JOB_ID"]) for task in job.report()]
    assert seen == [("node1", "10.77.0.1", job.id), ("node2", "10.77.0.2", job.id)]
    eventually(lambda: not job.processes(), "the exit of the job's processes")


@pytest.mark.parametrize("script", ["head-and-workers", "redis-password", "symmetric-run", "job-submit"])
def test_script_runs_tasks_on_both_nodes_in_the_environment_of_their_step(user: User, script: str) -> None:
    job = user.sbatch(JOBS / f"{script}.sbatch", HF_TOKEN="from the login")
    assert_ran_on_its_own_nodes(job)
    for task in job.report():
        assert (task["SLURMD_NODENAME"], task["HF_TOKEN"]) == (task["host"], "from the login")
        assert task["SLURM_STEP_ID"] is not None
    assert (user.home / ".ray" / "auth_token").exists() == (script != "redis-password")


def test_password_admits_a_worker_although_another_job_has_just_created_a_token(user: User) -> None:
    assert_ran_on_its_own_nodes(
        user.sbatch(JOBS / "redis-password.sbatch", BEFORE_WORKERS="ray get-auth-token --generate")
    )


@pytest.mark.parametrize(("script", "result"), [("symmetric-run", "FAILED 3"), ("job-submit", "FAILED 1")])
def test_failing_program_fails_the_job(user: User, script: str, result: str) -> None:
    job = user.sbatch(JOBS / f"{script}.sbatch", "--status=3")
    assert len(job.report()) == 2
    assert job.wait() == result


@pytest.mark.parametrize("script", ["symmetric-run", "job-submit"])
def test_scancel_leaves_no_process(user: User, script: str) -> None:
    job = user.sbatch(JOBS / f"{script}.sbatch", "--hold")
    job.report()
    # Each machine has a node and a worker.
    assert sum("mobula" in command for command in job.processes().values()) >= 4
    user.run("scancel", job.id)
    assert str(job.wait()).startswith("CANCELLED")
    eventually(lambda: not job.processes(), "the exit of the job's processes")


def test_jobs_that_share_machines_stop_and_find_only_their_own_nodes(user: User) -> None:
    first = user.sbatch(JOBS / "shared-machines.sbatch", "--hold")
    first.report()
    second = user.sbatch(JOBS / "shared-machines.sbatch")
    assert_ran_on_its_own_nodes(second)
    assert second.output().count("Stopped 1 node.") == 2
    first.release()
    assert_ran_on_its_own_nodes(first)


def test_example_runs_twice_at_once_and_outlives_the_cancellation_of_the_other_job(user: User) -> None:
    first, second = (user.sbatch(EXAMPLE, "python", "program.py", "--hold") for _ in range(2))
    assert len(first.report()) == len(second.report()) == 2
    user.run("scancel", first.id)
    first.wait()
    second.release()
    assert_ran_on_its_own_nodes(second)


def test_job_fails_if_another_job_has_its_port_and_does_not_join_that_job(user: User) -> None:
    first = user.sbatch(JOBS / "symmetric-run.sbatch", "--hold")
    first.report()
    second = user.sbatch(JOBS / "symmetric-run.sbatch")
    assert second.wait() == "FAILED 1"
    assert "port 6379 is taken" in second.output() and f"belongs to Slurm job {first.id}" in second.output()
    first.release()
    assert_ran_on_its_own_nodes(first)


def test_job_keeps_its_node_if_other_jobs_cannot_see_its_temporary_directory(user: User) -> None:
    first = user.sbatch("--nodelist=node1", JOBS / "private-tmp.sbatch", "--hold")
    first.report()
    second = user.sbatch("--nodelist=node1", JOBS / "private-tmp.sbatch")
    assert second.wait() == "COMPLETED 0"
    first.release()
    assert first.wait() == "COMPLETED 0"
    assert "Stopped 1 node." in first.output()


def test_job_prefers_its_own_node_to_the_default_node_of_the_machine(user: User) -> None:
    user.env["XDG_RUNTIME_DIR"] = user.env["TMPDIR"]
    other = user.sbatch("--nodelist=node1", "--wrap", "mobula up --no-dashboard")
    eventually(
        lambda: (user.home / f"slurm-{other.id}.out").exists() and "Mobula is ready" in other.output(),
        "the default node",
    )
    assert_ran_on_its_own_nodes(user.sbatch(JOBS / "shared-machines.sbatch"))


def test_cpus_and_gpus_follow_the_allocation(user: User) -> None:
    jobs = [
        user.sbatch("--cpus-per-task=1", "--gres=gpu:1", EXAMPLE, "python", "program.py", "--gpus=1", "--hold")
        for _ in range(2)
    ]
    reports = [job.report() for job in jobs]
    for tasks in zip(*reports, strict=True):  # These are the tasks of both jobs on one machine.
        assert [(task["resources"]["CPU"], task["resources"]["GPU"]) for task in tasks] == [(1, 1), (1, 1)]
        assert {task["CUDA_VISIBLE_DEVICES"] for task in tasks} == {"0", "1"}


def test_the_manual_shows_the_example() -> None:
    assert f"```sh\n{EXAMPLE.read_text()}```" in (ROOT / "docs" / "deploy" / "slurm.md").read_text()
