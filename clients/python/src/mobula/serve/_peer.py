"""What a router knows of one replica: its load, its link, and whether it still answers.

A router sends calls only to a replica that has recently answered a ping. It pings only the replica that it has chosen
for a call, so an idle router sends nothing. services/serve/prober.go does the same for the proxy.
"""

from __future__ import annotations

import contextvars
import math
import threading
import time
import zlib
from collections import deque
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

from mobula import ActorHandle
from mobula._library_api.calls import call_soon
from mobula._library_api.deaths import is_lost
from mobula._library_api.runtime import process, session
from mobula.serve._frames import Poller
from mobula.serve._link import Link

if TYPE_CHECKING:
    from mobula.serve._call import Call
    from mobula.serve._router import Router

_ASK_S = 0.5
"""A call starts a ping if the last answer is older than this."""
_TRUST_S = 1.5
"""A call waits for the ping if the last answer is older than this."""
_SILENT_S = 1.0
"""A replica is silent while a ping has had no answer for this long."""


class Peer:
    """One replica. It is safe for concurrent use, but the router's lock guards `ongoing`."""

    def __init__(self, router: Router, replica_id: str, actor: ActorHandle[Any]) -> None:
        self.actor = actor
        self.ongoing = 0
        self.near = False  # it runs on the router's node
        self.near_callers = 1  # the routers on its node that are using it, including this one
        self.link: Link | None = None
        # The calls that could not take the link and have no outcome yet. Later calls must not overtake them.
        self.through_node: set[Call] = set()
        self._router = router
        self._hash = zlib.crc32(replica_id.encode())
        self._lock = threading.Lock()  # guards the fields below
        self._answered_at = -math.inf
        self._asked_at = math.inf  # finite while a ping is unanswered
        self._held: deque[Call] = deque()  # the calls that wait for that ping
        self._timer: threading.Timer | None = None

    def is_silent(self, now: float) -> bool:
        """Reports whether calls must avoid the replica."""
        return now - self._asked_at >= _SILENT_S

    def score(self, key_hash: int) -> int:
        """Returns the replica's score for a model or a session. The highest score wins, in the proxy too."""
        x = (self._hash ^ key_hash) * 0x9E3779B1 & 0xFFFFFFFF
        return (x ^ x >> 15) * 0x85EBCA6B & 0xFFFFFFFF

    def admit(self, call: Call) -> bool:
        """Reports whether a call may be sent now. Otherwise the router gets it back when the ping has an outcome."""
        if (age := time.monotonic() - self._answered_at) < _TRUST_S and not self._held:
            if age >= _ASK_S:
                self.ping()
            return True
        call.keep_arguments()
        with self._lock:
            if time.monotonic() - self._answered_at < _TRUST_S and not self._held:
                return True
            self._held.append(call)
        self.ping()
        with self._lock:
            if self._held and self._timer is None and self._asked_at < math.inf:
                left_s = self._asked_at + _SILENT_S - time.monotonic()
                self._timer = threading.Timer(left_s, call_soon, [self._expire])
                self._timer.daemon = True
                self._timer.start()
        return False

    def ping(self) -> None:
        """Sends a ping, unless one is unanswered or was answered a moment ago."""
        with self._lock:
            now = time.monotonic()
            if self._asked_at < math.inf or (now - self._answered_at < _ASK_S and not self._held):
                return
            self._asked_at = now
        answer: Future[Any] = Future()
        try:
            answer = contextvars.Context().run(self._submit_ping)  # It is no child of the running request.
        except BaseException as e:  # The calls report why the session cannot be used.
            answer.set_exception(e)
            if not isinstance(e, Exception):
                raise
        finally:
            answer.add_done_callback(lambda _: call_soon(lambda: self._on_answer(answer)))

    def _submit_ping(self) -> Future[Any]:
        if process.tracer is not None:
            process.tracer.mute()
        if not hasattr(self.actor, "ping"):  # An earlier version lacks it.
            return self.actor.__ray_ready__.remote().future()  # type: ignore[no-any-return]
        node = session().node_id.hex() if Poller.current is not None else ""
        if self.near and hasattr(self.actor, "ping_as"):
            return self.actor.ping_as.remote(self._router.id, node).future()  # type: ignore[no-any-return]
        return self.actor.ping.remote(node).future()  # type: ignore[no-any-return]

    def _on_answer(self, answer: Future[Any]) -> None:
        """Runs on the thread of `call_soon`, like `_expire`."""
        error = answer.exception()
        endpoint = answer.result() if error is None else None
        if isinstance(endpoint, tuple):
            endpoint, self.near_callers = endpoint
        if isinstance(endpoint, str) and not (self.link and self.link.open):
            self.link = Link.connect(self.actor, endpoint)
        with self._lock:
            self._asked_at = math.inf
            if not is_lost(error):
                self._answered_at = time.monotonic()
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None
        if is_lost(error):
            self._router.take_back(self, self._take_held(), error)
            return
        while self._held:  # Later calls line up behind the first, until it is sent.
            self._router.send(self._held[0], self)
            self._held.popleft()
        self._router.dispatch()

    def _expire(self) -> None:
        with self._lock:
            self._timer = None
        if self.is_silent(time.monotonic()):
            self._router.take_back(self, self._take_held(), None)

    def _take_held(self) -> list[Call]:
        with self._lock:
            calls = list(self._held)
            self._held.clear()
        return calls
