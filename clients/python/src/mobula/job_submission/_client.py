"""The client of the Jobs API."""

from __future__ import annotations

import asyncio
import concurrent.futures
import json
import threading
import time
import urllib.parse
from collections.abc import AsyncIterator, Mapping
from typing import Any

from mobula.job_submission._connection import Connection, RequestError
from mobula.job_submission._details import JobDetails, JobStatus, parse_details
from mobula.job_submission._packages import upload_local_files

_OUTAGE_S = 60.0  # how long tail_job_logs keeps trying while the server cannot be reached
_RETRY_S = 1.0


class JobSubmissionClient:
    """Submits commands to a cluster, and shows, stops and deletes them.

    Its methods raise RuntimeError with the HTTP status if the server refuses a request, and ConnectionError if the
    server cannot be reached.

    Args:
        address: the dashboard's URL, for which the client sends the token in RAY_AUTH_TOKEN, RAY_AUTH_TOKEN_PATH or
            ~/.ray/auth_token. It may also name a node on this machine, as in ``init``. The default is
            RAY_API_SERVER_ADDRESS, MOBULA_ADDRESS, RAY_ADDRESS, and "auto".
        create_cluster_if_needed: refused if it is true, because Mobula starts no cluster for a client.
        cookies: cookies to send with each request.
        metadata: strings to keep with each submission.
        headers: headers to send with each request.
        verify: whether to check the server's certificate, or the path of the certificates to trust.
    """

    def __init__(
        self,
        address: str | None = None,
        create_cluster_if_needed: bool = False,
        cookies: Mapping[str, str] | None = None,
        metadata: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        verify: str | bool | None = True,
    ) -> None:
        if create_cluster_if_needed:
            raise ValueError("create_cluster_if_needed is not supported: start the cluster with `mobula up`")
        sent = dict(headers or {})
        if cookies:
            sent["Cookie"] = "; ".join(f"{name}={value}" for name, value in cookies.items())
        self._metadata = dict(metadata or {})
        self._connection = Connection(address, sent, True if verify is None else verify)
        self.get_version()

    def get_address(self) -> str:
        """Returns the URL of the server."""
        return self._connection.url

    def get_version(self) -> str:
        """Returns the version of the Jobs API."""
        return str(self._connection.call("GET", "/api/version")["version"])

    def submit_job(
        self,
        *,
        entrypoint: str,
        job_id: str | None = None,
        runtime_env: Mapping[str, Any] | None = None,
        metadata: Mapping[str, str] | None = None,
        submission_id: str | None = None,
        entrypoint_num_cpus: float | None = None,
        entrypoint_num_gpus: float | None = None,
        entrypoint_memory: int | None = None,
        entrypoint_resources: Mapping[str, float] | None = None,
        entrypoint_label_selector: Mapping[str, str] | None = None,
        priority: int | None = None,
        max_retries: int | None = None,
        retry_errors: bool | None = None,
    ) -> str:
        """Submits a command, and returns the submission's id without waiting for the command to start.

        Args:
            entrypoint: the command, for /bin/sh.
            job_id: an older name of submission_id.
            runtime_env: the runtime environment of the command and its tasks. Local directories and modules are
                uploaded.
            metadata: strings to keep with the submission.
            submission_id: the id. The default is a random id.
            entrypoint_num_cpus: CPUs to reserve for the command itself.
            entrypoint_num_gpus: GPUs to reserve for the command itself.
            entrypoint_memory: bytes of memory to reserve for the command itself.
            entrypoint_resources: custom resources to reserve for the command itself.
            entrypoint_label_selector: conditions on the labels of the command's node.
            priority: the priority of the submission and of its job, from -9 to 9. Higher goes first, and the default
                is 0.
            max_retries: how often the command runs again if its node is lost or it is killed for lack of memory, from 0
                to 100.
            retry_errors: whether the retries are also used if the command fails by itself.

        Raises:
            TypeError, ValueError: the runtime environment is not valid, or too large.
        """
        for key, value in {"priority": priority, "max-retries": max_retries, "retry-errors": retry_errors}.items():
            if value is not None:
                metadata = {**(metadata or {}), f"mobula.dev/{key}": str(value).lower()}
        request = {
            "entrypoint": entrypoint,
            "submission_id": submission_id or job_id,
            "runtime_env": upload_local_files(self._connection, runtime_env),
            "metadata": {**self._metadata, **(metadata or {})},
            "entrypoint_num_cpus": entrypoint_num_cpus,
            "entrypoint_num_gpus": entrypoint_num_gpus,
            "entrypoint_memory": entrypoint_memory,
            "entrypoint_resources": dict(entrypoint_resources or {}),
            "entrypoint_label_selector": dict(entrypoint_label_selector or {}),
        }
        return str(self._connection.call("POST", "/api/jobs/", json.dumps(request).encode())["submission_id"])

    def stop_job(self, job_id: str) -> bool:
        """Asks a submission to stop, and returns before it has. The result is False if it had finished already."""
        return bool(self._call("POST", job_id, "/stop")["stopped"])

    def delete_job(self, job_id: str) -> bool:
        """Deletes a finished submission, so that its id can be used again."""
        return bool(self._call("DELETE", job_id)["deleted"])

    def get_job_info(self, job_id: str) -> JobDetails:
        """Describes a submission or a plain driver.

        The id may be that of the submission or that of the driver's job.
        """
        return parse_details(self._call("GET", job_id))

    def list_jobs(self) -> list[JobDetails]:
        """Describes all submissions and plain drivers, the oldest first."""
        return [parse_details(row) for row in self._connection.call("GET", "/api/jobs/")]

    def get_job_status(self, job_id: str) -> JobStatus:
        """Returns where a job stands."""
        return self.get_job_info(job_id).status

    def get_job_logs(self, job_id: str) -> str:
        """Returns the log that a submission has written so far."""
        return str(self._call("GET", job_id, "/logs")["logs"])

    async def tail_job_logs(self, job_id: str) -> AsyncIterator[str]:
        """Yields the log from its start, until the status is final.

        If the connection breaks, it tries to continue for a minute.
        """
        page: dict[str, Any] = {"next": 0, "done": False}
        while not page["done"]:
            page = await self._read_page(job_id, page["next"])
            if page["text"]:
                yield page["text"]

    async def _read_page(self, job_id: str, offset: int) -> dict[str, Any]:
        deadline = None
        while True:
            try:
                return dict(await asyncio.wrap_future(self._call_in_background(job_id, f"/logs/page?offset={offset}")))
            except (ConnectionError, RequestError) as e:
                deadline = deadline or time.monotonic() + _OUTAGE_S
                if (isinstance(e, RequestError) and e.status < 502) or time.monotonic() > deadline:
                    raise
            await asyncio.sleep(_RETRY_S)

    def _call_in_background(self, job_id: str, path: str) -> concurrent.futures.Future[Any]:
        """Sends a GET on a daemon thread.

        The server may hold it for 20 s, and a thread of the loop's executor would delay the program's exit.
        """
        future: concurrent.futures.Future[Any] = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        def call() -> None:
            try:
                future.set_result(self._call("GET", job_id, path))
            except Exception as e:
                future.set_exception(e)

        threading.Thread(target=call, name="mobula-job-log", daemon=True).start()
        return future

    def _call(self, method: str, job_id: str, path: str = "") -> Any:
        if job_id in ("", ".", ".."):
            raise ValueError(f"{job_id!r} is not the id of a job")
        return self._connection.call(method, f"/api/jobs/{urllib.parse.quote(job_id, safe='')}{path}")
