"""What every exactly-once sink of streams must do.

A subclass of `ExactlyOnce` has the fixture ``destination``, with the methods ``sink()`` and ``rows()``.
"""

from collections.abc import Callable
from typing import Any

import pytest

from mobula import data
from mobula.data import streaming
from mobula.data._streaming.sink import BatchInfo, StreamSink

STREAM = "0" * 32
ROWS = 6


class Crash(BaseException):
    """The death of the driver."""


def batch(number: int, *, repeated: bool = False, check: Callable[[], None] = lambda: None) -> BatchInfo:
    return BatchInfo(STREAM, number, repeated, check)


def rows_of(number: int, code: str = "old", blocks: int = 1) -> data.Dataset:
    """Returns the rows that some version of the code gives for a batch."""
    rows = [{"id": ROWS * number + at, "code": code} for at in range(ROWS)]
    return data.from_items(rows, override_num_blocks=blocks)


def repeat(sink: StreamSink, number: int, rows: data.Dataset) -> None:
    """Does what a new run does with an open batch."""
    if not sink.is_written(info := batch(number, repeated=True)):
        sink.write(rows, info)


def codes(destination: Any) -> list[str]:
    """Returns the code that has written each batch. Every row must be there once, and each batch be of one code."""
    rows = sorted(destination.rows(), key=lambda row: row["id"])
    found = [row["code"] for row in rows[::ROWS]]
    assert [(row["id"], row["code"]) for row in rows] == [(n, found[n // ROWS]) for n in range(ROWS * len(found))]
    return found


def crash() -> None:
    raise Crash


def taken_over() -> None:
    raise streaming.StreamTakenOverError


class ExactlyOnce:
    def test_a_crash_before_the_commit_leaves_the_batch_to_changed_code(self, destination: Any) -> None:
        for number in range(2):
            with pytest.raises(Crash):
                destination.sink().write(rows_of(number, blocks=3), batch(number, check=crash))
            assert codes(destination) == ["new"] * number
            repeat(destination.sink(), number, rows_of(number, "new", blocks=2))
        assert codes(destination) == ["new", "new"]

    def test_a_batch_that_is_committed_is_not_written_again(self, destination: Any) -> None:
        for number in range(2):
            destination.sink().write(rows_of(number, blocks=3), batch(number))
            assert destination.sink().is_written(batch(number, repeated=True))
            destination.sink().write(rows_of(number, "new"), batch(number, repeated=True))
        assert codes(destination) == ["old", "old"]

    @pytest.mark.parametrize(("number", "later"), [(0, 0), (1, 0), (1, 1)])
    def test_an_old_run_that_has_passed_its_last_check_adds_nothing(
        self, destination: Any, number: int, later: int
    ) -> None:
        def overtake() -> None:
            if len(codes(destination)) == number:
                repeat(destination.sink(), number, rows_of(number, "new", blocks=2))
                if later:
                    destination.sink().write(rows_of(number + 1, "new"), batch(number + 1))

        if number:
            destination.sink().write(rows_of(0), batch(0))
        destination.sink().write(rows_of(number), batch(number, check=overtake))
        assert codes(destination) == ["old"] * number + ["new"] * (1 + later)

    def test_a_run_that_was_taken_over_fails_and_writes_nothing(self, destination: Any) -> None:
        with pytest.raises(streaming.StreamTakenOverError):
            destination.sink().write(rows_of(0), batch(0, check=taken_over))
        assert codes(destination) == []

    def test_an_old_copy_of_the_checkpoint_is_refused(self, destination: Any) -> None:
        destination.sink().write(rows_of(0), batch(0))
        with pytest.raises(streaming.StreamMismatchError, match="old copy"):
            destination.sink().write(rows_of(1), batch(0))
        assert codes(destination) == ["old"]

    def test_another_stream_has_its_own_batches(self, destination: Any) -> None:
        destination.sink().write(rows_of(0), batch(0))
        destination.sink().write(rows_of(1, "other"), BatchInfo("1" * 32, 0, True, lambda: None))
        assert codes(destination) == ["old", "other"]

    def test_a_batch_without_rows_writes_nothing(self, destination: Any) -> None:
        destination.sink().write(rows_of(0).filter(lambda row: False), batch(0))
        assert codes(destination) == []
        destination.sink().write(rows_of(0), batch(1))
        assert codes(destination) == ["old"]
