"""Sends queries about the cluster to the node."""

from __future__ import annotations

from collections.abc import Callable
from types import EllipsisType
from typing import TYPE_CHECKING, Any

from mobula._session.process import session

if TYPE_CHECKING:
    from mobula._gen import session_pb2, value_pb2
    from mobula._session.session import Session

Refused = Callable[["value_pb2.ErrorValue"], BaseException]


def usual_timeout(seconds: float) -> float | None:
    """Returns a time limit that the program has not chosen.

    A remote driver has none, because its session outlasts a network that is down.
    """
    return None if session().gateway else seconds


def ask(
    *,
    timeout: float | EllipsisType | None = ...,
    refused: Refused | None = None,
    s: Session | None = None,
    **question: Any,
) -> session_pb2.Reply:
    """Sends a query and returns the node's reply. The keyword argument is one field of a Query.

    If the node replies with an error, raises the exception that ``refused`` returns for it, or by default the matching
    Python exception. Raises GetTimeoutError if there is no reply within ``timeout`` seconds.
    """
    from mobula._gen import session_pb2

    reply = (s or session()).queries.ask(
        session_pb2.Query(**question), timeout=usual_timeout(60) if isinstance(timeout, EllipsisType) else timeout
    )
    if reply.HasField("error"):
        if refused is not None:
            raise refused(reply.error)
        from mobula._values import errors

        raise errors.from_error_value(reply.error)
    return reply


def ask_state(
    method: str, request: Any, *, timeout: float | EllipsisType | None = ..., refused: Refused | None = None
) -> Any:
    """Calls a method of the node's state service and returns the response. Raises the same errors as ``ask``."""
    from mobula._gen import session_pb2, state_pb2

    timeout = usual_timeout(30) if isinstance(timeout, EllipsisType) else timeout
    call = session_pb2.StateCall(method=method, request=request.SerializeToString())
    return getattr(state_pb2, f"{method}Response").FromString(ask(timeout=timeout, refused=refused, state=call).state)
