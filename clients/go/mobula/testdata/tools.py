"""The Python code that the examples of the Go client call."""

from collections.abc import Iterator


def count(n: int) -> Iterator[int]:
    yield from range(1, n + 1)


class Counter:
    def __init__(self, total: int) -> None:
        self.total = total

    def add(self, n: int) -> int:
        self.total += n
        return self.total
