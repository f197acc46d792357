"""Reading from and writing to a database, by Python's DB-API."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Protocol

from mobula.data._blocks import formats
from mobula.data._blocks.formats import Batch
from mobula.data._blocks.tables import Block
from mobula.data._io.csv_layout import distinct
from mobula.data.datasource import BlockMetadata, Datasink, Datasource, ReadTask, TaskContext

_FETCH_ROWS = 4096


class Connection(Protocol):
    """What is used of a connection."""

    def cursor(self) -> Any: ...
    def commit(self) -> object: ...
    def close(self) -> object: ...


@dataclass(frozen=True)
class SQLDatasource(Datasource):
    """The rows of a query, which one task fetches."""

    sql: str
    connect: Callable[[], Connection]
    parameters: Sequence[object] | Mapping[str, object] | None

    def get_read_tasks(self, parallelism: int) -> list[ReadTask]:
        return [ReadTask(self._fetch, BlockMetadata())]

    def _fetch(self) -> Iterator[Batch]:
        with closing(self.connect()) as connection:
            cursor = connection.cursor()
            cursor.execute(self.sql, *([] if self.parameters is None else [self.parameters]))
            while rows := cursor.fetchmany(_FETCH_ROWS):
                yield dict(zip(distinct([column[0] for column in cursor.description]), zip(*rows, strict=True), strict=True))


@dataclass(frozen=True)
class SQLDatasink(Datasink[None]):
    """Executes a statement for each row, in one transaction for each task."""

    sql: str
    connect: Callable[[], Connection]

    def write(self, blocks: Iterable[Block], ctx: TaskContext) -> None:
        with closing(self.connect()) as connection:
            for block in blocks:
                connection.cursor().executemany(self.sql, [tuple(row.values()) for row in formats.to_rows(block)])
            connection.commit()
