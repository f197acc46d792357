"""Routes a handle's calls to replicas.

There is one router for each process and deployment, with a queue like the proxy's.

A router sends calls on the thread of a caller, and on the threads that learn of results. A thread of its own follows
the controller. While there is no controller, the router keeps using the replicas that it knows.
"""

from __future__ import annotations

import contextlib
import operator
import secrets
import threading
import time
from collections import OrderedDict
from functools import partial
from typing import TYPE_CHECKING, Any

from mobula import ActorHandle
from mobula._library_api.deaths import is_lost
from mobula._library_api.runtime import process, session, successor
from mobula._library_api.status import traffic
from mobula.exceptions import RayError, TaskCancelledError
from mobula.serve import _actors, _choice, _store
from mobula.serve._call import Call
from mobula.serve._peer import Peer
from mobula.serve._specs import Table, key_of
from mobula.serve.exceptions import (
    BackPressureError,
    DeploymentUnavailableError,
    RayServeException,
    ReplicaUnavailableError,
)

if TYPE_CHECKING:
    from mobula._library_api.runtime import Session

_MISSES_MAX = 100
"""How many dead replicas one call may find."""
_IN_USE = 0.01
"""The least load of a router that has had a call since its last report. It keeps the last replica."""
_RETRY_S = 0.25
_FIND_S = 2
"""How long the router waits to find one replica. It looks for a missing replica again after its next poll."""
_load_of = operator.attrgetter("ongoing")


class Router:
    """Gives calls to the least busy replica that has room, and prefers those on its own node.

    It counts only those of this process; a replica holds back what is too much for it.
    """

    def __init__(self, key: str) -> None:
        self._last_session = session()
        self.closed = ""  # why, once it is
        self._key = key
        self.id = secrets.token_hex(8)
        if not _store.read(_store.STATE, self._session)[1]:
            # It raises for an earlier version of Serve, which has stored no state.
            _actors.find_controller(self._session)
            raise RayServeException("Serve does not run on this cluster: serve.run or serve.start starts it")
        # guards the fields below; taken by itself, which an interrupt cannot leave half done
        self._guard = threading.RLock()
        self._changed = threading.Condition(self._guard)
        self._table: Table | None = None
        self._peers: list[Peer] = []  # the replicas that take calls, in the order of the table
        self._queue: OrderedDict[Call, None] = OrderedDict()
        self._turn = 0
        self._used = True
        self._meter = traffic.Meter()
        self._report_at = 0.0  # only the router's thread uses it
        self._replicas: dict[str, Peer] = {}  # by id; only the router's thread uses it
        threading.Thread(target=self._follow, name="mobula-serve-router", daemon=True).start()

    @property
    def _session(self) -> Session:
        """The router stays with a driver that moves to another node, so that its queued calls do not fail."""
        s = self._last_session = successor(self._last_session)
        return s

    @property
    def connected(self) -> bool:
        """Whether its session is still open. A call after its end would start a new node."""
        return process.session is not None and not self._session.closed

    def submit(self, call: Call) -> None:
        """Sends a call as soon as a replica has room."""
        call.began = call.began or time.monotonic()
        if process.tracer is not None and self._is_full():
            call.trace_wait()
        with self._guard:
            self._used = True
            self._queue[call] = None
            if call.misses:
                self._queue.move_to_end(call, last=False)
        self.dispatch()

    def _is_full(self) -> bool:
        with self._guard:
            return (
                self._table is None
                or bool(self._queue)
                or all(peer.ongoing >= self._table.max_ongoing for peer in self._peers)
            )

    def _count(self, call: Call, error: BaseException | None) -> None:
        failed = error is not None and not call.cancelled and not isinstance(error, TaskCancelledError)
        with self._guard:
            self._meter.add(time.time(), time.monotonic() - call.began, failed=failed)

    def withdraw(self, call: Call) -> None:
        """Takes a call out of the queue."""
        with self._guard:
            self._queue.pop(call, None)

    def send_now(self, call: Call) -> Any:
        """Sends a call whether or not there is room, once, and returns its ref.

        It waits only while there is no replica at all.
        """
        call.began = time.monotonic()
        with self._guard:
            self._used = True
            self._changed.wait_for(lambda: self._peers or self._refusal())
            replica = self._take(call, overfill=True)
            if replica is None:
                raise DeploymentUnavailableError(self._refusal())
        call.misses = _MISSES_MAX
        replica.ping()
        self.send(call, replica, needs_ref=True)
        return call.sent or call.outcome.result()

    def _refusal(self) -> str:
        failure = self._table and self._table.failure
        return self.closed or (f"no replica of {self._key} starts: {failure}" if failure else "")

    def _take(self, call: Call, *, overfill: bool = False) -> Peer | None:
        """Counts a call at the replica that shall have it, if one that is not silent has room."""
        if self._table is None or not self.connected:
            return None
        now = time.monotonic()
        peers = [peer for peer in self._peers if not peer.is_silent(now)] or (self._peers if overfill else [])
        if not peers:
            return None
        limit = self._table.max_ongoing
        best = _choice.choose(peers, limit, self._turn, call.affinity, prefers_near=call.prefers_near)
        if best.ongoing >= limit and not overfill:
            return None
        self._turn += 1
        best.ongoing += 1
        return best

    def _overflows(self) -> bool:
        """Reports whether the queue is too long. It also holds the calls that silent replicas have room for."""
        table = self._table
        if table is None or not 0 < table.max_queued < len(self._queue):
            return False
        return table.max_queued + sum(max(0, table.max_ongoing - p.ongoing) for p in self._peers) < len(self._queue)

    def dispatch(self) -> None:
        """Sends what there is room for, and fails what cannot wait."""
        while True:
            error: Exception | None = None
            with self._guard:
                if not self._queue:
                    return
                call = next(iter(self._queue))
                if (replica := self._take(call)) is not None:
                    pass
                elif refusal := self._refusal():
                    error = DeploymentUnavailableError(refusal)
                elif self._table is not None and self._overflows():
                    call = next(reversed(self._queue))
                    error = BackPressureError(
                        f"{self._table.max_queued} calls wait for {self._key}, which is the limit max_queued_requests"
                    )
                else:
                    self._meter.note_queue(time.time(), len(self._queue))
                    return
                del self._queue[call]
            if replica is None:
                self._count(call, error)
                call.finish(error=error)
            else:
                self.send(call, replica, check=True)

    def send(self, call: Call, peer: Peer, *, check: bool = False, needs_ref: bool = False) -> None:
        """Sends a call that has a place at a replica. With ``check``, the peer may first hold it back."""
        if call.cancelled or (call.siblings is not None and call.siblings.cancelled):
            self._release(peer, gone=False)
            call.cancel()
            return
        if not self.connected:
            self.take_back(peer, [call], None)
            return
        try:
            if not check or peer.admit(call):
                call.send(peer, partial(self._ended, call, peer), needs_ref=needs_ref)
        except BaseException as e:  # an argument that cannot be sent, or Ctrl-C
            self._release(peer, gone=False)
            call.finish(error=e)
            if not isinstance(e, Exception):
                raise

    def take_back(self, peer: Peer, calls: list[Call], death: BaseException | None) -> None:
        """Queues calls again that were not sent, because their replica is silent or has died."""
        failed = []
        with self._guard:
            peer.ongoing -= len(calls)
            if death is not None and peer in self._peers:
                self._peers.remove(peer)
            for call in reversed(calls):
                call.misses += death is not None
                if call.misses > _MISSES_MAX:
                    failed.append(call)
                elif not call.cancelled:
                    self._queue[call] = None
                    self._queue.move_to_end(call, last=False)
        for call in failed:
            self._count(call, death)
            call.finish(error=death)
        self.dispatch()

    def _release(self, peer: Peer, *, gone: bool) -> None:
        with self._guard:
            peer.ongoing -= 1
            if gone and peer in self._peers:
                self._peers.remove(peer)

    def _ended(self, call: Call, peer: Peer, result: object, error: BaseException | None) -> None:
        died = error is not None and is_lost(error)
        missed = isinstance(error, ReplicaUnavailableError) or (
            died and isinstance(error, RayError) and error.execution == "not executed"
        )
        self._release(peer, gone=died or missed)
        if missed and not call.outcome.done() and call.misses < _MISSES_MAX:
            call.misses += 1
            self.submit(call)
            return
        self.dispatch()
        self._count(call, error)
        call.args = []
        call.kwargs = {}
        if call.stream:
            call.leave_request()
            call.finish(call.sent)
        else:
            call.finish(result, error)

    def _follow(self) -> None:
        """Keeps the table up to date until the deployment is gone, Serve has shut down, or the session is closed."""
        controller = None
        reason = "Serve has ended"
        while self.connected:
            try:
                controller = controller or _actors.find(_actors.CONTROLLER, self._session)
                if controller is not None:
                    if (table := self._poll(controller)) is None:
                        reason = f"there is no deployment {self._key}"
                        break
                    self._use(table)
                    continue
            except Exception:  # The controller has died or cannot be reached, or the session was closed.
                controller = None
            with contextlib.suppress(Exception):  # Without an answer, Serve is taken to be running.
                if self.connected and not _store.read(_store.STATE, self._session)[1]:
                    break
                if self.connected and self._table is not None:
                    self._use(self._table)
            time.sleep(_RETRY_S if self.connected else 0)
        if self._last_session.lost:
            reason = self._last_session.why().message
        with self._guard:
            self._table = None
            self._peers = []
            self.closed = reason
            self._changed.notify_all()
        self.dispatch()

    def _poll(self, controller: ActorHandle[Any]) -> Table | None:
        """Asks the controller for the next table, and tells it the load."""
        with self._guard:
            load = [
                len(self._queue) + sum(map(_load_of, self._peers)) or (_IN_USE if self._used else 0),
                len(self._queue),
            ]
            self._used = False
            samples = self._meter.recent(time.time())
        with process.lock:  # A call after the end of the session would start a new node.
            if not self.connected:
                raise ConnectionError("the session is closed")
            # An earlier version lacks it.
            if samples and time.monotonic() >= self._report_at and hasattr(controller, "note_traffic"):
                self._report_at = time.monotonic() + traffic.REPORT_EVERY_S
                # If it fails, the poll fails too.
                controller.note_traffic.remote(self.id, {self._key: samples}).future()
            reply = controller.follow.remote(self._key, self._table, self.id, load).future()
        table: Table | None = reply.result()
        return table

    def _use(self, table: Table) -> None:
        """Finds the actors of the table's new replicas, and of those that seemed dead.

        It then sends them the waiting calls.
        """
        with self._guard:
            known = {replica: peer for replica, peer in self._replicas.items() if peer in self._peers}
        found = {}
        for replica in table.replicas:
            with contextlib.suppress(RayError, TimeoutError):
                if replica in known:
                    found[replica] = known[replica]
                elif (actor := _actors.find(_actors.REPLICA + replica, self._session, _FIND_S)) is not None:
                    found[replica] = Peer(self, replica, actor)
        own_node = self._session.node_id.hex()
        nodes = table.preferred_nodes()
        for replica, peer in found.items():
            peer.near = nodes.get(replica) == own_node
        with self._guard:
            self._table = table
            self._replicas = found
            self._peers = list(found.values())
            self._changed.notify_all()
        self.dispatch()


_routers: dict[tuple[str, str], Router] = {}
_routers_lock = threading.Lock()


def router_of(app: str, deployment: str) -> Router:
    """Returns this process's router for a deployment."""
    with _routers_lock:
        router = _routers.get((app, deployment))
        if router is None or router.closed or not router.connected:
            router = _routers[app, deployment] = Router(key_of(app, deployment))
        return router


def forget(app: str | None = None) -> None:
    """Gives no more calls to the routers of an application that was deleted, or of all.

    They may not have heard of it yet.
    """
    with _routers_lock:
        for key in [key for key in _routers if app in (None, key[0])]:
            del _routers[key]
