"""The stored position of a stream, and which run may change it.

Each run has two files in the checkpoint's folder, which only that run writes. Their names start with an underscore, so
readers of files skip them.

- ``_NUMBER-TOKEN.claim`` is empty. The run with the greatest claim owns the checkpoint.
- ``_NUMBER-TOKEN.position`` has a line with the name and the version of the format, a line with the SHA-256 of the
  rest, and a `State` as JSON.

A run writes its claim before it reads the position, and lists the claims after each write of its own position. So if
two runs overlap, either the earlier run sees the new claim and fails, or the later run reads what the earlier wrote.
The position that counts is that of the greatest claim that has one. A run deletes the files of earlier runs once it has
stored its own position.

The empty file ``_started`` shows that a position was stored. Without it, a lost position would look like a first run
that has died after its claim, and the stream would silently start again.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from mobula._library_api import whole_files
from mobula._library_api.disk import sync_folders
from mobula._library_api.storage import Store
from mobula.data._errors import StreamCorruptError, StreamMismatchError, StreamTakenOverError

FORMAT_VERSION = 1
_HEADING = re.compile(rb"mobula-data-stream ([1-9]\d{0,8})")
_STARTED = "_started"
_NAME = re.compile(r"(_\d{10}-[0-9a-f]{16})\.(.+)")


@dataclass(frozen=True, slots=True)
class State:
    """How far a stream has come.

    Attributes:
        source: the identity of the feed.
        batch_id: the id of the first batch that is not committed.
        position: the feed's position after the open batch, or after the last commit if no batch is open.
        open_range: the input of the batch ``batch_id``, if that batch has started.
    """

    stream_id: str
    source: str
    batch_id: int
    position: Any
    open_range: Any = None


def _encode(state: State) -> bytes:
    body = json.dumps({name: getattr(state, name) for name in state.__dataclass_fields__}).encode() + b"\n"
    return b"mobula-data-stream %d\n%s\n%s" % (FORMAT_VERSION, hashlib.sha256(body).hexdigest().encode(), body)


def _decode(content: bytes, path: str) -> State:
    first, _, rest = content.partition(b"\n")
    checksum, _, body = rest.partition(b"\n")
    if (heading := _HEADING.fullmatch(first)) and int(heading[1]) > FORMAT_VERSION:
        raise StreamMismatchError(
            f"{path} has format {int(heading[1])}, but this version of Mobula reads formats up to {FORMAT_VERSION}: "
            "upgrade Mobula"
        )
    if heading and checksum == hashlib.sha256(body).hexdigest().encode():
        with contextlib.suppress(TypeError, ValueError):
            return State(**json.loads(body))
    raise StreamCorruptError(
        f"the stream's position in {path} is truncated or corrupt. Restore the file, or start again with a new "
        "checkpoint_path and an empty sink"
    )


class Checkpoint:
    """The folder with the position of a stream, as one run uses it."""

    def __init__(self, store: Store, folder: str) -> None:
        self._store = store
        self._folder = folder
        self._run = ""

    def _runs(self, ending: str) -> list[str]:
        """Returns the runs that have a file with this ending, latest first."""
        names = (_NAME.fullmatch(info.base_name) for info in self._store.listing(self._folder))
        return sorted({name[1] for name in names if name and name[2] == ending}, reverse=True)

    def _read(self) -> State | None:
        # The claims are listed instead of the positions, because a listing may miss a file that is being replaced.
        # A position whose claim was lost still counts.
        for run in sorted({*self._runs("claim"), *self._runs("position")}, reverse=True):
            path = f"{self._folder}/{run}.position"
            with contextlib.suppress(FileNotFoundError):
                return _decode(whole_files.read(self._store, path), path)
        return None

    def _check_source(self, state: State | None, source: str) -> None:
        if state is not None and state.source != source:
            raise StreamMismatchError(
                f"the checkpoint {self._folder} belongs to a stream of {state.source}, but this stream reads {source}: "
                "give each stream its own checkpoint_path"
            )

    def take_over(self, source: str, initial_position: Callable[[], Any]) -> State:
        """Makes this run the owner, and returns the stored state or that of a new stream."""
        self._check_source(self._read(), source)  # A run that cannot use the checkpoint must not stop its owner.
        if self._store.service not in ("s3", "gcs"):
            self._store.make_folder(self._folder)
        if self._store.is_local:
            sync_folders([self._folder])
        number = max((int(run[1:11]) for run in self._runs("claim") + self._runs("position")), default=0)
        self._run = f"_{number + 1:010}-{os.urandom(8).hex()}"
        whole_files.write(self._store, f"{self._folder}/{self._run}.claim", b"")
        state = self._read()
        self._check_source(state, source)
        self.check_owner()  # Otherwise a later run may have deleted the position that this run should have read.
        has_started = any(info.base_name == _STARTED for info in self._store.listing(self._folder))
        if state is None and has_started:
            self.check_owner()  # A later run may have started the stream just now.
            raise StreamCorruptError(
                f"the stream's position, a file that ends in .position, is missing from {self._folder}. Restore the "
                "file, or start again with a new checkpoint_path and an empty sink"
            )
        state = state or State(os.urandom(16).hex(), source, 0, initial_position())
        self.save(state)
        if not has_started:
            whole_files.write(self._store, f"{self._folder}/{_STARTED}", b"")
        for info in self._store.listing(self._folder):
            if (name := _NAME.fullmatch(info.base_name)) and name[1] < self._run:
                whole_files.delete(self._store, info.path)
        return state

    def check_owner(self) -> None:
        """Raises StreamTakenOverError if another run has opened the checkpoint since this run did."""
        if self._runs("claim")[:1] != [self._run]:
            raise StreamTakenOverError(
                f"another run has taken over or deleted the checkpoint {self._folder}, so this run stops. "
                "Only one run may use a checkpoint at a time"
            )

    def save(self, state: State) -> None:
        """Stores a state. If it raises an exception, the next run may read this state or the previous one."""
        try:
            whole_files.write(self._store, f"{self._folder}/{self._run}.position", _encode(state))
        except OSError:
            self.check_owner()  # A later run deletes this run's temporary file.
            raise
        self.check_owner()
