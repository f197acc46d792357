"""Small files that are replaced atomically.

A reader finds the old content or the new, even if the program is killed meanwhile.

S3 and GCS show an object only once it is complete. Elsewhere the content is written under a temporary name, and then
renamed.

Azure can do neither: it refuses a rename, and Arrow empties a blob when it opens it. There each file has a hidden spare
copy. The two are never written at the same time, and a reader that finds the file empty reads the spare copy.
"""

from __future__ import annotations

import contextlib
import io
import os
import posixpath

from mobula._library_api.disk import sync
from mobula._storage.store import Store

_ATOMIC_UPLOADS = ("s3", "gcs")
_SPARE = ".mobula-spare"


def is_spare(name: str) -> bool:
    """Reports whether a file is the spare copy of another, and so is left out of listings."""
    return name.endswith(_SPARE)


def _spare(path: str) -> str:
    folder, name = posixpath.split(path)
    return posixpath.join(folder, f".{name}{_SPARE}")


def read(store: Store, path: str) -> bytes:
    """Returns the content of a file. Raises FileNotFoundError."""
    data = store.read(path)
    if not data and store.service not in _ATOMIC_UPLOADS:
        with contextlib.suppress(FileNotFoundError):
            return store.read(_spare(path))
    return data


def write(store: Store, path: str, data: bytes) -> None:
    """Creates or replaces a file. A local file then survives a power cut."""
    if store.service in _ATOMIC_UPLOADS:
        store.upload(lambda: io.BytesIO(data), path)
    elif store.service == "abfs" or not _write_and_rename(store, path, data):
        _write_with_spare(store, path, data)


def _write_and_rename(store: Store, path: str, data: bytes) -> bool:
    temporary = f"{path}.{os.urandom(4).hex()}.tmp"
    store.upload(lambda: io.BytesIO(data), temporary)
    if store.is_local:
        sync([temporary])
    if not store.rename(temporary, path):
        store.delete_file(temporary)
        return False
    if store.is_local:
        sync([os.path.dirname(path)])
    return True


def _write_with_spare(store: Store, path: str, data: bytes) -> None:
    if not data:
        store.delete_file(_spare(path))
        targets = [path]
    elif (info := store.info(path)).is_file and not info.size:  # Only the spare copy has the old content.
        targets = [path, _spare(path)]
    else:
        targets = [_spare(path), path]
    for target in targets:
        store.upload(lambda: io.BytesIO(data), target)


def delete(store: Store, path: str) -> None:
    """Deletes a file if it exists."""
    store.delete_file(path)
    if not store.is_local and store.service not in _ATOMIC_UPLOADS:
        store.delete_file(_spare(path))
