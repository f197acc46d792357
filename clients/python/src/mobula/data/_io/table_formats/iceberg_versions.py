"""The snapshots of an Iceberg table on which an overwrite or an upsert is based."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Any, NamedTuple

from mobula.data._io.table_formats.versions import READ_AGAIN, TableRead, place_of, reads_of


class IcebergState(NamedTuple):
    """A snapshot of a table. A table that was never written has none."""

    table_uuid: str
    snapshot_id: int | None

    @classmethod
    def of(cls, metadata: Any, branch: str) -> IcebergState:
        """Returns the latest snapshot of a branch."""
        return cls(str(metadata.table_uuid), getattr(metadata.snapshot_by_name(branch), "snapshot_id", None))


class _Read(NamedTuple):
    snapshot: IcebergState
    columns: tuple[tuple[int, str], ...]


def _place(metadata: Any) -> Hashable:
    return place_of("iceberg", metadata.location)


def read_of(scan: Any) -> TableRead:
    """Describes the snapshot that a scan reads."""
    metadata = scan.table_metadata
    state = IcebergState(str(metadata.table_uuid), getattr(scan.snapshot(), "snapshot_id", None))
    branches = [name for name in ("main", *metadata.refs) if IcebergState.of(metadata, name) == state]
    return TableRead(_place(metadata), _Read(state, _columns(metadata)), frozenset(branches))


def bases(metadata: Any, branch: str, reads: Iterable[TableRead]) -> list[tuple[IcebergState, ...]]:
    """Returns the snapshots that a write has seen: the one at its beginning, and those that each of its reads knows.

    The rows that the write removes must be those of one snapshot in each tuple.
    """
    now = IcebergState.of(metadata, branch)
    read = [_known_snapshots(each, branch) for each in reads_of(reads, _place(metadata), branch)]
    if now.snapshot_id is None:  # A program may drop the table that it has read, and create an empty one.
        read = [each for each in read if each[0].table_uuid == now.table_uuid]
    return list(dict.fromkeys([(now,), *read]))


def _known_snapshots(read: TableRead, branch: str) -> tuple[IcebergState, ...]:
    return tuple(each.snapshot for each in read.known_states(branch))


def record_overwrite(metadata: Any, branch: str, reads: Iterable[TableRead], snapshot_id: int) -> None:
    """Allows a later write from the same reads to replace a snapshot. ``metadata`` is from just before its commit."""
    parent = IcebergState.of(metadata, branch)
    for read in reads_of(reads, _place(metadata), branch):
        # An overwrite with a filter keeps the other rows, among which may be some that the read has not seen.
        known = _known_snapshots(read, branch)
        if parent.snapshot_id is None or any(is_unchanged(metadata, then, parent) for then in known):
            read.overwritten[branch] = read.state._replace(snapshot=IcebergState(parent.table_uuid, snapshot_id))


def _columns(metadata: Any) -> tuple[tuple[int, str], ...]:
    return tuple((field.field_id, field.name) for field in metadata.schema().fields)


def outdated_names(metadata: Any, branch: str, reads: Iterable[TableRead]) -> set[str]:
    """Returns the names of columns that were dropped or renamed after a read, unless a new column has that name."""
    now = {name: field_id for field_id, name in _columns(metadata)}
    states = [each.state for each in reads_of(reads, _place(metadata), branch)]
    return {
        name
        for each in states
        if each.snapshot.table_uuid == str(metadata.table_uuid)
        for field_id, name in each.columns
        if name not in now or (now[name] != field_id and now[name] in dict(each.columns))
    }


def is_unchanged(metadata: Any, then: IcebergState, now: IcebergState) -> bool:
    """Reports whether at most compactions lie between two snapshots."""
    snapshot_id = now.snapshot_id
    while snapshot_id is not None and snapshot_id != then.snapshot_id:
        snapshot = metadata.snapshot_by_id(snapshot_id)
        if snapshot is None or snapshot.summary is None or snapshot.summary.operation.value != "replace":
            return False
        snapshot_id = snapshot.parent_snapshot_id
    return then == IcebergState(now.table_uuid, snapshot_id)


def conflict(table: Any, what: str) -> Exception:
    """Returns the error for a write that would undo another program's change."""
    from pyiceberg.exceptions import ValidationException

    error: Exception = ValidationException(f"conflict: the table {'.'.join(table.name())} {what}. {READ_AGAIN}")
    return error
