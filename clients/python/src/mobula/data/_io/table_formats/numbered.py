"""Appends that a table accepts only once."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class AppendNumber:
    """The place of an append in the series of one writer.

    The commit stores the number in the table. If the table has this number or a later one, the append changes nothing.

    Attributes:
        writer: the name under which the table stores the number.
        before_commit: is called before each attempt of the commit, which it can prevent by raising an exception.
    """

    writer: str
    number: int
    before_commit: Callable[[], None]

    def in_delta(self, table: Any) -> int | None:
        """Returns the writer's latest number in a Delta Lake table, which may be None for a missing table."""
        return table.transaction_version(self.writer) if table else None

    def in_iceberg(self, table: Any) -> int | None:
        """Returns the writer's latest number in an Iceberg table.

        It is a property of the table, because a snapshot expires, and a compaction does not copy its summary.
        """
        stored = table.properties.get(self.writer)
        return None if stored is None else int(stored)

    def is_due(self, stored: int | None) -> bool:
        """Reports whether the append may be committed to a table that has a number."""
        self.before_commit()
        return stored is None or stored < self.number
