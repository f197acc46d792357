"""What all preprocessors have."""

from __future__ import annotations

import base64
import enum
import pickle
from collections.abc import Sequence
from typing import Any, Self, Unpack

from mobula._library_api import pickling
from mobula._library_api.ray_options import refuse_attributes
from mobula.data._arguments import column_names
from mobula.data._blocks import columns as arrays
from mobula.data._blocks import formats, tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.formats import Batch
from mobula.data._blocks.roundtrip import RoundTrip
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._engine.compute import ComputeOptions
from mobula.data._lazy import is_frame, np, pa
from mobula.data._results import Value


class PreprocessorNotFittedException(RuntimeError):
    """A preprocessor was used before `Preprocessor.fit`."""


@refuse_attributes(
    "MAGIC_CLOUDPICKLE SERIALIZER_FORMAT_VERSION SerializationFormat get_preprocessor_class_id get_version "
    "set_preprocessor_class_id "
    "set_version stat_computation_plan"
)
class Preprocessor:
    """A transformation of batches that may first learn from a dataset.

    A subclass defines ``_transform_pandas``, ``_transform_numpy`` or ``_transform_arrow``. It also defines ``_fit``,
    which sets ``stats_``, or else sets ``_is_fittable = False``.

    Examples:
        >>> import numpy as np
        >>> from mobula import data
        >>> from mobula.data.preprocessors import StandardScaler
        >>> train = data.from_items([{"x": 1}, {"x": 3}])
        >>> scaler = StandardScaler(["x"]).fit(train)
        >>> scaler.transform(train).take_all()
        [{'x': -1.0}, {'x': 1.0}]
        >>> scaler.transform_batch({"x": np.array([5])})
        {'x': array([3.])}
    """

    class FitStatus(enum.StrEnum):
        """The results of `fit_status`. Only a `Chain` can be partially fitted."""

        NOT_FITTABLE = "NOT_FITTABLE"
        NOT_FITTED = "NOT_FITTED"
        PARTIALLY_FITTED = "PARTIALLY_FITTED"
        FITTED = "FITTED"

    stats_: dict[str, Value]
    _is_fittable = True
    _fitted = False

    def fit(self, ds: Dataset) -> Self:
        """Computes the statistics of a dataset. They replace those of an earlier fit."""
        if self._is_fittable:
            self._fit(ds)
            self._fitted = True
        return self

    def transform(self, ds: Dataset, *, batch_size: int | None = None, **options: Unpack[ComputeOptions]) -> Dataset:
        """Returns the transformed dataset, which a later `fit` does not change.

        Args:
            ds: the dataset to transform.
            batch_size: the number of rows that are transformed at once. By default, each block is one batch.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Raises:
            PreprocessorNotFittedException: if the preprocessor needs `fit`, and has not been fitted.
        """
        self._check_fitted()
        frozen = Preprocessor.deserialize(self.serialize())

        def transform(block: Block) -> Block:
            return frozen._transform_arrow(block)

        transform.__name__ = type(self).__name__
        chosen = {
            **self._get_transform_config(),
            **options,
            **({} if batch_size is None else {"batch_size": batch_size}),
        }
        return ds.map_batches(transform, batch_format="pyarrow", **chosen)

    def fit_transform(
        self,
        ds: Dataset,
        *,
        transform_num_cpus: float | None = None,
        transform_memory: float | None = None,
        transform_batch_size: int | None = None,
        transform_concurrency: int | None = None,
    ) -> Dataset:
        """Calls `fit`, and then `transform` with these options."""
        options: dict[str, Any] = {
            "num_cpus": transform_num_cpus,
            "memory": transform_memory,
            "batch_size": transform_batch_size,
            "concurrency": transform_concurrency,
        }
        return self.fit(ds).transform(ds, **{name: value for name, value in options.items() if value is not None})

    def fit_status(self) -> FitStatus:
        """Returns whether the preprocessor needs `fit`, and whether it has been fitted."""
        if not self._is_fittable:
            return self.FitStatus.NOT_FITTABLE
        return self.FitStatus.FITTED if self._fitted or self.has_stats() else self.FitStatus.NOT_FITTED

    def has_stats(self) -> bool:
        """Reports whether ``stats_`` has any statistics."""
        return bool(getattr(self, "stats_", None))

    def get_input_columns(self) -> list[str]:
        """Returns the columns that the preprocessor reads, if it names them."""
        return list(getattr(self, "columns", ()))

    def get_output_columns(self) -> list[str]:
        """Returns the columns that the preprocessor sets, if it names them."""
        return list(getattr(self, "output_columns", ()))

    def transform_batch(self, data: Batch) -> Batch:
        """Transforms one batch in this process, and returns it in the same format."""
        self._check_fitted()
        block = formats.from_batch(data)
        if is_frame(data) and not block.num_columns:  # A frame can have rows without having columns.
            block = tables.table({"": pa.nulls(len(data))}).select([])
        block = self._transform_arrow(block)
        if is_frame(data):
            frame = formats.to_frame(block)
            return frame.set_axis(data.index) if len(frame) == len(data) else frame
        return block if isinstance(data, pa.Table) else formats.to_batch(block, "numpy")

    def serialize(self) -> str:
        """Returns the preprocessor, including its fitted state, as a pickle in Base64."""
        return base64.b64encode(pickling.dumps(self)).decode()

    @staticmethod
    def deserialize(serialized: str) -> Preprocessor:
        """Restores a preprocessor from the result of `serialize`.

        Like any pickle, the data can run code, so it must be trusted.
        """
        preprocessor: Preprocessor = pickle.loads(base64.b64decode(serialized))
        return preprocessor

    @classmethod
    def preferred_batch_format(cls) -> str:
        """Returns "pandas" or "numpy": the format whose method is called if a subclass defines both."""
        return "pandas"

    def _get_transform_config(self) -> dict[str, Any]:
        """Returns defaults for the options of `transform`."""
        return {}

    def _check_fitted(self) -> None:
        if self.fit_status() == self.FitStatus.NOT_FITTED:
            raise PreprocessorNotFittedException(
                f"{type(self).__name__} has not been fitted: call fit or fit_transform"
            )

    def _fit(self, ds: Dataset) -> object:
        raise NotImplementedError(f"{type(self).__name__} must define _fit, or set _is_fittable = False")

    def _transform_arrow(self, block: Block) -> Block:
        preferred = self.preferred_batch_format()
        for batch_format in ("numpy", "pandas") if preferred == "numpy" else ("pandas", "numpy"):
            if transform := getattr(self, f"_transform_{batch_format}", None):
                trip = RoundTrip(block, batch_format)
                return trip.result(transform(trip.batch))
        raise NotImplementedError(
            f"{type(self).__name__} must define _transform_pandas, _transform_numpy or _transform_arrow"
        )

    def __repr__(self) -> str:
        fields = (f"{name}={value!r}" for name, value in vars(self).items() if name == name.strip("_"))
        return f"{type(self).__name__}({', '.join(fields)})"


class Chain(Preprocessor):
    """Applies preprocessors in sequence. Each is fitted on the output of the previous ones."""

    def __init__(self, *preprocessors: Preprocessor) -> None:
        self.preprocessors = preprocessors

    def fit_status(self) -> Preprocessor.FitStatus:
        found = {each.fit_status() for each in self.preprocessors} - {self.FitStatus.NOT_FITTABLE}
        return self.FitStatus.PARTIALLY_FITTED if len(found) > 1 else next(iter(found), self.FitStatus.NOT_FITTABLE)

    def _check_fitted(self) -> None:
        for each in self.preprocessors:
            each._check_fitted()

    def _fit(self, ds: Dataset) -> None:
        for each in self.preprocessors:
            ds = each.fit_transform(ds)

    def _transform_arrow(self, block: Block) -> Block:
        for each in self.preprocessors:
            block = each._transform_arrow(block)
        return block


class ByColumn(Preprocessor):
    """A preprocessor that replaces each of its ``columns``, or puts the results into ``output_columns``."""

    def __init__(self, columns: Sequence[str], output_columns: Sequence[str] | None = None) -> None:
        self.columns = column_names("columns", columns)
        self.output_columns = column_names("output_columns", self.columns if output_columns is None else output_columns)
        if len(self.output_columns) != len(self.columns):
            raise ValueError(f"output_columns must have one name for each of {self.columns}")

    def _values(self, block: Block, name: str) -> Any:
        """Returns the new values of a column: a list or an array."""
        raise NotImplementedError

    def _transform_arrow(self, block: Block) -> Block:
        results = [arrays.to_arrow(self._values(block, name)) for name in self.columns]
        for name, values in zip(self.output_columns, results, strict=True):
            block = tables.with_column(block, name, values)
        return block


def present(block: Block, name: str) -> Column:
    """Returns a column in which NaN is null too: whatever has been through NumPy has it for a missing value."""
    values = arrays.decoded(tables.column(block, name))
    return pa.array(arrays.to_numpy(values), from_pandas=True) if pa.types.is_floating(values.type) else values


def floats(block: Block, name: str) -> Array:
    """Returns a column as floats, with NaN where it has no value."""
    values = arrays.to_numpy(tables.column(block, name))
    return values if values.dtype.kind == "f" else values.astype(np.float64)
