"""Code that the checkpoints of torch, XGBoost and LightGBM share."""

from __future__ import annotations

import os
import pickle
import shutil
import tempfile
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, ClassVar, Self

from mobula._library_api import pickling
from mobula.air import Checkpoint
from mobula.air._storage import StrPath, local_path

if TYPE_CHECKING:
    from mobula.data import Preprocessor

_PREPROCESSOR_KEY = "preprocessor_pkl"
"""The entry of the metadata that has the pickled preprocessor in hexadecimal, as in Ray's checkpoints."""


class ModelCheckpoint(Checkpoint):
    """A checkpoint with one file for a model, and optionally the preprocessor of the model's input."""

    MODEL_FILENAME: ClassVar[str]

    @classmethod
    def _create(
        cls, save: Callable[[str], object], preprocessor: Preprocessor | None, path: StrPath | None = None
    ) -> Self:
        """Returns a checkpoint whose file ``save`` writes.

        Without a path, the directory lasts as long as the returned object.
        """
        checkpoint = cls(tempfile.mkdtemp(prefix="checkpoint_") if path is None else local_path(path))
        if path is None:
            weakref.finalize(checkpoint, shutil.rmtree, checkpoint.path, ignore_errors=True)
        os.makedirs(checkpoint.path, exist_ok=True)
        save(os.path.join(checkpoint.path, cls.MODEL_FILENAME))
        if preprocessor is not None:
            checkpoint.set_preprocessor(preprocessor)
        return checkpoint

    def set_preprocessor(self, preprocessor: Preprocessor) -> None:
        """Stores a preprocessor in the metadata."""
        self.update_metadata({_PREPROCESSOR_KEY: pickling.dumps(preprocessor).hex()})

    def get_preprocessor(self) -> Preprocessor | None:
        """Returns the stored preprocessor. It reads a pickle, so the checkpoint must be trusted."""
        stored = self.get_metadata().get(_PREPROCESSOR_KEY)
        return None if stored is None else pickle.loads(bytes.fromhex(stored))
