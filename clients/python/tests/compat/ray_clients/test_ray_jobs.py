"""Ray's unmodified JobSubmissionClient and `ray job`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

PROGRAM = """
import os, ray, shared

@ray.remote
def look():
    return os.environ["STAGE"], open("data.txt").read(), shared.NAME

print("result", *ray.get(look.remote()), ray.__commit__)
"""

CLIENT = r"""
import asyncio
import ray
from ray.job_submission import JobStatus, JobSubmissionClient, JobType

assert ray.__commit__ != "mobula"
client = JobSubmissionClient()

def follow(submission):
    async def read():
        return "".join([text async for text in client.tail_job_logs(submission)])
    return asyncio.run(read())

def refusal(call):
    try:
        call()
    except RuntimeError as e:
        return str(e)
    raise AssertionError("it was not refused")

env = {"working_dir": "work", "py_modules": ["shared"], "env_vars": {"STAGE": "test"}}
program = client.submit_job(entrypoint="python main.py", runtime_env=env, metadata={"owner": "me"},
    entrypoint_memory=1 << 20)
assert program.startswith("raysubmit_") and len(program) == 26
log = follow(program)
assert "result test data shared mobula\n" in log and log == client.get_job_logs(program), log
info = client.get_job_info(program)
assert (info.status, info.type, info.driver_exit_code, info.metadata) == (JobStatus.SUCCEEDED, JobType.SUBMISSION, 0,
    {"owner": "me"}), info
assert info.job_id == info.driver_info.id and client.get_job_info(info.job_id).submission_id == program
assert client.stop_job(program) is False

client.submit_job(entrypoint=r"printf 'a\377b'; exit 3", submission_id="bytes")
assert follow("bytes") == client.get_job_logs("bytes") == "a\ufffdb"
assert client.get_job_info("bytes").error_type == "JOB_ENTRYPOINT_COMMAND_ERROR"
assert "Please use a different submission_id" in refusal(lambda: client.submit_job(entrypoint="true",
    submission_id="bytes"))
assert client.delete_job("bytes") is True
assert "404" in refusal(lambda: client.get_job_status("bytes"))

pending = client.submit_job(entrypoint="true", entrypoint_resources={"absent": 1})
assert client.get_job_status(pending) == JobStatus.PENDING
assert "500" in refusal(lambda: client.delete_job(pending))
assert client.stop_job(pending) is True
assert follow(pending) == "" and client.get_job_status(pending) == JobStatus.STOPPED
assert [row.submission_id for row in client.list_jobs()][-2:] == [program, pending]
"""


def test_the_client_submits_follows_stops_lists_and_deletes(ray: Any, tmp_path: Path) -> None:
    for name, text in {
        "work/main.py": PROGRAM,
        "work/data.txt": "data",
        "shared/__init__.py": "NAME = 'shared'",
    }.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    done = ray.python("-c", CLIENT, cwd=tmp_path)
    assert done.returncode == 0, done.stderr


def test_the_command_has_its_usual_output_and_exit_codes(ray: Any, tmp_path: Path) -> None:
    def expect(code: int, words: str, *arguments: str) -> None:
        done = ray.command("job", *arguments, cwd=tmp_path)
        assert done.returncode == code and words in done.stdout + done.stderr, done

    (tmp_path / "data.txt").write_text("uploaded\n")
    expect(0, "uploaded\n", "submit", "--working-dir", ".", "--", "cat", "data.txt")
    expect(1, "Job 'bad' failed", "submit", "--submission-id", "bad", "--", "false")
    expect(0, "Job 'bad' failed", "logs", "--follow", "bad")
    expect(0, "deleted successfully", "delete", "bad")
    expect(1, "does not exist", "status", "bad")
    expect(
        0, "Job 'long' submitted successfully", "submit", "--no-wait", "--submission-id", "long", "--", "sleep", "1000"
    )
    expect(0, "Job 'long' was stopped", "stop", "long")
    expect(0, "submission_id='long'", "list")
