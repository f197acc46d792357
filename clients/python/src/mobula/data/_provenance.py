"""What an overwrite must know about the origin of its rows, also after they were materialized."""

from __future__ import annotations

from dataclasses import dataclass

from mobula.data._engine.plan import Node, Stored
from mobula.data._engine.source import Read
from mobula.data._engine.stats import RunStats
from mobula.data._errors import TooManyErroredRowsError
from mobula.data._io.table_formats.source import TableSource
from mobula.data._io.table_formats.versions import TableRead


@dataclass(frozen=True, slots=True)
class Provenance:
    """The tables from which rows were read, and whether a run has left out rows or tasks that failed."""

    reads: tuple[TableRead, ...] = ()
    has_failures: bool = False

    @classmethod
    def of(cls, plan: Node, stats: RunStats | None = None) -> Provenance:
        """Returns the provenance of a plan's rows. ``stats`` are those of the run that has computed them."""
        reads: list[TableRead] = []
        has_failures = stats is not None and bool(stats.errored_rows or stats.errored_tasks)
        for node in plan.walk():
            if isinstance(node, Read) and isinstance(node.source, TableSource):
                reads += node.source.reads
            elif isinstance(node, Stored) and node.provenance is not None:
                reads += node.provenance.reads
                has_failures |= node.provenance.has_failures
        return cls(tuple(dict.fromkeys(reads)), has_failures)


def all_rows_failed(advice: str = "") -> TooManyErroredRowsError:
    """Returns the error for an overwrite that has no rows to write after some have failed."""
    return TooManyErroredRowsError(
        "the overwrite has changed nothing, because rows have failed and no row is left to write. "
        f"To see the error, run it without max_errored_rows and max_errored_blocks{advice}"
    )
