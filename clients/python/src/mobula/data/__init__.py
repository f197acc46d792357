"""Datasets: tables of any size, streamed through tasks and actors within a memory budget.

`Dataset` builds plans. Internally, ``_engine`` runs the plans, ``_io`` reads and writes files, ``_resume`` runs writes
with a checkpoint, ``_streaming`` runs endless plans in batches, and ``_blocks`` transforms Arrow tables within one
process.
"""

from mobula.data import aggregate, checkpoint, datasource, expressions, preprocessors, streaming
from mobula.data._blocks.schema import Schema
from mobula.data._dataset import Dataset, MaterializedDataset
from mobula.data._engine.compute import ActorPoolStrategy, TaskPoolStrategy
from mobula.data._engine.mixing import MixStoppingCondition
from mobula.data._engine.sampling import RandomSeedConfig
from mobula.data._errors import RecomputationError, TooManyErroredRowsError
from mobula.data._grouped import GroupedData
from mobula.data._io.custom import BlockBasedFileDatasink, FileBasedDatasource, RowBasedFileDatasink
from mobula.data._io.kafka.settings import KafkaAuthConfig
from mobula.data._io.sink import SaveMode
from mobula.data._iteration import ArrowBatchCollateFn, NumpyBatchCollateFn, PandasBatchCollateFn
from mobula.data._iterator import DataIterator
from mobula.data._kafka_reading import read_kafka
from mobula.data._reading import (
    range,
    range_tensor,
    read_binary_files,
    read_csv,
    read_datasource,
    read_images,
    read_json,
    read_numpy,
    read_parquet,
    read_sql,
    read_text,
)
from mobula.data._streaming.reading import read_new_files, read_stream
from mobula.data._summary import DatasetSummary
from mobula.data._table_reading import read_delta, read_iceberg, read_lance, read_webdataset
from mobula.data._values import (
    from_arrow,
    from_arrow_refs,
    from_blocks,
    from_huggingface,
    from_items,
    from_numpy,
    from_numpy_refs,
    from_pandas,
    from_pandas_refs,
    from_torch,
)
from mobula.data.context import DataContext, ExecutionOptions, ExecutionResources
from mobula.data.datasource import Datasink, Datasource, FileShuffleConfig, Partitioning, ReadTask
from mobula.data.preprocessors import Preprocessor

__all__ = [
    "DatasetSummary",
    "MixStoppingCondition",
    "ActorPoolStrategy",
    "ArrowBatchCollateFn",
    "BlockBasedFileDatasink",
    "DataContext",
    "DataIterator",
    "Dataset",
    "Datasink",
    "Datasource",
    "ExecutionOptions",
    "ExecutionResources",
    "FileBasedDatasource",
    "FileShuffleConfig",
    "GroupedData",
    "KafkaAuthConfig",
    "MaterializedDataset",
    "NumpyBatchCollateFn",
    "PandasBatchCollateFn",
    "Partitioning",
    "Preprocessor",
    "RandomSeedConfig",
    "ReadTask",
    "RecomputationError",
    "RowBasedFileDatasink",
    "SaveMode",
    "Schema",
    "TaskPoolStrategy",
    "TooManyErroredRowsError",
    "aggregate",
    "checkpoint",
    "datasource",
    "expressions",
    "from_arrow",
    "from_arrow_refs",
    "from_blocks",
    "from_huggingface",
    "from_items",
    "from_numpy",
    "from_numpy_refs",
    "from_pandas",
    "from_pandas_refs",
    "from_torch",
    "preprocessors",
    "range",
    "range_tensor",
    "read_binary_files",
    "read_csv",
    "read_datasource",
    "read_delta",
    "read_iceberg",
    "read_images",
    "read_json",
    "read_kafka",
    "read_lance",
    "read_new_files",
    "read_numpy",
    "read_parquet",
    "read_sql",
    "read_stream",
    "read_text",
    "read_webdataset",
    "streaming",
]
