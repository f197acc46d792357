"""Makes the handles and refs of a driver's earlier sessions usable in its current session.

docs/internals/protocol/recovery.md describes the query.
"""

from __future__ import annotations

import weakref
from functools import partial
from typing import TYPE_CHECKING, Any

from mobula._calls.handle import ActorHandle
from mobula._calls.refs import ObjectRef
from mobula._gen import session_pb2

if TYPE_CHECKING:
    from mobula._session.session import Session

_Owner = ObjectRef[Any] | ActorHandle[Any]


class Adoptions:
    """What a session has taken over from the sessions before it.

    Ids never repeat, so an adopted id can only mean the same object.
    """

    def __init__(self, s: Session, previous: Session) -> None:
        self._session = s
        earlier = () if previous.adoptions is None else previous.adoptions._earlier
        # the newest first
        self._earlier: list[weakref.ref[Session]] = [
            weakref.ref(previous),
            *(old for old in earlier if old() is not None),
        ]
        # The holds in this session, by the id() of an old ref for as long as it lives, or of an old handle until the
        # node has replied.
        self._holds: dict[int, tuple[weakref.ref[_Owner], ObjectRef[Any]]] = {}

    def follows(self, other: object) -> bool:
        """Reports whether ``other`` is an earlier session of this driver."""
        return other is not self._session and any(old() is other for old in self._earlier)

    def holder(self, object_id: bytes) -> Session:
        """Returns the newest session that holds an object, or else the current session."""
        sessions = (self._session, *(old() for old in self._earlier))
        return next((s for s in sessions if s is not None and s.knows(object_id)), self._session)

    def adopt(self, owners: object) -> None:
        """Lets the session use the refs and handles in nested lists and tuples. It does not wait.

        Raises the error that has closed the session of a ref. The node reports an actor that is gone through the
        actor's calls.
        """
        if isinstance(owners, list | tuple):
            for owner in owners:
                self.adopt(owner)
        elif isinstance(owners, ObjectRef):
            if self.follows(owners._session):
                owners._session.check()
                self._ask(owners, owners._id)
        elif (
            isinstance(owners, ActorHandle)
            and (hold := owners._mobula_hold) is not None
            and self.follows(hold._session)
        ):
            if not self._session.adopts:
                hold._session.check()
            self._ask(owners, hold._id)

    def _ask(self, owner: _Owner, object_id: bytes) -> None:
        s = self._session
        key = id(owner)
        with s.lock:
            if key in self._holds:
                return
            s.check()
            s.expect_hold(object_id)
            hold: ObjectRef[Any] = ObjectRef(object_id, s)
            s.queries.send(session_pb2.Query(adopt=object_id), partial(self._on_reply, owner, hold))
            self._holds[key] = weakref.ref(owner, lambda _: self._holds.pop(key, None)), hold

    def _on_reply(self, owner: _Owner, hold: ObjectRef[Any], reply: session_pb2.Reply) -> None:
        """Completes an adoption. After an error, the next use asks again. Needs the session's lock."""
        if not reply.HasField("error"):
            self._session.confirm_hold(hold._id)
            if isinstance(owner, ObjectRef):
                return
            owner._mobula_hold = hold
        self._holds.pop(id(owner), None)
