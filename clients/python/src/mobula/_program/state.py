"""Queries the state API: paging, filters, and validation of arguments."""

from __future__ import annotations

import os
import warnings
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, TypeVar

from mobula._gen import state_pb2
from mobula._program.cluster import listing_limit
from mobula._program.context import get_runtime_context
from mobula._session.address import cluster_address
from mobula._session.ask import ask_state
from mobula._session.process import process
from mobula._session.shared_types import GetTimeout

if TYPE_CHECKING:
    from mobula.util.state.common import _Row

R = TypeVar("R", bound="_Row")
Filter = tuple[str, str, Any]

LIMIT = 100
LIMIT_MAX = 10_000
"""The most rows in one page, and the highest limit unless a variable raises it."""
SCAN_MAX = 100_000
"""The most rows to which filters are applied, unless the limit is higher."""
_LIMIT_VARIABLES = ("RAY_MAX_LIMIT_FROM_API_SERVER", "RAY_MAX_LIMIT_FROM_DATA_SOURCE")


class StateApiException(Exception):
    """The state could not be read, or the query is invalid."""


def call(method: str, request: Any, timeout: float) -> Any:
    """Calls a method of the node's state interface and returns its response."""
    try:
        return ask_state(
            method, request, timeout=timeout, refused=lambda e: StateApiException(e.message.removeprefix(f"{method}: "))
        )
    except GetTimeout:
        raise StateApiException(f"the node did not answer {method} within {timeout:g} s") from None


def highest_limit() -> int:
    """Returns the highest limit that the variables of this process or of any node allow.

    In a node, internal/listlimit reads them.
    """
    own = [int(text) for name in _LIMIT_VARIABLES if (text := os.environ.get(name, "")).isdecimal()]
    return max(LIMIT_MAX, listing_limit(), *own)


class Listing:
    """One query for a list, with its filters and its limit."""

    def __init__(
        self,
        address: str | None,
        filters: Sequence[Filter] | None,
        limit: int,
        timeout: float,
        raise_on_missing_output: bool = True,
    ) -> None:
        check_address(address)
        if limit < 1 or (limit > LIMIT_MAX and limit > highest_limit()):
            raise ValueError(
                f"limit must be between 1 and {highest_limit()}, not {limit}. {_LIMIT_VARIABLES[0]} raises the maximum."
            )
        self.filters = [(str(column).lower(), operator, value) for column, operator, value in filters or ()]
        self.limit = limit
        self.timeout = timeout
        self._strict = raise_on_missing_output

    def ask(
        self,
        method: str,
        field: str,
        ids: Sequence[str] = (),
        states: tuple[str, dict[int, str]] | None = None,
        most: int = 0,
    ) -> list[Any]:
        """Returns the rows of a list from all nodes, and fetches as many pages as needed.

        The node applies an equality filter on a column in
        ``ids``, or on the state. ``states`` has the request's state field and its values. `keep` applies all other
        filters to the fetched rows. If ``most`` is given, it replaces the limit.
        """
        request = getattr(state_pb2, f"{method}Request")()
        if method != "ListNodes":  # the control plane has all nodes
            request.scope = state_pb2.SCOPE_CLUSTER
        if method == "ListJobs":
            request.hide_internal = True
        for column, operator, value in self.filters:
            if operator == "=" and column in ids:
                binary = id_bytes(value, 20 if column == "object_id" else 16)
                if binary is None:
                    return []  # no row can have this id
                setattr(request, column, binary)
            elif operator == "=" and column == "state" and states is not None:
                name, names = states
                for number, state in names.items():
                    if str(value).upper() == state:
                        setattr(request, name, number)
        want = max(SCAN_MAX, self.limit) if self.filters else most or self.limit
        rows: list[Any] = []
        while True:
            request.limit = min(LIMIT_MAX, want - len(rows))
            page = call(method, request, self.timeout)
            rows += getattr(page, field)
            self.covers(page.coverage)
            if not page.next_page_token or len(rows) >= want:
                break
            request.page_token = page.next_page_token
        if self.filters and len(rows) >= want and page.total > len(rows):
            self._missing(f"the filters were applied to {len(rows)} of {page.total} rows: no more rows can be fetched")
        return rows

    def covers(self, coverage: state_pb2.Coverage) -> None:
        """Raises or warns if some nodes did not answer."""
        for node in coverage.missing:
            who = f"node {node.node_id.hex()}" if node.node_id else "the other nodes"
            self._missing(f"{who} did not answer: {node.reason}")

    def _missing(self, what: str) -> None:
        if self._strict:
            raise StateApiException(f"{what}; raise_on_missing_output=False returns the partial result")
        warnings.warn(what, stacklevel=4)

    def keep(self, rows: list[R], kind: type[R]) -> list[R]:
        """Returns the rows that pass the filters, up to the limit."""
        for name, operator, value in self.filters:
            if name not in kind.__dataclass_fields__:
                raise ValueError(
                    f"{kind.__name__} has no column {name!r}: it has {', '.join(kind.__dataclass_fields__)}"
                )
            if operator not in ("=", "!="):
                raise ValueError(f"a filter's operator must be '=' or '!=', not {operator!r}")
            if name in getattr(kind, "_UNFILLED", ()):
                warnings.warn(
                    f"Mobula has no values for the column {name!r}, so its filter is not reliable", stacklevel=3
                )
            rows = [row for row in rows if _equal(row[name], value) == (operator == "=")]
        return rows[: self.limit]


def _equal(have: Any, want: Any) -> bool:
    if isinstance(have, str) and isinstance(want, str):
        return have.lower() == want.lower()
    return bool(have == want) or str(have).lower() == str(want).lower()


def check_address(address: str | None) -> None:
    """Refuses the address of another cluster."""
    if address is not None and address != "auto" and not _is_own_cluster(address):
        raise ValueError("the state API reads only the cluster to which this program is connected: leave address out")


def _is_own_cluster(address: str) -> bool:
    if process.session is None or not address:
        return False
    own = (
        process.info.get("address"),
        process.session.address,
        process.info.get("webui_url"),
        get_runtime_context().gcs_address,
    )
    return cluster_address(address).removeprefix("http://") in own


def id_bytes(text: Any, size: int) -> bytes | None:
    """Parses an id in a filter. Returns None if it is not a valid id of this size."""
    try:
        binary = bytes.fromhex(text)
    except (TypeError, ValueError):
        return None
    return binary if len(binary) == size else None


def parse_id(what: str, text: str) -> str:
    """Returns an id in lower case. Raises StateApiException if it is not hexadecimal."""
    try:
        return bytes.fromhex(text).hex()
    except (TypeError, ValueError):
        raise StateApiException(f"the id of {what} must be hexadecimal, not {text!r}") from None
