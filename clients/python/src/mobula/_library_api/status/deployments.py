"""The status document of Serve."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from mobula._library_api.status.last_error import LastError
from mobula._library_api.status.publisher import BYTES_MAX, Document, StatusPublisher, Verbatim
from mobula._library_api.status.traffic import STEP_S, STEPS_KEPT, History, Point, Total

_MINUTE = 60 // STEP_S
_DETAILS = ((STEPS_KEPT, 50), (5 * _MINUTE, 20), (2 * _MINUTE, 10), (_MINUTE, 3), (0, 0))
"""How many points and replicas a deployment may have in the document.

The first pair with which all deployments fit is used.
"""


class Row(NamedTuple):
    """All that is known of a deployment."""

    fields: Document
    points: list[Point]
    replicas: list[Document]
    error: LastError | None = None
    total: Total | None = None


def publisher(
    traffic: History, deployments: Callable[[], Mapping[str, tuple[Document, list[Document]]]], **fields: object
) -> StatusPublisher:
    """Returns the publisher of a controller.

    ``deployments`` returns the fields and the replicas of each deployment, by its key.

    A restarted controller replaces the document of the one before it.
    """

    def describe() -> Document:
        listed = deployments()
        steps = traffic.update(listed, time.time())
        rows = [
            Row(own, traffic.points(key, steps), replicas, traffic.errors.get(key), traffic.totals.get(key))
            for key, (own, replicas) in listed.items()
        ]
        return {"name": "serve", "step_s": STEP_S, "until": steps.stop * STEP_S, "deployments": fit(rows), **fields}

    return StatusPublisher("serve", describe, rows="deployments", key="serve")


def fit(rows: Sequence[Row]) -> list[Document]:
    """Returns the rows with as much detail as a document holds.

    If some must be left out, those with problems come first.
    """
    for points, replicas in _DETAILS:
        described = [_describe(row, points, replicas) for row in rows]
        if len(json.dumps(described, default=lambda part: part.value)) < BYTES_MAX - 1024:
            return described
    return [_describe(row, 0, 0) for row in sorted(rows, key=_urgency, reverse=True)]


def _urgency(row: Row) -> tuple[bool, int, bool]:
    fields = row.fields
    is_broken = "stuck" in fields or "failed_update" in fields or fields.get("status") in ("UNHEALTHY", "DEPLOY_FAILED")
    had_problems = "lost" in fields or bool(row.total and row.total.errors)
    return is_broken, sum(p.errors for p in row.points[-_MINUTE:]), had_problems


def _describe(row: Row, points: int, replicas: int) -> Document:
    described = {**row.fields, "replica_list": Verbatim(row.replicas[:replicas])}
    if minute := row.points[-_MINUTE:]:
        described["last_minute"] = {
            "requests": sum(p.requests for p in minute),
            "errors": sum(p.errors for p in minute),
        }
    if row.total is not None:
        described["total"] = row.total._asdict()
    if row.points and points:
        described["traffic"] = Verbatim(dict(zip(Point._fields, zip(*row.points[-points:], strict=True), strict=True)))
    if row.error is not None:
        described["last_error"] = Verbatim(row.error if points else {**row.error, "traceback": ""})
    return described
