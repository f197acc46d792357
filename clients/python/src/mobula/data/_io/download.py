"""Reading the files that the values of a column name."""

from __future__ import annotations

import logging
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Column
from mobula.data._io import copied
from mobula.data._io.paths import resolve
from mobula.data._lazy import pa

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem

logger = logging.getLogger("mobula.data")

FILES_AT_ONCE = 16


def contents(paths: Column, filesystem: FileSystem | None) -> Column:
    """Returns the bytes of the file at each path or URI. A null and a file that does not exist give null."""
    with ThreadPoolExecutor(FILES_AT_ONCE, "mobula-data-download") as threads:
        return pa.array(list(threads.map(partial(_read, filesystem), columns.to_list(paths))), pa.binary())


def _read(filesystem: FileSystem | None, given: str | None) -> bytes | None:
    if given is None:
        return None
    system, path = resolve(given, filesystem)
    if system.type_name == "local":
        path = copied.locate_unlisted(path)
    try:
        with system.open_input_stream(path, compression=None) as stream:
            return bytes(stream.read())
    except FileNotFoundError:
        logger.warning("download: there is no file %s, so its value is null", path)
        return None
