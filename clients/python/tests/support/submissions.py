"""Helpers for tests that submit commands to real nodes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from mobula.job_submission import JobDetails, JobStatus, JobSubmissionClient

from .eventually import eventually
from .nodes import Node
from .proc import PROC


def client_of(node: Node) -> JobSubmissionClient:
    return JobSubmissionClient(str(node.directory))


def finish(client: JobSubmissionClient, submission: str) -> JobDetails:
    eventually(lambda: client.get_job_status(submission).is_terminal(), f"the end of {submission}")
    return client.get_job_info(submission)


def output_of(client: JobSubmissionClient, entrypoint: str, **options: Any) -> str:
    """Returns the log of a submission that must succeed."""
    submission = client.submit_job(entrypoint=entrypoint, **options)
    details = finish(client, submission)
    assert details.status == JobStatus.SUCCEEDED, f"{details.message}\n{client.get_job_logs(submission)}"
    return client.get_job_logs(submission)


def first_line(client: JobSubmissionClient, submission: str) -> str:
    return str(eventually(lambda: client.get_job_logs(submission), f"the output of {submission}")).splitlines()[0]


def is_gone(pid: str) -> bool:
    try:
        return Path(f"{PROC}/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True
