"""Preprocessors of categories, which are numbered in their sorted order."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.data._blocks import columns as arrays
from mobula.data._blocks import tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._lazy import np, pa, pc, pd
from mobula.data._results import Value
from mobula.data.preprocessors._base import ByColumn, present
from mobula.data.preprocessors._statistics import frequencies, is_list


class _Encoder(ByColumn):
    """``max_categories`` keeps only so many of the most frequent categories of a column."""

    def __init__(
        self,
        columns: Sequence[str],
        *,
        max_categories: Mapping[str, int] | None = None,
        output_columns: Sequence[str] | None = None,
    ):
        super().__init__(columns, output_columns)
        self.max_categories = max_categories or {}
        tables.check_columns(self.columns, self.max_categories)

    def _fit(self, ds: Dataset) -> None:
        kept = {
            name: sorted(values[: self.max_categories.get(name)])
            for name, values in frequencies(ds, self.columns).items()
        }
        self.stats_ = {
            f"unique_values({name})": {value: at for at, value in enumerate(values)} for name, values in kept.items()
        }

    def _numbers(self, name: str) -> dict[Value, int]:
        numbers: dict[Value, int] = self.stats_[f"unique_values({name})"]
        return numbers

    def _codes(self, block: Block, name: str) -> Column:
        """Returns the number of each value, or a list of them for a list. One that is missing or unknown is null."""
        values = present(block, name)
        numbers = self._numbers(name)
        if is_list(values):
            return pa.array(
                [None if row is None else [numbers.get(item) for item in row] for row in arrays.to_list(values)],
                pa.list_(pa.int64()),
            )
        if values.null_count == len(values):
            return pa.nulls(len(values), pa.int64())
        return arrays.whole(pc.index_in(values, pa.array(list(numbers))).cast(pa.int64()))


@ray_keywords(refused={"encode_lists": True})
class OrdinalEncoder(_Encoder):
    """Replaces each category by its index, also within lists. A missing or unknown category becomes null."""

    encode_lists = True

    def _values(self, block: Block, name: str) -> Column:
        return self._codes(block, name)


class LabelEncoder(OrdinalEncoder):
    """An `OrdinalEncoder` for one column, with an inverse transformation."""

    def __init__(self, label_column: str, *, output_column: str | None = None) -> None:
        self.label_column = label_column
        self.output_column = output_column or label_column
        super().__init__([label_column], output_columns=[self.output_column])

    def inverse_transform(self, ds: Dataset) -> Dataset:
        """Returns a dataset in which the indices are replaced by their labels."""
        self._check_fitted()
        labels = pa.array(list(self._numbers(self.label_column)))
        numbers = self.output_column
        return ds.add_column(
            self.label_column, lambda block: labels.take(present(block, numbers).cast("int64")), batch_format="pyarrow"
        )


@refuse_attributes("safe_get")
class OneHotEncoder(_Encoder):
    """Replaces each category by a list with a 1 at its index. A missing or unknown category gives zeros."""

    def _values(self, block: Block, name: str) -> Column:
        codes = self._codes(block, name)
        if is_list(codes):
            raise ValueError(f"column {name!r} has lists: use MultiHotEncoder")
        return _counted(len(block), len(self._numbers(name)), np.arange(len(block)), codes, "uint8")


class MultiHotEncoder(_Encoder):
    """Replaces each list of categories by a list that counts each category."""

    def _values(self, block: Block, name: str) -> Column:
        codes = self._codes(block, name)
        rows = np.arange(len(block))
        if is_list(codes):
            codes, rows = codes.flatten(), arrays.to_numpy(pc.list_parent_indices(codes))
        return _counted(len(block), len(self._numbers(name)), rows, codes, "int64")


def _counted(height: int, width: int, rows: Array, codes: Column, dtype: str) -> Column:
    counts: Array = np.zeros((height, width), dtype)
    np.add.at(counts, (rows[arrays.to_numpy(codes.is_valid())], arrays.to_numpy(codes.drop_null())), 1)
    return pa.LargeListArray.from_arrays(np.arange(height + 1) * width, counts.reshape(-1))


class Categorizer(_Encoder):
    """Makes columns categorical for pandas, with the same categories in every batch.

    ``dtypes`` gives the categories of some columns.
    """

    dtypes: Mapping[str, pd.CategoricalDtype] = {}  # for instances that earlier versions have serialized

    def __init__(
        self,
        columns: Sequence[str],
        dtypes: Mapping[str, pd.CategoricalDtype] | None = None,
        output_columns: Sequence[str] | None = None,
        *,
        max_categories: Mapping[str, int] | None = None,
    ) -> None:
        super().__init__(columns, max_categories=max_categories, output_columns=output_columns)
        self.dtypes = dtypes or {}
        tables.check_columns(self.columns, self.dtypes)

    def _fit(self, ds: Dataset) -> None:
        super()._fit(ds)
        for name, dtype in self.dtypes.items():
            if dtype.categories is not None:
                self.stats_[f"unique_values({name})"] = {value: at for at, value in enumerate(dtype.categories)}

    def _values(self, block: Block, name: str) -> Column:
        ordered = name in self.dtypes and bool(self.dtypes[name].ordered)
        return pa.DictionaryArray.from_arrays(
            self._codes(block, name), pa.array(list(self._numbers(name))), ordered=ordered
        )
