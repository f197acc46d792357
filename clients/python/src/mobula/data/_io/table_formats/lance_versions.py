"""Finds out how a Lance dataset has changed since an earlier version."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from mobula.data._io.table_formats import lance_blobs
from mobula.data._io.table_formats.versions import TableRead, main_if, place_of


class LanceState(NamedTuple):
    """A version of a dataset, with a hash of its columns and its files. The names of data files are unique."""

    version: int
    content: bytes

    @classmethod
    def of(cls, dataset: Any) -> LanceState:
        """Describes an open dataset."""
        content = hashlib.sha256(ascii([(each.name, str(each.type)) for each in dataset.schema]).encode())
        for fragment in dataset.get_fragments():
            content.update(json.dumps(fragment.metadata.to_json(), sort_keys=True, default=ascii).encode())
        return cls(dataset.version, content.digest())


def read_of(dataset: Any, uri: str, storage_options: Mapping[str, str] | None, is_chosen: bool) -> TableRead:
    """Describes the version that a reader has opened. With ``is_chosen``, the program has given its number or tag."""
    is_latest = not is_chosen or dataset.version == dataset.latest_version
    place = place_of("lance", uri, storage_options)
    return TableRead(place, LanceState.of(dataset), main_if(is_latest), lance_blobs.names(dataset.schema))


def is_unchanged(then: LanceState, dataset: Any) -> bool:
    """Reports whether a dataset is known to have the rows and columns of a version. A compaction changes neither."""
    content = then.content
    if LanceState.of(dataset).content == content:
        return True
    try:
        if dataset.version <= then.version or LanceState.of(dataset.checkout_version(then.version)).content != content:
            return False
        for version, operation in _history(dataset, then.version):
            before, content = content, LanceState.of(version).content
            if content != before and operation != "Rewrite":
                return False
    except (OSError, ValueError):  # A version was cleaned up.
        return False
    return True


def current_names(first: Any, dataset: Any) -> dict[str, str | None]:
    """Returns the new name of each column of an earlier version that is known to be renamed, or None if it was dropped.

    A field keeps its id when it is renamed. But an id may be used again after a drop, and an overwrite assigns all ids.
    """
    alive = {field.id(): field.name() for field in first.lance_schema.fields()}
    now = {field.id(): field.name() for field in dataset.lance_schema.fields()}
    if alive.items() <= now.items() or dataset.version <= first.version:
        return {}
    try:
        if LanceState.of(dataset.checkout_version(first.version)) != LanceState.of(first):
            return {}
        for version, operation in _history(dataset, first.version):
            if operation in ("Overwrite", "Restore", None):
                return {}
            ids = {field.id() for field in version.lance_schema.fields()}
            alive = {each: name for each, name in alive.items() if each in ids}
    except (OSError, ValueError):  # A version was cleaned up.
        return {}
    renamed = {name: now[each] for each, name in alive.items()}
    others = set(now.values()) - set(renamed.values())  # A cast gives a column a new id.
    return {name: renamed.get(name) for name in first.schema.names if name in renamed or name not in others}


def _history(dataset: Any, after: int) -> Iterator[tuple[Any, str | None]]:
    """Yields each later version with the name of the operation that has made it, if that is known."""
    for number in range(after + 1, dataset.version + 1):
        transaction = dataset.read_transaction(number)
        yield dataset.checkout_version(number), transaction and type(transaction.operation).__name__
