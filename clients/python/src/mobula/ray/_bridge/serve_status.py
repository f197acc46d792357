"""Shows the applications of Ray's Serve on the dashboard.

Each replica counts its requests, and the controller publishes the sums.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import os
import time
from collections import Counter
from types import TracebackType
from typing import Any

import mobula
from mobula._library_api.display_names import named_class
from mobula._library_api.status import deployments, last_error, traffic
from mobula._library_api.status.publisher import Document, StatusPublisher
from mobula.exceptions import RayError


def _key(application: str, deployment: str) -> str:
    return repr((application, deployment))


class _ReplicaReporter:
    """Sends a replica's counts and its latest exception to the controller, once a second while it has requests."""

    def __init__(self, key: str) -> None:
        self._key = key
        self._id = os.urandom(8).hex()
        self._meter = traffic.Meter()
        self._unsent = False
        self._error: tuple[Exception, TracebackType | None] | None = None
        self._sending: asyncio.Task[None] | None = None

    def note(
        self,
        user_exception: BaseException | None,
        status_code: object,
        latency_ms: float,
        *args: object,
        **kwargs: object,
    ) -> None:
        """Counts a request. The parameters are those of Ray's ``_record_errors_and_metrics``."""
        if isinstance(user_exception, Exception):
            self._error = user_exception, user_exception.__traceback__  # Ray replaces the traceback afterwards.
        self._meter.add(
            time.time(),
            latency_ms / 1000,
            failed=isinstance(user_exception, Exception) or str(status_code).startswith("5"),
        )
        self._unsent = True
        if self._sending is None or self._sending.done():
            self._sending = asyncio.get_running_loop().create_task(self._send(), context=contextvars.Context())

    async def _send(self) -> None:
        # The controller is gone, or is of an earlier version.
        with contextlib.suppress(RayError, ValueError, TimeoutError, AttributeError):
            controller = await asyncio.to_thread(mobula.get_actor, "SERVE_CONTROLLER_ACTOR", "serve")
            while self._unsent:
                error, self._error, self._unsent = (
                    None if self._error is None else last_error.describe(*self._error),
                    None,
                    False,
                )
                await controller.note_traffic.remote(self._id, self._key, self._meter.recent(time.time()), error)
                await asyncio.sleep(traffic.REPORT_EVERY_S)


def count_requests(module: Any) -> None:
    """Makes replicas report their requests."""
    cls = getattr(module, "ReplicaBase", None) or module.Replica
    record = cls._record_errors_and_metrics
    reporter_of = functools.cache(lambda application, deployment: _ReplicaReporter(_key(application, deployment)))

    def counting(replica: Any, *args: Any, **kwargs: Any) -> object:
        with contextlib.suppress(Exception):  # A status must never fail a request.
            reporter_of(replica._deployment_id.app_name, replica._deployment_id.name).note(*args, **kwargs)
        return record(replica, *args, **kwargs)

    cls._record_errors_and_metrics = counting


def _deployments(controller: Any) -> dict[str, tuple[Document, list[Document]]]:
    listed: dict[str, tuple[Document, list[Document]]] = {}
    manager = controller.application_state_manager
    for application, status in manager.list_app_statuses().items():
        common = {
            "application": application,
            "route": manager.get_route_prefix(application),
            "application_status": status.status.value,
        }
        details = manager.list_deployment_details(application)
        if not details:  # It is being imported, or its import has failed.
            listed[_key(application, "")] = (
                {**common, "name": "", "status": status.status.value, "message": status.message[-500:]},
                [],
            )
        for name, row in details.items():
            replicas: list[Document] = [
                {"id": r.replica_id, "state": r.state.value, "actor": r.actor_id, "node": r.node_id}
                for r in row.replicas
            ]
            own = {
                "name": name,
                "status": row.status.value,
                "message": _cause_first(row.message),
                "target_replicas": row.target_num_replicas,
            }
            listed[_key(application, name)] = (
                {**common, **own, "replicas": Counter(r["state"] for r in replicas)},
                replicas,
            )
    return listed


def _cause_first(message: str) -> str:
    """Returns the last and the first line of a message.

    Ray puts the user's exception at the end of a long traceback.
    """
    lines = message.strip().splitlines()
    return "\n".join([lines[-1], lines[0]] if len(lines) > 1 else lines)[:1000]


def publish_from_controller(module: Any) -> None:
    """Makes the controller accept the reports of replicas, and publish its state."""
    cls = module.ServeController
    step = cls.run_control_loop_step
    history = traffic.History(time.time())

    @functools.cache
    def publisher(controller: object) -> StatusPublisher:
        return deployments.publisher(history, lambda: _deployments(controller), counted_by="replicas")

    @functools.wraps(step)
    async def publishing(controller: object, *args: object, **kwargs: object) -> object:
        publisher(controller).poll()
        return await step(controller, *args, **kwargs)

    def note_traffic(
        controller: object,
        sender: str,
        key: str,
        samples: dict[int, traffic.Sample],
        error: last_error.LastError | None,
    ) -> None:
        history.note(sender, {key: samples}, time.time())
        if error is not None:
            history.errors[key] = error

    cls.run_control_loop_step = publishing
    cls.note_traffic = note_traffic


def name_replicas(module: Any) -> None:
    """Names the tasks of replicas "application:deployment.method"."""
    actor_def = module.DeploymentInfo.actor_def.fget
    module.DeploymentInfo.actor_def = property(
        lambda info: named_class(actor_def(info), info.actor_name.partition(":")[2], only_tasks=True)
    )
