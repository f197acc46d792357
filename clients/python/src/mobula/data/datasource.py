"""Custom sources and sinks, for `read_datasource` and `Dataset.write_datasink`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.data._blocks import formats, tables
from mobula.data._blocks.formats import Batch, BatchFormat, Row
from mobula.data._blocks.tables import Block
from mobula.data._engine.task import TaskContext
from mobula.data._io.filenames import FilenameProvider
from mobula.data._io.files import FileShuffleConfig
from mobula.data._io.paths import Partitioning, PartitionStyle, PathPartitionFilter
from mobula.data._lazy import pa, pd

__all__ = [
    "Block", "BlockAccessor", "BlockMetadata", "Datasink", "Datasource", "FileShuffleConfig", "FilenameProvider",
    "PartitionStyle", "Partitioning", "PathPartitionFilter", "ReadTask", "TaskContext", "WriteResult",
]  # fmt: skip

T = TypeVar("T")


@refuse_attributes("get_actor_id get_task_index node_id task_exec_stats to_stats")
@ray_keywords(hints="node_id task_exec_stats")  # The run measures its own tasks.
@dataclass(slots=True)
class BlockMetadata:
    """The known properties of a `ReadTask` before it runs.

    The sizes determine how tasks are bundled, and `Dataset.input_files` lists the files.
    """

    num_rows: int | None = None
    size_bytes: int | None = None
    exec_stats: object = None
    input_files: Sequence[str] | None = None
    schema: pa.Schema | None = None


@refuse_attributes("per_task_row_limit")
@ray_keywords(refused={"per_task_row_limit": None})
@dataclass(slots=True)
class ReadTask:
    """A piece of a source. ``read_fn`` is called in a worker, and produces batches of any format."""

    read_fn: Callable[[], Iterable[Batch]]
    metadata: BlockMetadata
    schema: pa.Schema | None = None

    def __call__(self) -> Iterator[Block]:
        """Reads the piece."""
        return map(formats.from_batch, self.read_fn())


@refuse_attributes(
    "apply_predicate apply_projection create_reader estimate_inmemory_data_size get_current_predicate "
    "get_projection_map prepare_read "
    "should_create_reader supports_predicate_pushdown supports_projection_pushdown"
)
class Datasource:
    """The base class of sources. A subclass defines `get_read_tasks`."""

    supports_distributed_reads: bool = True
    """Whether the tasks may run on any node. Otherwise they run on the node of the program."""

    def get_name(self) -> str:
        """Returns the source's name in plans."""
        return type(self).__name__.removesuffix("Datasource")

    @ray_keywords(hints="per_task_row_limit data_context")  # They only let a source read less, or size its tasks.
    def get_read_tasks(self, parallelism: int) -> list[ReadTask]:
        """Returns the read tasks of the source, about as many as requested if possible. It is called for each run."""
        raise NotImplementedError


@refuse_attributes("combine")
@dataclass(frozen=True, slots=True)
class WriteResult(Generic[T]):
    """What was written, and what each call of `Datasink.write` returned."""

    num_rows: int
    size_bytes: int
    write_returns: list[T]


@refuse_attributes("min_bytes_per_write")
class Datasink(Generic[T]):
    """The base class of sinks.

    A subclass defines `write`, which workers call on copies of the sink. The other methods run in the calling program.
    """

    supports_distributed_writes: bool = True
    """Whether the tasks may run on any node. Otherwise they run on the node of the program."""

    def get_name(self) -> str:
        """Returns the sink's name in plans."""
        return type(self).__name__.removesuffix("Datasink")

    @property
    def min_rows_per_write(self) -> int | None:
        """The minimum number of rows in each call of `write` except the last."""
        return None

    def on_write_start(self, schema: pa.Schema | None = None) -> None:
        """Is called before anything is written.

        An override may leave out ``schema``, which is that of the first block, if there is one.
        """

    def write(self, blocks: Iterable[Block], ctx: TaskContext) -> T:
        """Writes Arrow tables. If its worker dies, it is called again, with the same ``ctx.task_idx``."""
        raise NotImplementedError

    def on_write_complete(self, write_result: WriteResult[T]) -> None:
        """Is called when all rows have been written."""

    def on_write_failed(self, error: BaseException) -> None:
        """Is called when the run fails or is interrupted."""


@refuse_attributes(
    "batch_to_arrow_block batch_to_block batch_to_pandas_block block_type builder count drop get_metadata max mean "
    "merge_sorted_blocks min "
    "random_shuffle rename_columns sample slice sort sort_and_partition sum sum_of_squared_diffs_from_mean take "
    "to_block to_default top_n "
    "upsert_column zip"
)
@dataclass(frozen=True, slots=True)
class BlockAccessor:
    """Converts a block to other formats."""

    _block: Block

    @staticmethod
    def for_block(block: Batch) -> BlockAccessor:
        """Returns the accessor of a block, or of a batch of any format."""
        return BlockAccessor(formats.from_batch(block))

    def num_rows(self) -> int:
        """Returns the number of rows."""
        return len(self._block)

    def iter_rows(self, public_row_format: bool = True) -> Iterator[Row]:
        """Yields the rows, always as dicts."""
        return formats.to_rows(self._block)

    def to_arrow(self) -> pa.Table:
        """Returns an Arrow table."""
        return self._block

    def to_pandas(self) -> pd.DataFrame:
        """Returns a DataFrame."""
        return formats.to_frame(self._block)

    def to_numpy(self, columns: str | Sequence[str] | None = None) -> Batch:
        """Returns a dict with the arrays of some columns or of all. For a single name, it returns that array."""
        if isinstance(columns, str):
            return self.to_numpy([columns])[columns]
        return formats.to_batch(self._block if columns is None else self.select(columns), "numpy")

    def to_batch_format(self, batch_format: BatchFormat) -> Batch:
        """Returns a batch of a format."""
        formats.check_format(batch_format)
        return formats.to_batch(self._block, batch_format)

    def select(self, columns: Sequence[str]) -> Block:
        """Returns a block with these columns."""
        return tables.select(self._block, columns)

    def schema(self) -> pa.Schema:
        """Returns the Arrow schema."""
        return self._block.schema

    def size_bytes(self) -> int:
        """Returns the size in memory."""
        return int(self._block.nbytes)
