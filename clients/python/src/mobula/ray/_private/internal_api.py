"""Ray's ``ray._private.internal_api``, with the summary of the objects in memory."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from mobula._gen import state_pb2
from mobula._program.cluster import Addresses
from mobula._program.state import LIMIT_MAX, Listing, check_address
from mobula._session.ask import ask_state

__all__ = ["memory_summary"]

_UNITS = {"B": 1, "KB": 10**3, "MB": 10**6, "GB": 10**9}
_GROUPS: dict[str, tuple[str, Callable[[Any, Addresses], str]]] = {
    "NODE_ADDRESS": ("node address", lambda o, addresses: addresses.of(o.node_id)),
    "STACK_TRACE": ("stack trace", lambda o, _: o.call_site or "(unknown)"),
}
_ORDERS: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "OBJECT_SIZE": ("object size", lambda row: -row[0].size_bytes),
    "PID": ("pid", lambda row: row[1].pid if row[1] is not None else 0),
    "REFERENCE_TYPE": ("reference type", lambda row: _kind(*row)),
}
_COLUMNS = ("IP Address", "PID", "Type", "Call Site", "Status", "Size", "Reference Type", "Object Ref")


def memory_summary(
    address: str | None = None,
    group_by: str = "NODE_ADDRESS",
    sort_by: str = "OBJECT_SIZE",
    units: str = "B",
    line_wrap: bool = True,
    stats_only: bool = False,
    num_entries: int | None = None,
) -> str:
    """Returns a table of the objects with their holders and call sites, followed by the usage of the object store.

    Args:
        address: the address of this program's own cluster. It is optional.
        group_by: "NODE_ADDRESS" or "STACK_TRACE", which is the line of the program that made an object.
        sort_by: "OBJECT_SIZE", "PID" or "REFERENCE_TYPE".
        units: "B", "KB", "MB" or "GB".
        line_wrap: has no effect, because each object has one line.
        stats_only: whether to leave the objects out.
        num_entries: the maximum number of rows in a group. The table covers the 10,000 largest objects.
    """
    check_address(address)
    if group_by not in _GROUPS or sort_by not in _ORDERS or units not in _UNITS:
        raise ValueError(
            f"group_by must be one of {list(_GROUPS)}, sort_by one of {list(_ORDERS)}, and units one of {list(_UNITS)}"
        )
    del line_wrap
    return ("" if stats_only else _tables(group_by, sort_by, units, num_entries)) + _store()


def _tables(group_by: str, sort_by: str, units: str, most: int | None) -> str:
    (group_name, group_of) = _GROUPS[group_by]
    (order_name, order) = _ORDERS[sort_by]
    addresses = Addresses()
    groups: dict[str, list[tuple[Any, Any]]] = {}
    for o in Listing(None, None, LIMIT_MAX, 30).ask("ListObjects", "objects"):
        groups.setdefault(group_of(o, addresses), []).extend((o, holder) for holder in (o.holders or [None]))
    out = (
        f"Grouping by {group_name}...        Sorting by {order_name}... "
        f"       Display {most or 'all'} entries per group...\n\n\n"
    )
    for name, rows in groups.items():
        size = sum({o.object_id: o.size_bytes for o, _ in rows}.values())
        kinds = [_kind(*row) for row in rows]
        summary = {"Mem Used by Objects": f"{size / _UNITS[units]:g} {units}"} | {
            title: str(kinds.count(kind))
            for title, kind in (
                ("Local References", "LOCAL_REFERENCE"),
                ("Pinned", "PINNED_IN_MEMORY"),
                ("Used by task", "USED_BY_PENDING_TASK"),
            )
        }
        lines = [
            (
                addresses.of(o.node_id),
                str(h.pid) if h else "-",
                ("Worker" if h.worker else "Driver") if h else "Node",
                o.call_site or "-",
                state_pb2.ObjectState.Name(o.state).removeprefix("OBJECT_STATE_"),
                f"{o.size_bytes / _UNITS[units]:g} {units}" if o.state != state_pb2.OBJECT_STATE_PENDING else "?",
                _kind(o, h),
                o.object_id.hex(),
            )
            for o, h in sorted(rows, key=order)[:most]
        ]
        out += f"--- Summary for {group_name}: {name} ---\n{_table(tuple(summary), [tuple(summary.values())])}\n"
        out += f"--- Object references for {group_name}: {name} ---\n{_table(_COLUMNS, lines)}\n"
    return out


def _kind(o: Any, holder: Any) -> str:
    """Returns the reference type of an object, as Ray names it."""
    if holder is None:
        return "USED_BY_PENDING_TASK"
    return "PINNED_IN_MEMORY" if o.pins else "LOCAL_REFERENCE"


def _table(titles: tuple[str, ...], rows: Sequence[tuple[str, ...]]) -> str:
    widths = [max(map(len, column)) for column in zip(titles, *rows, strict=True)]
    return "".join(
        "  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip() + "\n"
        for row in (titles, *rows)
    )


def _store() -> str:
    store = ask_state("GetStatus", state_pb2.GetStatusRequest()).node.store
    full = 100 * store.used_bytes / max(1, store.capacity_bytes)
    return (
        "--- Aggregate object store stats across all nodes ---\n"
        f"Plasma memory usage {store.used_bytes >> 20} MiB, {store.objects} objects, {full:.2f}% full, "
        f"{100 * store.object_bytes / max(1, store.capacity_bytes):.2f}% needed\n"
    )
