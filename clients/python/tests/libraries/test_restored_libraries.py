"""Tensors, data frames and Arrow tables in a restored state behave like the saved ones."""

from __future__ import annotations

import os
import signal
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest
import torch

import mobula

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote(durable=True, max_restarts=-1, max_task_retries=-1)
class Holder:
    def __init__(self) -> None:
        self.state: Any = None

    def run(self, function: Any) -> Any:
        return function(self)

    def __checkpoint__(self) -> Any:
        return self.state

    def __restore__(self, state: Any) -> None:
        self.state = state


def check_same_after_restart(make: Any, use: Any) -> None:
    holder = Holder.remote()
    os.kill(mobula.get(holder.run.remote(lambda h: setattr(h, "state", make()) or os.getpid())), signal.SIGKILL)
    assert mobula.get(holder.run.remote(lambda h: [use(*state) for state in h.state])) == [use(*s) for s in make()]


def test_tensors_keep_their_views_and_a_model_keeps_training() -> None:
    def make(size: int) -> tuple[Any, ...]:
        torch.manual_seed(0)
        base, model = torch.zeros(size), torch.nn.Linear(2, 1)
        return base, base.view(2, -1).T, base[1:3], torch.zeros(0), model, torch.optim.SGD(model.parameters(), lr=0.5)

    def use(base: Any, grid: Any, part: Any, empty: Any, model: Any, optimizer: Any) -> object:
        base += 1
        part += 1
        model(torch.ones(2)).sum().backward()
        optimizer.step()
        return base.sum().item(), grid.sum().item(), grid.stride(), empty.resize_(2).shape, model.weight.tolist()

    check_same_after_restart(lambda: [make(8), make(200_000)], use)


def test_data_frames_can_be_changed_and_stay_apart() -> None:
    def make(size: int) -> tuple[Any, ...]:
        frame = pd.DataFrame({"n": np.arange(size), "x": np.ones(size), "text": ["a"] * size})
        return frame, frame["n"].copy(), pa.table({"n": np.arange(size)})

    def use(frame: Any, column: Any, table: Any) -> object:
        frame.loc[0, ["n", "x", "text"]] = 7, 7.0, "b"
        column.iloc[1] = 9
        return frame.head(2).to_dict(), column.head(2).tolist(), table["n"].to_numpy().sum()

    check_same_after_restart(lambda: [make(4), make(50_000)], use)


@pytest.mark.skipif(int(pd.__version__.partition(".")[0]) < 3, reason="earlier versions do not copy on write")
def test_data_frames_that_share_memory_until_a_write_stay_apart() -> None:
    def make() -> list[tuple[Any, ...]]:
        frame = pd.DataFrame({"n": np.arange(4)})
        return [(frame, frame[:], frame["n"])]

    def use(frame: Any, rows: Any, column: Any) -> object:
        frame.loc[0, "n"] = 7
        return rows["n"].tolist(), column.tolist()

    check_same_after_restart(make, use)
