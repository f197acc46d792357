"""The status document of Serve, which the dashboard shows."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Iterator, Mapping

from mobula._library_api.status.deployments import publisher
from mobula._library_api.status.publisher import Document, StatusPublisher
from mobula._library_api.status.traffic import History
from mobula.serve import _actors, _applications
from mobula.serve._controller_state import Deployment, Phase, Replica, State
from mobula.serve._failures import FAILURES
from mobula.serve._placement import Node
from mobula.serve._replica_set import spawn
from mobula.serve._specs import key_of
from mobula.serve.schema import ApplicationStatus

_FIND_S = 5


class _ActorIds:
    """The ids of the replicas' actors, by which the dashboard finds their logs.

    ``running`` knows only the running replicas. A replica that starts or stops is looked up by its name.
    """

    def __init__(self, state: State, running: Callable[[str], str]) -> None:
        self._state = state
        self._running = running
        self._known: dict[str, str] = {}  # by replica
        self._search: asyncio.Task[None] | None = None

    def of(self, replica_id: str) -> str:
        """Returns the id in hexadecimal. If it is not known yet, it returns "" and starts to look for it."""
        if found := self._known.get(replica_id) or self._running(replica_id):
            self._known[replica_id] = found
        elif self._search is None or self._search.done():
            self._search = spawn(self._find_missing())
        return found

    def forget_stopped(self) -> None:
        """Removes the ids of the replicas that are gone."""
        self._known = {replica: found for replica, found in self._known.items() if replica in self._state.replicas}

    async def _find_missing(self) -> None:
        for replica_id in self._state.replicas.keys() - self._known.keys():
            with contextlib.suppress(*FAILURES):
                actor = await asyncio.to_thread(_actors.find, _actors.REPLICA + replica_id, None, _FIND_S)
                if actor is not None:
                    self._known[replica_id] = actor._actor_id.hex()


def status_publisher(
    state: State, nodes: Mapping[str, Node], traffic: History, actor_id: Callable[[str], str]
) -> StatusPublisher:
    """Returns the publisher of a controller's state."""
    ids = _ActorIds(state, actor_id)

    def replicas(key: str) -> list[Document]:
        listed = sorted(state.replicas_of(key), key=lambda r: r.stuck is None)  # The list may be cut.
        return [{"id": r.id, "state": _shown_state(r), "actor": ids.of(r.id), "node": r.node} for r in listed]

    def deployments() -> dict[str, tuple[Document, list[Document]]]:
        ids.forget_stopped()
        return {key: (fields, replicas(key)) for key, fields in _deployments(state, nodes)}

    return publisher(traffic, deployments)


def _deployments(state: State, nodes: Mapping[str, Node]) -> Iterator[tuple[str, Document]]:
    for app in state.apps.values():
        overview = _applications.overview(state, app, nodes)
        spec = app.routed or app.target
        common: dict[str, object] = {
            "application": app.name,
            "route": spec.route_prefix if spec else None,
            "application_status": overview.status.value,
        }
        if app.message and app.status != ApplicationStatus.DELETING:
            common["failed_update"] = {"message": _headline(app.message), "time": app.deployed_at, "job": app.job}
            if not overview.deployments:  # Its first version has failed.
                yield (
                    key_of(app.name, ""),
                    {**common, "name": "", "status": "DEPLOY_FAILED", "message": app.message[:1000]},
                )
        for name, status in overview.deployments.items():
            deployment = state.deployments[key_of(app.name, name)]
            fields = {
                **common,
                "name": name,
                "status": status.status.value,
                "message": (status.message or overview.message)[:1000],
                "target_replicas": deployment.target,
                "replicas": status.replica_states,
                **_of_replicas(deployment, state.replicas_of(deployment.spec.key)),
            }
            yield deployment.spec.key, fields


def _of_replicas(deployment: Deployment, replicas: list[Replica]) -> Document:
    fields: dict[str, object] = {}
    if job := next((r.job for r in reversed(replicas) if r.job), ""):
        fields["job"] = job
    if stuck := [(r.stuck, r.id) for r in replicas if r.stuck and r.phase == Phase.RUNNING]:
        (reason, since), replica_id = min(stuck, key=lambda each: each[0][1])
        fields["stuck"] = {"count": len(stuck), "replica": replica_id, "message": reason, "time": since}
    if deployment.last_loss is not None:
        reason, at = deployment.last_loss
        fields["lost"] = {"count": deployment.lost, "message": _headline(reason), "time": at}
    return fields


def _shown_state(replica: Replica) -> str:
    return "STUCK" if replica.stuck and replica.phase == Phase.RUNNING else replica.phase.name


def _headline(text: str) -> str:
    return text.partition("\n")[0][:500]
