"""Preprocessors of numbers."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Generic, Literal, TypeVar

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.data._blocks import columns as arrays
from mobula.data._blocks import tables
from mobula.data._blocks.columns import Array
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._lazy import np, pd
from mobula.data.aggregate import AbsMax, Max, Mean, Min, Quantile, Std
from mobula.data.preprocessors._base import ByColumn, floats
from mobula.data.preprocessors._statistics import aggregates

Bins = TypeVar("Bins")


class _Scaler(ByColumn):
    """Subtracts one number and divides by another. A constant column is not divided."""

    def _stat(self, kind: str, name: str) -> float:
        value = self.stats_[f"{kind}({name})"]
        return math.nan if value is None else float(value)

    def _center_and_spread(self, name: str) -> tuple[float, float]:
        raise NotImplementedError

    def _values(self, block: Block, name: str) -> Array:
        center, spread = self._center_and_spread(name)
        is_constant = spread <= 1e-14 * abs(center)  # but for rounding
        return (floats(block, name) - center) / (1 if is_constant else spread)


class StandardScaler(_Scaler):
    """Scales columns to a mean of 0 and a standard deviation of 1."""

    def _fit(self, ds: Dataset) -> None:
        self.stats_ = aggregates(ds, self.columns, Mean, lambda name: Std(name, ddof=0))

    def _center_and_spread(self, name: str) -> tuple[float, float]:
        return self._stat("mean", name), self._stat("std", name)


class MinMaxScaler(_Scaler):
    """Scales columns to the range from 0 to 1."""

    def _fit(self, ds: Dataset) -> None:
        self.stats_ = aggregates(ds, self.columns, Min, Max)

    def _center_and_spread(self, name: str) -> tuple[float, float]:
        return self._stat("min", name), self._stat("max", name) - self._stat("min", name)


class MaxAbsScaler(_Scaler):
    """Divides columns by their greatest absolute value."""

    def _fit(self, ds: Dataset) -> None:
        self.stats_ = aggregates(ds, self.columns, AbsMax)

    def _center_and_spread(self, name: str) -> tuple[float, float]:
        return 0, self._stat("abs_max", name)


@refuse_attributes("DEFAULT_QUANTILE_PRECISION quantile_precision")
@ray_keywords(hints="quantile_precision")  # Exact quantiles meet any precision.
class RobustScaler(_Scaler):
    """Subtracts the median, and divides by the distance between two exact quantiles."""

    def __init__(
        self,
        columns: Sequence[str],
        quantile_range: tuple[float, float] = (0.25, 0.75),
        output_columns: Sequence[str] | None = None,
    ):
        super().__init__(columns, output_columns)
        self.quantile_range = quantile_range

    def _fit(self, ds: Dataset) -> None:
        self.stats_ = aggregates(
            ds,
            self.columns,
            lambda name: Quantile(name, self.quantile_range[0], alias_name=f"low_quantile({name})"),
            lambda name: Quantile(name, 0.5, alias_name=f"median({name})"),
            lambda name: Quantile(name, self.quantile_range[1], alias_name=f"high_quantile({name})"),
        )

    def _center_and_spread(self, name: str) -> tuple[float, float]:
        return self._stat("median", name), self._stat("high_quantile", name) - self._stat("low_quantile", name)


class Normalizer(ByColumn):
    """Scales each row, as a vector of these columns, to a norm of 1."""

    _is_fittable = False

    def __init__(
        self,
        columns: Sequence[str],
        norm: Literal["l1", "l2", "max"] = "l2",
        *,
        output_columns: Sequence[str] | None = None,
    ) -> None:
        if norm not in ("l1", "l2", "max"):
            raise ValueError(f'norm must be "l1", "l2" or "max", not {norm!r}')
        super().__init__(columns, output_columns)
        self.norm = norm

    def _transform_arrow(self, block: Block) -> Block:
        vectors = np.stack([floats(block, name) for name in self.columns])
        norms = np.linalg.norm(vectors, {"l1": 1, "l2": 2, "max": math.inf}[self.norm], axis=0)
        for name, values in zip(self.output_columns, vectors / np.where(norms == 0, 1, norms), strict=True):
            block = tables.with_column(block, name, arrays.to_arrow(values))
        return block


class PowerTransformer(ByColumn):
    """Applies the Yeo-Johnson transformation or the Box-Cox transformation, with a given power.

    The latter is for positive numbers.
    """

    _is_fittable = False

    def __init__(
        self,
        columns: Sequence[str],
        power: float,
        method: Literal["yeo-johnson", "box-cox"] = "yeo-johnson",
        *,
        output_columns: Sequence[str] | None = None,
    ) -> None:
        if method not in ("yeo-johnson", "box-cox"):
            raise ValueError(f'method must be "yeo-johnson" or "box-cox", not {method!r}')
        super().__init__(columns, output_columns)
        self.power = power
        self.method = method

    def _values(self, block: Block, name: str) -> Array:
        values = floats(block, name)
        if self.method == "box-cox":
            return _box_cox(values, self.power)
        return np.where(values >= 0, _box_cox(abs(values) + 1, self.power), -_box_cox(abs(values) + 1, 2 - self.power))


def _box_cox(values: Array, power: float) -> Array:
    return np.asarray((values**power - 1) / power if power else np.log(values))


class _Discretizer(ByColumn, Generic[Bins]):
    """The options are those of ``pandas.cut``.

    With a categorical type in ``dtypes``, its categories label the bins of that column.
    """

    # These defaults are for instances that earlier versions have serialized.
    include_lowest = False
    duplicates: Literal["raise", "drop"] = "raise"
    dtypes: Mapping[str, pd.CategoricalDtype | type] | None = None

    def __init__(
        self,
        columns: Sequence[str],
        bins: Bins | Mapping[str, Bins],
        *,
        right: bool = True,
        include_lowest: bool = False,
        duplicates: Literal["raise", "drop"] = "raise",
        dtypes: Mapping[str, pd.CategoricalDtype | type] | None = None,
        output_columns: Sequence[str] | None = None,
    ) -> None:
        super().__init__(columns, output_columns)
        tables.check_columns(self.columns, dtypes or ())
        self.bins = bins
        self.right = right
        self.include_lowest = include_lowest
        self.duplicates = duplicates
        self.dtypes = dtypes

    def _cut(self, block: Block, name: str, edges: Sequence[float]) -> object:
        options = {"right": self.right, "include_lowest": self.include_lowest, "duplicates": self.duplicates}
        if isinstance(dtype := (self.dtypes or {}).get(name), pd.CategoricalDtype):
            return pd.cut(floats(block, name), edges, labels=dtype.categories, ordered=bool(dtype.ordered), **options)
        return pd.cut(floats(block, name), edges, labels=False, **options)


class CustomKBinsDiscretizer(_Discretizer[Sequence[float]]):
    """Replaces each number by the index of its bin, as ``pandas.cut`` does.

    ``bins`` are the edges, for all columns or by column.
    """

    _is_fittable = False

    def _values(self, block: Block, name: str) -> object:
        return self._cut(block, name, self.bins[name] if isinstance(self.bins, Mapping) else self.bins)


class UniformKBinsDiscretizer(_Discretizer[int]):
    """Replaces each number by the index of its bin.

    There are ``bins`` bins of equal width between the column's minimum and maximum.
    """

    def _fit(self, ds: Dataset) -> None:
        ends = aggregates(ds, self.columns, Min, Max)
        bins = self.bins if isinstance(self.bins, Mapping) else dict.fromkeys(self.columns, self.bins)
        self.stats_ = {
            name: pd.cut([ends[f"min({name})"], ends[f"max({name})"]], bins[name], self.right, retbins=True)[1]
            for name in self.columns
        }

    def _values(self, block: Block, name: str) -> object:
        return self._cut(block, name, self.stats_[name])
