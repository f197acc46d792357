"""The request that a plain callable gets, and the answer that is made of what it returns.

Only this module needs Starlette.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import datetime
import decimal
import enum
import functools
import inspect
import ipaddress
import json
import pathlib
import re
import types
import uuid
from collections.abc import Awaitable, Callable, KeysView, Mapping, ValuesView
from typing import Any

from mobula.serve._asgi import PLAIN_TEXT, Exchange

try:
    from starlette.requests import Request
    from starlette.responses import Response, StreamingResponse
except ImportError as e:
    raise ImportError("serving HTTP needs Starlette: pip install starlette") from e


def _receive_only(body: bytes) -> Callable[[], Awaitable[Any]]:
    """Returns the ``receive`` of a request that was passed on.

    It reports no disconnect, because such a call is cancelled instead.
    """
    messages = [{"type": "http.request", "body": body, "more_body": False}]

    async def receive() -> Any:
        return messages.pop() if messages else await asyncio.Future()

    return receive


class HTTPRequest(Request):  # type: ignore[misc]
    """A Starlette request whose body is there, so that it can be passed on to another deployment."""

    def __init__(self, scope: dict[str, Any], body: bytes, receive: Callable[[], Awaitable[Any]] | None = None) -> None:
        super().__init__(scope, receive or _receive_only(body))
        self._body = body

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.scope, self._body)


@functools.cache
def _awaitable_kind(kind: type) -> type:
    async def call(self: object) -> object:
        return kind(self)

    return type(kind.__name__, (kind,), {"__call__": call, "__reduce_ex__": lambda self, _: (kind, (kind(self),))})


def _both_ways(value: object) -> object:
    """Returns the value in a form that serves both Flask's and Starlette's ``request.json``.

    It is the value, and also gives the value when it is called and awaited.
    """
    if type(value) in (dict, list, str, int, float):
        return _awaitable_kind(type(value))(value)  # type: ignore[arg-type]
    return value


class BackendRequest(HTTPRequest):
    """What a backend gets over HTTP: a request of Starlette that has ``args``, ``data`` and ``json`` of Flask's too."""

    @property
    def args(self) -> Any:
        return self.query_params

    @property
    def data(self) -> bytes:
        return self._body

    @functools.cached_property
    def json(self) -> object:
        return _both_ways(self.get_json())

    def get_json(self) -> object:
        return json.loads(self._body) if self._body else None


class ServeRequest:
    """What a backend gets from a handle: the argument is its body, the keyword arguments are its query."""

    method = "GET"

    def __init__(self, data: object, args: dict[str, object]) -> None:
        self.data = data
        self.args = self.query_params = args
        self.headers: dict[str, str] = {}

    @property
    def json(self) -> object:
        return _both_ways(self.data)

    async def body(self) -> object:
        return self.data


def of_handle(data: object = None, /, **args: object) -> object:
    """Returns the request for the arguments of a handle's call. One that is passed on stays what it is."""
    return data if isinstance(data, (BackendRequest, ServeRequest)) else ServeRequest(data, args)


def _plain(value: Any) -> object:
    """Returns what stands for a value in JSON."""
    if hasattr(value, "tolist"):  # arrays and numbers of numpy, tensors
        return value.tolist()
    if hasattr(value, "model_dump"):  # pydantic
        return value.model_dump(mode="json", by_alias=True)
    if hasattr(value, "to_dict") and hasattr(value, "columns"):  # pandas
        return value.to_dict(orient="records")
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    for kinds, convert in _CONVERSIONS:
        if isinstance(value, kinds):
            return convert(value)
    # Functions, classes, modules, exceptions and results that were not awaited have attributes too, but returning them
    # is a mistake.
    if hasattr(value, "__dict__") and not (
        callable(value) or inspect.isawaitable(value) or isinstance(value, (types.ModuleType, BaseException))
    ):
        # without the state of SQLAlchemy
        return {name: item for name, item in vars(value).items() if not name.startswith("_sa_")}
    raise TypeError(
        f"the answer has a {type(value).__name__}, which JSON cannot hold: return plain data, text, "
        "bytes or a Starlette response"
    )


_CONVERSIONS: list[tuple[tuple[type, ...], Callable[[Any], object]]] = [
    ((Mapping,), dict),
    ((set, frozenset, collections.deque, range, KeysView, ValuesView), list),
    ((bytes,), bytes.decode),
    ((decimal.Decimal,), float),
    ((uuid.UUID, pathlib.PurePath), str),
    ((ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network), str),
    ((re.Pattern,), lambda pattern: pattern.pattern),
    ((datetime.timedelta,), datetime.timedelta.total_seconds),
    ((enum.Enum,), lambda member: member.value),
    ((datetime.date, datetime.time), lambda moment: moment.isoformat()),
]

_SCALARS = (str, int, float, type(None))


def _all_plain(value: Any) -> Any:
    """Applies `_plain` throughout a value, including the keys of its dicts."""
    if isinstance(value, _SCALARS):
        return value
    if isinstance(value, dict):
        return {
            key if isinstance(key, (tuple, *_SCALARS)) else _plain(key): _all_plain(item) for key, item in value.items()
        }
    return [_all_plain(item) for item in value] if isinstance(value, (list, tuple)) else _all_plain(_plain(value))


_encoder = json.JSONEncoder(separators=(",", ":"), default=_plain)


def _encode(value: object) -> str:
    try:
        return _encoder.encode(value)
    except TypeError:  # The encoder does not pass keys to `_plain`.
        return _encoder.encode(_all_plain(value))


async def respond(exchange: Exchange, result: Any) -> None:
    """Answers with what a callable has returned."""
    if inspect.isgenerator(result):
        result = StreamingResponse(result, media_type="text/plain")
    if inspect.isasyncgen(result):
        async with contextlib.aclosing(result):
            await StreamingResponse(result, media_type="text/plain")(exchange.scope, exchange.receive, exchange.send)
    elif isinstance(result, Response):
        await result(exchange.scope, exchange.receive, exchange.send)
    elif isinstance(result, str):
        await exchange.answer(200, PLAIN_TEXT, result.encode())
    elif result is None or isinstance(result, bytes):
        await exchange.answer(200, b"text/plain", result or b"")
    else:
        await exchange.answer(200, b"application/json", _encode(result).encode())
