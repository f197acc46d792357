"""The status document of Serve, which the dashboard shows."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from mobula._library_api.status.deployments import publisher
from mobula._library_api.status.publisher import Document, StatusPublisher
from mobula._library_api.status.traffic import History
from mobula.serve import _applications
from mobula.serve._controller_state import State
from mobula.serve._placement import Node
from mobula.serve._specs import key_of


def status_publisher(
    state: State, nodes: Mapping[str, Node], traffic: History, actor_id: Callable[[str], str]
) -> StatusPublisher:
    """Returns the publisher of a controller's state."""

    def replicas(key: str) -> list[Document]:
        return [
            {"id": r.id, "state": r.phase.name, "actor": actor_id(r.id), "node": r.node} for r in state.replicas_of(key)
        ]

    return publisher(traffic, lambda: {key: (fields, replicas(key)) for key, fields in _deployments(state, nodes)})


def _deployments(state: State, nodes: Mapping[str, Node]) -> Iterator[tuple[str, Document]]:
    targets = {(d.spec.app, d.spec.name): d.target for d in state.deployments.values()}
    for app in state.apps.values():
        overview = _applications.overview(state, app, nodes)
        spec = app.routed or app.target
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
