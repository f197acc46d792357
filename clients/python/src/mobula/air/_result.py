"""What a trial or a training leaves."""

from __future__ import annotations

import functools
import json
import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from mobula.air._checkpoint import Checkpoint
from mobula.air._metrics import Metrics, flatten, number, sign
from mobula.air._storage import StrPath, local_path

if TYPE_CHECKING:
    import pandas

RESULT_FILE = "result.json"
"""In the directory of a run: what was reported, one JSON object a line."""


def read_lines(path: str) -> Iterator[Metrics]:
    """Yields the objects of a file that has one in each line. A missing file has none, and a line that was cut off is passed over."""
    if not os.path.exists(path):
        return
    with open(path, "rb") as file:
        for line in file:
            try:
                row = json.loads(line)
            except ValueError:
                continue
            if isinstance(row, dict):
                yield row


@dataclass
class Result:
    """The last metrics and the latest checkpoint of a run, or its error. path is its directory."""

    metrics: Metrics
    checkpoint: Checkpoint | None = None
    error: BaseException | None = None
    path: str = ""
    best_checkpoints: list[tuple[Checkpoint, Metrics]] = field(default_factory=list, repr=False)
    return_value: object = field(default=None, repr=False)

    filesystem = None

    @classmethod
    def from_path(cls, path: StrPath) -> Result:
        """Reads the directory of a run. Raises FileNotFoundError if nothing was reported there."""
        path = local_path(path)
        rows = list(read_lines(os.path.join(path, RESULT_FILE)))
        if not rows:
            raise FileNotFoundError(f"{path} is not the directory of a run: it has no results in {RESULT_FILE}")
        saved = {os.path.join(path, row["checkpoint_dir_name"]): row for row in rows if row.get("checkpoint_dir_name")}
        kept = [(Checkpoint(directory), row) for directory, row in saved.items() if os.path.isdir(directory)]
        return cls(rows[-1], kept[-1][0] if kept else None, None, path, kept)

    @property
    def config(self) -> Metrics:
        """The configuration of the trial."""
        config: Metrics = (self.metrics or {}).get("config", {})
        return config

    @functools.cached_property
    def metrics_dataframe(self) -> pandas.DataFrame:
        """All that was reported, a row for each report. It is read from the run's directory, and needs pandas."""
        import pandas

        return pandas.DataFrame([flatten(row) for row in read_lines(os.path.join(self.path, RESULT_FILE))])

    def get_best_checkpoint(self, metric: str, mode: str) -> Checkpoint:
        """Returns the kept checkpoint with the best value of a metric. Raises RuntimeError if none has it."""
        factor = sign(mode)
        scores = {checkpoint: factor * value for checkpoint, metrics in self.best_checkpoints if (value := number(metrics, metric)) is not None}
        if not scores:
            raise RuntimeError(f"none of the {len(self.best_checkpoints)} checkpoints in {self.path} was reported with the metric {metric!r}")
        return max(scores, key=scores.__getitem__)
