"""The statistics of `Dataset.summary`."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeAlias

from mobula._library_api.ray_options import refuse_attributes
from mobula.data import aggregate
from mobula.data._blocks import tables
from mobula.data._blocks.schema import Schema
from mobula.data._lazy import pa, pd

AggregationsByType: TypeAlias = Mapping["pa.DataType", Callable[[str], Sequence[aggregate.Aggregation]]]
"""For a type, a function that returns the aggregations for the name of a column."""


@refuse_attributes("STATISTIC_COLUMN")
class DatasetSummary:
    """Statistics of the ``columns`` of a dataset, whose Arrow schema is ``dataset_schema``."""

    def __init__(self, dataset_schema: pa.Schema, statistics: Mapping[str, Mapping[str, object]]) -> None:
        self.dataset_schema = dataset_schema
        self.columns = list(statistics)
        self._statistics = statistics

    def to_pandas(self) -> pd.DataFrame:
        """Returns one row for each statistic, with its name in the column "statistic".

        Rows and columns are sorted by name.
        """
        return self._frame({name: name for name in sorted(self.columns)})

    def get_column_stats(self, column: str) -> pd.DataFrame:
        """Returns the statistics of one column, in the columns "statistic" and "value"."""
        tables.check_columns(self.columns, [column])
        return self._frame({"value": column})

    def _frame(self, sources: Mapping[str, str]) -> pd.DataFrame:
        labels = sorted({label for values in self._statistics.values() for label in values})
        rows = [[label, *(self._statistics[name].get(label) for name in sources.values())] for label in labels]
        return pd.DataFrame(rows, columns=["statistic", *sources])

    def __repr__(self) -> str:
        return repr(self.to_pandas())


def summarize(
    schema: Schema | None,
    names: Sequence[str],
    overrides: AggregationsByType,
    run: Callable[..., dict[str, Any] | None],
) -> DatasetSummary:
    """Returns the summary of some columns. ``run`` computes aggregations over all rows."""
    if schema is None:
        raise ValueError("a dataset without columns has no summary")
    tables.check_columns(schema.names, names)
    wanted: list[tuple[str, str, aggregate.Aggregation]] = []
    for name in names:
        kind = schema.base_schema.field(name).type
        override = next((make for other, make in overrides.items() if other == kind), None)
        for each in override(name) if override else _defaults(name, kind):
            numbered = copy.copy(each)
            numbered.name = str(len(wanted))
            wanted.append((name, each.get_agg_name(), numbered))
    results = run(*(each for _, _, each in wanted)) or {}
    statistics: dict[str, dict[str, object]] = {name: {} for name in names}
    for name, label, each in wanted:
        value = results.get(each.name, 0 if isinstance(each, aggregate.Count) else None)
        if value is None and isinstance(each, aggregate.ApproximateQuantile | aggregate.ApproximateTopK):
            continue
        statistics[name] |= (
            {f"{label}[{at}]": item for at, item in enumerate(value)} if isinstance(value, list) else {label: value}
        )
    return DatasetSummary(schema.base_schema, statistics)


def _defaults(name: str, kind: pa.DataType) -> list[aggregate.Aggregation]:
    counts: list[aggregate.Aggregation] = [aggregate.Count(name), aggregate.MissingValuePercentage(name)]
    extremes = [aggregate.Min(name), aggregate.Max(name)]
    if any(
        test(kind) for test in (pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal, pa.types.is_boolean)
    ):
        moments = [aggregate.Mean(name), aggregate.Std(name, ddof=0), aggregate.ZeroPercentage(name)]
        return [*counts, *extremes, *moments, aggregate.ApproximateQuantile(name, [0.5])]
    if pa.types.is_temporal(kind):
        return [*counts, *extremes]
    kind = kind.value_type if pa.types.is_dictionary(kind) else kind
    return (
        counts
        if pa.types.is_nested(kind) or isinstance(kind, pa.BaseExtensionType)
        else [*counts, aggregate.ApproximateTopK(name, 10)]
    )
