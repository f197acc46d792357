"""Counts the rows that the steps of a task have finished."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, repeat
from operator import length_hint
from typing import NamedTuple, TypeVar

from mobula.data._blocks.tables import Block
from mobula.data._engine.task import Step

T = TypeVar("T")


class Count(NamedTuple):
    """How many input rows have passed through the steps, and how many rows they have given."""

    input_rows: int = 0
    rows: int = 0


class Tally:
    """The rows that one step has received, finished and produced."""

    def __init__(self) -> None:
        self.received = self.produced = self._finished = 0
        self._ticks = repeat(True, sys.maxsize)  # which counts single rows without running Python code

    @property
    def finished(self) -> int:
        """The number of input rows whose results the step has computed."""
        return self._finished + sys.maxsize - length_hint(self._ticks)

    def add(self, rows: int) -> None:
        """Counts rows as finished."""
        self._finished += rows

    def each_row(self, results: Iterable[T]) -> Iterator[T]:
        """Counts a row for each result."""
        return compress(results, self._ticks)

    def after_each_row(self, results: Iterable[T]) -> Iterator[T]:
        """Counts a row when the next result is requested, because a generator works while it is read."""
        for result in results:
            yield result
            self._finished += 1


class Intake:
    """The input of a step.

    A block counts as finished when the step asks for the next, unless the step counts its rows itself.
    """

    def __init__(self, blocks: Iterable[Block], tally: Tally) -> None:
        self._blocks = iter(blocks)
        self._tally = tally
        self._last_rows = 0
        self._counts_finished = self._counts_received = True

    def __iter__(self) -> Intake:
        return self

    def __next__(self) -> Block:
        if self._counts_finished:
            self._tally.add(self._last_rows)
        self._last_rows = 0
        block = next(self._blocks)
        self._last_rows = len(block)
        if self._counts_received:
            self._tally.received += self._last_rows
        return block

    @staticmethod
    def take_tally(blocks: Iterable[Block]) -> Tally:
        """Returns the tally of a step's input, in which the step then counts its finished rows."""
        if not isinstance(blocks, Intake):
            return Tally()
        blocks._counts_finished = False
        return blocks._tally

    @staticmethod
    def regrouped(blocks: Iterable[Block], others: Iterable[Block]) -> Intake:
        """Returns the input of a step that first joins or cuts its blocks into others."""
        intake = Intake(others, Intake.take_tally(blocks))
        intake._counts_received = False
        return intake


class Meter:
    """The tallies of one attempt of a task, one for each step. Any thread may read them."""

    def __init__(self, steps: Sequence[Step]) -> None:
        self.tallies = [Tally() for _ in steps]
        self._steps = [(step, tally) for step, tally in zip(steps, self.tallies, strict=True) if not step.resizes]
        # Rows wait for a later step until they fill a block. If that step is light, they are as good as done.
        self._last_slow = max((at for at, (step, _) in enumerate(self._steps) if not step.light), default=0)

    def summarized_rows(self) -> int | None:
        """Returns the rows that a summarizing step has received, or None if there is no such step."""
        return next((tally.received for step, tally in self._steps if step.summarizes), None)

    def count(self) -> Count:
        """Returns how far the attempt has come."""
        # scale is the number of input rows for each row that reaches the step
        input_rows = 0.0
        rows = 0
        scale = 1.0
        for at, (step, tally) in enumerate(self._steps):
            if at <= self._last_slow:
                rows = tally.finished
                input_rows = rows * scale
            if not step.keeps_rows and not step.summarizes:
                rows = tally.produced
                scale = input_rows / max(1, rows)
        return Count(round(input_rows), rows)
