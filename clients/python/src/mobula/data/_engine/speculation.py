"""Tasks that return all their blocks at once, so that the runtime can start extra attempts of them.

A stream cannot have two attempts at a time. A task of this module returns a `Manifest` and a fixed number of further
results, of which the first ones are its blocks. The runtime keeps the results of only one attempt, so the stage sees
the blocks, the counts and the bad rows of that attempt only. Lineage reconstruction works as for any other result.

A task whose output does not fit gives up, and the stage runs it again as a stream.
"""

from __future__ import annotations

import functools
import os
import uuid
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any, NamedTuple

import mobula
from mobula._library_api.calls import fitting_name
from mobula.data._engine.compute import Compute, obstacle_to_speculation
from mobula.data._engine.parts import Work
from mobula.data._engine.position import Output, Position
from mobula.data._engine.stream import Ending, Label, run_steps
from mobula.data._engine.task import Step, TaskContext, WriteStep
from mobula.data._progress.reports import Channel

BLOCKS_MAX = 16  # limits.md: dataReturnedBlocks
"""The most blocks that a task returns."""
FULL_BLOCKS_MAX = 8  # limits.md: dataReturnedSize
"""A task takes no further block once its output has the size of this many full blocks."""
RETRY_VARIABLES = ("MOBULA_TASK_MAX_RETRIES", "RAY_TASK_MAX_RETRIES")


class Manifest(NamedTuple):
    """The label of each block that a task has returned, and its final position."""

    labels: Sequence[Label]
    ending: Ending


def extra_attempts(default: int, steps: Sequence[Step], compute: Compute) -> int:
    """Returns how many extra attempts the tasks of a stage may have. ``default`` is the setting of the dataset."""
    if compute.pool or any(isinstance(step, WriteStep) for step in steps) or obstacle_to_speculation(compute.options):
        return 0
    if "speculative_attempts" in compute.options:
        return int(compute.options["speculative_attempts"])
    retries = next(filter(None, map(os.environ.get, RETRY_VARIABLES)), None)
    return 0 if retries == "0" and "max_retries" not in compute.options else default


def return_steps(
    steps: Sequence[Step], work: Sequence[Work], context: TaskContext, channel: Channel, near: object = None
) -> list[Manifest | Output | None]:
    """Returns a manifest and `BLOCKS_MAX` further values. All are None if the output does not fit.

    ``near`` is an argument only so that the task runs where that block is stored.
    """
    labels: list[Label] = []
    blocks: list[Output] = []
    with closing(run_steps(steps, work, context, Position(), channel)) as items:
        while not isinstance(item := next(items), Ending):
            if (
                len(labels) == BLOCKS_MAX
                or sum(each.nbytes for each in labels) >= FULL_BLOCKS_MAX * context.block_bytes
            ):
                return [None] * (1 + BLOCKS_MAX)
            blocks.append(next(items))
            labels.append(next(items))
    return [Manifest(labels, item), *blocks, *[None] * (BLOCKS_MAX - len(blocks))]


@functools.lru_cache(maxsize=256)
def _remote_function(name: str, imports: tuple[str, ...], max_calls: int | None) -> Any:
    remote: Any = mobula.remote
    function = remote(num_returns=1 + BLOCKS_MAX, **({} if max_calls is None else {"max_calls": max_calls}))(
        return_steps
    )
    function._function_name = fitting_name(name)
    function._code.imports = imports
    return function


def stage_function(name: str, imports: tuple[str, ...], options: Mapping[str, Any]) -> Any:
    """Returns `return_steps` as the remote function of one stage.

    The runtime compares the run times of tasks that have the same function and options. Two stages can have the same
    name, so a label tells them apart.
    """
    own = {**options, "_labels": {"mobula.dev/data-stage": uuid.uuid4().hex}}
    return _remote_function(name, imports, own.pop("max_calls", None)).options(**own)
