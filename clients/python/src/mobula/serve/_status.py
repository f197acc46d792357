"""The status document of Serve, which the dashboard shows."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from mobula._session.status import Document, StatusPublisher
from mobula.serve import _applications
from mobula.serve._controller_state import State
from mobula.serve._placement import Node


def status_publisher(state: State, nodes: Mapping[str, Node]) -> StatusPublisher:
    """Returns the publisher of a controller's state. A restarted controller replaces the document of the one before it."""
    return StatusPublisher("serve", lambda: {"name": "serve", "deployments": _deployments(state, nodes)}, rows="deployments", key="serve")


def _deployments(state: State, nodes: Mapping[str, Node]) -> Iterator[Document]:
    targets = {(d.spec.app, d.spec.name): d.target for d in state.deployments.values()}
    for app in state.apps.values():
        overview, spec = _applications.overview(state, app, nodes), app.routed or app.target
        for name, deployment in overview.deployments.items():
            yield {
                "application": app.name,
                "route": spec.route_prefix if spec else None,
                "application_status": overview.status.value,
                "name": name,
                "status": deployment.status.value,
                "message": deployment.message or overview.message,
                "target_replicas": targets[app.name, name],
                "replicas": deployment.replica_states,
            }
