"""The status document of Serve, which the dashboard shows."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import NamedTuple

from mobula._session.status import BYTES_MAX, Document, StatusPublisher, Verbatim
from mobula.serve import _applications
from mobula.serve._controller_state import State
from mobula.serve._placement import Node
from mobula.serve._specs import key_of
from mobula.serve._traffic import STEP_S, STEPS_KEPT, History, Point

_MINUTE = 60 // STEP_S
_DETAILS = ((STEPS_KEPT, 50), (5 * _MINUTE, 20), (2 * _MINUTE, 10), (_MINUTE, 3), (0, 0))
"""How many points and replicas a deployment may have in the document. The first pair with which all deployments fit is used."""


class Row(NamedTuple):
    """All that is known of a deployment."""

    fields: Document
    points: list[Point]
    replicas: list[Document]


def status_publisher(state: State, nodes: Mapping[str, Node], traffic: History, actor_id: Callable[[str], str]) -> StatusPublisher:
    """Returns the publisher of a controller's state. A restarted controller replaces the document of the one before it."""

    def rows(steps: range) -> Iterator[Row]:
        for key, fields in _deployments(state, nodes):
            replicas: list[Document] = [{"id": r.id, "state": r.phase.name, "actor": actor_id(r.id), "node": r.node} for r in state.replicas_of(key)]
            yield Row(fields, traffic.points(key, steps), replicas)

    def describe() -> Document:
        steps = traffic.update(state.deployments, time.time())
        return {"name": "serve", "step_s": STEP_S, "until": steps.stop * STEP_S, "deployments": fit(list(rows(steps)))}

    return StatusPublisher("serve", describe, rows="deployments", key="serve")


def fit(rows: Sequence[Row]) -> list[Document]:
    """Returns the rows with as much detail as a document holds. If some must be left out, those with errors come first."""
    for points, replicas in _DETAILS:
        described = [_describe(row, points, replicas) for row in rows]
        if len(json.dumps(described, default=lambda part: part.value)) < BYTES_MAX - 1024:
            return described
    return [_describe(row, 0, 0) for row in sorted(rows, key=lambda row: -sum(p.errors for p in row.points[-_MINUTE:]))]


def _describe(row: Row, points: int, replicas: int) -> Document:
    described = {**row.fields, "replica_list": Verbatim(row.replicas[:replicas])}
    if minute := row.points[-_MINUTE:]:
        described["last_minute"] = {"requests": sum(p.requests for p in minute), "errors": sum(p.errors for p in minute)}
    if row.points and points:
        described["traffic"] = Verbatim(dict(zip(Point._fields, zip(*row.points[-points:], strict=True), strict=True)))
    return described


def _deployments(state: State, nodes: Mapping[str, Node]) -> Iterator[tuple[str, Document]]:
    targets = {(d.spec.app, d.spec.name): d.target for d in state.deployments.values()}
    for app in state.apps.values():
        overview, spec = _applications.overview(state, app, nodes), app.routed or app.target
        for name, deployment in overview.deployments.items():
            fields = {
                "application": app.name,
                "route": spec.route_prefix if spec else None,
                "application_status": overview.status.value,
                "name": name,
                "status": deployment.status.value,
                "message": (deployment.message or overview.message)[:1000],
                "target_replicas": targets[app.name, name],
                "replicas": deployment.replica_states,
            }
            yield key_of(app.name, name), fields
