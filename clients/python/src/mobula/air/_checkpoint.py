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
from typing import Self

import cloudpickle

from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath, local_path, write_whole

_METADATA = ".metadata.json"
DICT_FILE = "dict_checkpoint.pkl"
"""The file of a checkpoint that was given as a dict."""


class Checkpoint:
    """Refers to a directory with the state of a training. ``report`` copies it to where the results of the run are."""

    filesystem = None

    def __init__(self, path: StrPath, filesystem: object = None) -> None:
        if filesystem is not None and getattr(filesystem, "type_name", None) != "local":
            raise ValueError("a checkpoint is a directory: mount the storage and give its path instead of a filesystem")
        self.path = local_path(path)

    @classmethod
    def from_directory(cls, path: StrPath) -> Self:
        """Returns the checkpoint that is this directory. Nothing is copied."""
        return cls(path)

    @classmethod
    def from_dict(cls, data: Mapping[str, object]) -> Self:
        """Returns a checkpoint that holds a dict, in a temporary directory that lasts as long as the returned object."""
        checkpoint = cls(tempfile.mkdtemp(prefix="checkpoint_"))
        weakref.finalize(checkpoint, shutil.rmtree, checkpoint.path, ignore_errors=True)
        write_whole(os.path.join(checkpoint.path, DICT_FILE), cloudpickle.dumps(data))
        return checkpoint

    def to_dict(self) -> Metrics:
        """Returns the dict that the checkpoint was made from. Raises ValueError if its file was cut off."""
        with open(os.path.join(self._directory(), DICT_FILE), "rb") as file:
            try:
                data: Metrics = pickle.load(file)
            except (EOFError, pickle.UnpicklingError) as e:
                raise ValueError(f"the checkpoint {self.path} is cut off or damaged: {e}") from e
        return data

    @contextlib.contextmanager
    def as_directory(self) -> Iterator[str]:
        """Gives the directory, to be read only."""
        yield self._directory()

    def to_directory(self, path: StrPath | None = None) -> str:
        """Copies the files into path, or into a new temporary directory, and returns that."""
        source = self._directory()
        target = tempfile.mkdtemp(prefix="checkpoint_") if path is None else local_path(path)
        if target != source:
            shutil.copytree(source, target, dirs_exist_ok=True)
        return target

    def get_metadata(self) -> Metrics:
        """Returns what ``set_metadata`` stored, or an empty dict."""
        try:
            with open(os.path.join(self.path, _METADATA), "rb") as file:
                return dict(json.load(file))
        except FileNotFoundError:
            return {}

    def set_metadata(self, metadata: Mapping[str, object]) -> None:
        """Stores a dict with the checkpoint, as JSON."""
        write_whole(os.path.join(self._directory(), _METADATA), json.dumps(dict(metadata)).encode())

    def update_metadata(self, metadata: Mapping[str, object]) -> None:
        """Adds to the stored dict."""
        self.set_metadata({**self.get_metadata(), **metadata})

    def _directory(self) -> str:
        if not os.path.isdir(self.path):
            raise FileNotFoundError(f"the checkpoint {self.path} is not a directory on this machine")
        return self.path

    def __fspath__(self) -> str:
        return self.path

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Checkpoint) and self.path == other.path

    def __hash__(self) -> int:
        return hash(self.path)

    def __repr__(self) -> str:
        return f"Checkpoint(filesystem=local, path={self.path})"
