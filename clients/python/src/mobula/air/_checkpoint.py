"""A checkpoint is a directory."""

from __future__ import annotations

import contextlib
import json
import os
import pickle
import shutil
import tempfile
import weakref
from collections.abc import Iterator, Mapping
from typing import Any, Self

from mobula._library_api import pickling
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath, local_path, write_whole

METADATA_FILE = ".metadata.json"
DICT_FILE = "dict_checkpoint.pkl"
"""The file of a checkpoint that was given as a dict."""


class Checkpoint:
    """Refers to a directory with training state. ``report`` copies the directory to the run's storage.

    Args:
        path: a local directory, a URI such as ``s3://bucket/folder``, or a path within ``filesystem``.
        filesystem: a ``pyarrow.fs.FileSystem``. By default, the path determines it.

    Examples:
        >>> from pathlib import Path
        >>> from mobula.train import Checkpoint
        >>> Path("state").mkdir()
        >>> _ = Path("state", "epoch").write_text("3")
        >>> checkpoint = Checkpoint.from_directory("state")
        >>> with checkpoint.as_directory() as directory:
        ...     print(Path(directory, "epoch").read_text())
        3
    """

    _filesystem: Any = None  # It is None for a local checkpoint.

    def __init__(self, path: StrPath, filesystem: object = None) -> None:
        location = locate(path, filesystem)
        self.path = location.path
        if location.remote:
            self._filesystem = location.filesystem

    @property
    def location(self) -> Location:
        """The path together with its file system."""
        return locate(self.path, self._filesystem)

    @property
    def filesystem(self) -> Any:
        """The ``pyarrow.fs.FileSystem`` that contains ``path``, or None if pyarrow is not installed."""
        return self.location.arrow_filesystem()

    @filesystem.setter
    def filesystem(self, filesystem: object) -> None:
        self._filesystem = filesystem

    @classmethod
    def from_directory(cls, path: StrPath) -> Self:
        """Returns a checkpoint that refers to this directory. Nothing is copied."""
        return cls(path)

    @classmethod
    def from_dict(cls, data: Mapping[str, object]) -> Self:
        """Returns a checkpoint that contains a pickled dict.

        It is in a temporary directory that lasts as long as the returned object.

        Examples:
            >>> from mobula.train import Checkpoint
            >>> Checkpoint.from_dict({"epoch": 3}).to_dict()
            {'epoch': 3}
        """
        checkpoint = cls(tempfile.mkdtemp(prefix="checkpoint_"))
        weakref.finalize(checkpoint, shutil.rmtree, checkpoint.path, ignore_errors=True)
        write_whole(os.path.join(checkpoint.path, DICT_FILE), pickling.dumps(data))
        return checkpoint

    def to_dict(self) -> Metrics:
        """Returns the dict from which the checkpoint was created. Raises ValueError if its file is truncated."""
        with (self._directory() / DICT_FILE).open() as file:
            try:
                data: Metrics = pickle.load(file)
            except (EOFError, pickle.UnpicklingError) as e:
                raise ValueError(f"the checkpoint {self.path} is truncated or corrupt: {e}") from e
        return data

    @contextlib.contextmanager
    def as_directory(self) -> Iterator[str]:
        """Returns a context manager for a local directory, which you must not modify.

        A remote checkpoint is downloaded, and the copy is deleted on exit.
        """
        with self._directory().reading() as directory:
            yield directory

    def to_directory(self, path: StrPath | None = None) -> str:
        """Copies the files into ``path``, or into a new temporary directory, and returns the directory.

        Examples:
            >>> import os
            >>> from mobula.train import Checkpoint
            >>> os.listdir(Checkpoint.from_dict({"epoch": 3}).to_directory("copy"))
            ['dict_checkpoint.pkl']
        """
        source = self._directory()
        target = tempfile.mkdtemp(prefix="checkpoint_") if path is None else local_path(path)
        if locate(target) != source:
            source.copy_to(locate(target))
        return target

    def get_metadata(self) -> Metrics:
        """Returns what ``set_metadata`` stored, or an empty dict."""
        try:
            return dict(json.loads((self.location / METADATA_FILE).read()))
        except FileNotFoundError:
            return {}

    def set_metadata(self, metadata: Mapping[str, object]) -> None:
        """Stores a dict with the checkpoint, as JSON.

        Examples:
            >>> from mobula.train import Checkpoint
            >>> checkpoint = Checkpoint.from_dict({"epoch": 3})
            >>> checkpoint.set_metadata({"dataset": "digits"})
            >>> checkpoint.get_metadata()
            {'dataset': 'digits'}
        """
        (self._directory() / METADATA_FILE).write(json.dumps(dict(metadata)).encode())

    def update_metadata(self, metadata: Mapping[str, object]) -> None:
        """Merges a dict into the stored metadata."""
        self.set_metadata({**self.get_metadata(), **metadata})

    def _directory(self) -> Location:
        location = self.location
        if not location.is_dir():
            raise FileNotFoundError(
                f"the checkpoint {location} is not a directory{'' if location.remote else ' on this machine'}"
            )
        return location

    def __fspath__(self) -> str:
        if self.location.remote:
            raise TypeError(
                f"the checkpoint {self.location} is not on this machine: use as_directory() or to_directory()"
            )
        return self.path

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Checkpoint) and self.location == other.location

    def __hash__(self) -> int:
        return hash(self.path)

    def __repr__(self) -> str:
        return f"Checkpoint(filesystem={getattr(self._filesystem, 'type_name', 'local')}, path={self.path})"


def checkpoint_at(location: Location) -> Checkpoint:
    """Returns the checkpoint at a location in the storage."""
    return Checkpoint(location.path, location.filesystem)
