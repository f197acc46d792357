"""Finds out from the log whether a Delta Lake table has changed since an earlier version."""

from __future__ import annotations

import json
from collections.abc import Hashable, Iterator
from typing import Any, NamedTuple

from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.versions import TableRead, main_if, place_of


class DeltaState(NamedTuple):
    """A version of a table. ``layout`` has its schema and its partition columns."""

    table_id: str
    version: int
    layout: str

    @classmethod
    def of(cls, table: Any) -> DeltaState:
        """Describes a loaded table."""
        metadata = table.metadata()
        layout = json.dumps([json.loads(table.schema().to_json()), metadata.partition_columns], sort_keys=True)
        return cls(str(metadata.id), table.version(), layout)


def place(folder: DeltaFolder) -> Hashable:
    """Returns `TableRead.place` for a table."""
    return place_of("delta", folder.uri, folder.storage_options)


def read_of(folder: DeltaFolder, table: Any, is_chosen: bool) -> TableRead:
    """Describes the version that a reader has loaded. With ``is_chosen``, the program has given its number."""
    # The next commit is cheaper to find than the latest version, but it may have expired.
    is_latest = not is_chosen or (
        not folder.handler().get_file_info([_log_path(table.version() + 1)])[0].is_file
        and folder.table().version() == table.version()
    )
    return TableRead(place(folder), DeltaState.of(table), main_if(is_latest))


def is_unchanged(folder: DeltaFolder, then: DeltaState, now: DeltaState) -> bool:
    """Reports whether two versions are known to have the same rows and layout. A compaction changes neither."""
    if (then.table_id, then.layout) != (now.table_id, now.layout) or now.version < then.version:
        return False
    try:
        return not any(
            action[kind].get("dataChange", True)
            for action in _actions(folder, then.version, now.version)
            for kind in action.keys() & {"add", "remove"}
        )
    except FileNotFoundError:  # That part of the log has expired.
        return False


def _actions(folder: DeltaFolder, after: int, last: int) -> Iterator[dict[str, Any]]:
    """Yields the actions of some commits."""
    for version in range(after + 1, last + 1):
        with folder.handler().open_input_file(_log_path(version)) as stream:
            lines = stream.read().splitlines()
        yield from map(json.loads, filter(bytes.strip, lines))


def _log_path(version: int) -> str:
    return f"_delta_log/{version:020}.json"
