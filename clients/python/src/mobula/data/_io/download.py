"""Reading the files that the values of a column name."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Column
from mobula.data._io import copied
from mobula.data._io.paths import Places
from mobula.data._lazy import pa

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

logger = logging.getLogger("mobula.data")

FILES_AT_ONCE = 16


def contents(paths: Column, filesystem: FileSystem | None, retried: Sequence[str]) -> Column:
    """Returns the bytes of the file at each path or URI. A null and a file that does not exist give null."""
    with ThreadPoolExecutor(FILES_AT_ONCE, "mobula-data-download") as threads:
        return pa.array(
            list(threads.map(partial(_read, Places(filesystem, retried)), columns.to_list(paths))), pa.binary()
        )


def _read(places: Places, given: str | None) -> bytes | None:
    if given is None:
        return None
    store, path = places.resolve(given)
    if store.is_local:
        path = copied.locate_unlisted(path)
    try:
        return store.read(path)
    except FileNotFoundError:
        logger.warning("download: there is no file %s, so its value is null", path)
        return None
