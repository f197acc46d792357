"""Sends queries about the cluster to the node."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from mobula._session.process import session

if TYPE_CHECKING:
    from mobula._gen import session_pb2, value_pb2

Refused = Callable[["value_pb2.ErrorValue"], BaseException]


def ask(*, timeout: float | None = 60, refused: Refused | None = None, **question: Any) -> session_pb2.Reply:
    """Sends a query and returns the node's reply. The keyword argument is one field of a Query.

    If the node replies with an error, raises the exception that ``refused`` returns for it, or by default the matching Python exception. Raises
    GetTimeoutError if there is no reply within ``timeout`` seconds.
    """
    from mobula._gen import session_pb2

    reply = session().queries.ask(session_pb2.Query(**question), timeout=timeout)
    if reply.HasField("error"):
        if refused is not None:
            raise refused(reply.error)
        from mobula._values import errors

        raise errors.from_error_value(reply.error)
    return reply


def ask_state(method: str, request: Any, *, timeout: float = 30, refused: Refused | None = None) -> Any:
    """Calls a method of the node's state service and returns the response. Raises the same errors as ``ask``."""
    from mobula._gen import session_pb2, state_pb2

    call = session_pb2.StateCall(method=method, request=request.SerializeToString())
    return getattr(state_pb2, f"{method}Response").FromString(ask(timeout=timeout, refused=refused, state=call).state)
