"""Helpers that test a trainable before you use it in an experiment."""

import tempfile

import mobula
from mobula.air._metrics import Metrics
from mobula.tune._trainable import Trainable

__all__ = ["validate_save_restore"]


def validate_save_restore(trainable_cls: type[Trainable], config: Metrics | None = None, num_gpus: float = 0) -> bool:
    """Tests in a worker that one instance can train and save, and that a new instance can restore and continue.

    Returns True, or raises their error.
    """
    mobula.get(mobula.remote(_save_and_restore).options(num_gpus=num_gpus).remote(trainable_cls, config))
    return True


def _save_and_restore(trainable_cls: type[Trainable], config: Metrics | None) -> None:
    with tempfile.TemporaryDirectory() as directory:
        first = trainable_cls(config)
        try:
            first.train()
            first.save(directory)
        finally:
            first.stop()
        second = trainable_cls(config)
        try:
            second.restore(directory)
            second.train()
        finally:
            second.stop()
