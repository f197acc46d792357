"""Runs the Trainer of Hugging Face's transformers in the training function of a TorchTrainer."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any

import transformers
from torch.utils.data import DataLoader, IterableDataset

from mobula._library_api.ray_options import ray_keywords
from mobula.air import Checkpoint, get_context
from mobula.train._session import barrier, report

__all__ = ["RayTrainReportCallback", "prepare_trainer"]


class RayTrainReportCallback(transformers.TrainerCallback):
    """Whenever the Trainer saves, reports that checkpoint with the latest value of everything that it has logged."""

    CHECKPOINT_NAME = "checkpoint"

    @ray_keywords(refuse_others=True)
    def __init__(self) -> None:
        super().__init__()

    def on_save(
        self, args: transformers.TrainingArguments, state: transformers.TrainerState, control: object, **kwargs: object
    ) -> None:
        """Reports the checkpoint."""
        metrics = {name: value for logged in state.log_history for name, value in logged.items()}
        saved = os.path.abspath(os.path.join(args.output_dir or "", f"checkpoint-{state.global_step}"))
        barrier()  # After this, every rank has written its part.
        if get_context().local_rank != 0 or not os.path.isdir(saved):
            report(metrics)
            return
        with tempfile.TemporaryDirectory() as directory:
            # report follows symbolic links when it copies.
            os.symlink(saved, os.path.join(directory, self.CHECKPOINT_NAME))
            report(metrics, Checkpoint(directory))


class _Batches(IterableDataset):
    def __init__(self, batches: Iterable[object]) -> None:
        self._batches = batches

    def __iter__(self) -> Iterator[object]:
        return iter(self._batches)


def _loader(dataset: Any) -> DataLoader[Any] | None:
    """Returns a loader for the result of ``iter_torch_batches``, which is already batched and divided.

    It returns None for any other dataset.
    """
    return (
        DataLoader(_Batches(dataset), batch_size=None) if type(dataset).__module__.startswith("mobula.data") else None
    )


def prepare_trainer(trainer: transformers.Trainer) -> transformers.Trainer:
    """Lets the trainer take Mobula's datasets, and returns the trainer.

    Its train_dataset and eval_dataset may then be ``get_dataset_shard(name).iter_torch_batches()``.
    """
    usual_train = trainer.get_train_dataloader
    usual_eval = trainer.get_eval_dataloader

    def get_train_dataloader() -> DataLoader[Any]:
        loader = _loader(trainer.train_dataset)
        return usual_train() if loader is None else loader

    def get_eval_dataloader(eval_dataset: Any = None) -> DataLoader[Any]:
        own: Any = trainer.eval_dataset
        loader = _loader(
            own if eval_dataset is None else own[eval_dataset] if isinstance(eval_dataset, str) else eval_dataset
        )
        return usual_eval(eval_dataset) if loader is None else loader

    vars(trainer).update(get_train_dataloader=get_train_dataloader, get_eval_dataloader=get_eval_dataloader)
    return trainer
