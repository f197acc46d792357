"""Preprocessors that turn tokens into vectors of counts."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Sequence

from mobula.data._arguments import check_count, column_names
from mobula.data._blocks import columns as arrays
from mobula.data._blocks import tables
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._lazy import np, pa
from mobula.data.preprocessors._base import ByColumn, Preprocessor
from mobula.data.preprocessors._features import Tokenizer
from mobula.data.preprocessors._statistics import value_counts


def _bucket(token: object, count: int) -> int:
    """Returns the position of a token. It is the same as in Ray, so that a trained model can be used with either."""
    return int.from_bytes(hashlib.sha256(str(token).encode()).digest()) % count


class _Vectorizer(ByColumn):
    """Counts the tokens that a `Tokenizer` finds. A missing text has no tokens."""

    tokenization_fn: Callable[[str], list[str]] | None

    def _counts(self, block: Block, name: str, width: int, position: Callable[[str], int | None]) -> Column:
        counts: Array = np.zeros((len(block), width), np.int64)
        for row, tokens in enumerate(Tokenizer([name], self.tokenization_fn)._values(block, name)):
            for token, count in Counter(tokens).items():
                if (at := position(token)) is not None:
                    counts[row, at] += count
        return pa.LargeListArray.from_arrays(np.arange(len(block) + 1) * width, counts.reshape(-1))


class CountVectorizer(_Vectorizer):
    """Replaces each text by a list that counts each known token.

    The most frequent token comes first, and ``max_features`` limits their number.
    """

    def __init__(
        self,
        columns: Sequence[str],
        tokenization_fn: Callable[[str], list[str]] | None = None,
        max_features: int | None = None,
        *,
        output_columns: Sequence[str] | None = None,
    ) -> None:
        check_count("max_features", max_features)
        super().__init__(columns, output_columns)
        self.tokenization_fn = tokenization_fn
        self.max_features = max_features

    def _fit(self, ds: Dataset) -> None:
        found = value_counts(Tokenizer(self.columns, self.tokenization_fn).transform(ds), self.columns)
        self.stats_ = {
            f"token_counts({name})": Counter(dict(counts.most_common(self.max_features)))
            for name, counts in found.items()
        }

    def _values(self, block: Block, name: str) -> Column:
        positions = {token: at for at, token in enumerate(self.stats_[f"token_counts({name})"])}
        return self._counts(block, name, len(positions), positions.get)


class HashingVectorizer(_Vectorizer):
    """Replaces each text by a list of ``num_features`` counts, in which the hash of a token chooses its position."""

    _is_fittable = False

    def __init__(
        self,
        columns: Sequence[str],
        num_features: int,
        tokenization_fn: Callable[[str], list[str]] | None = None,
        *,
        output_columns: Sequence[str] | None = None,
    ) -> None:
        check_count("num_features", num_features)
        super().__init__(columns, output_columns)
        self.tokenization_fn = tokenization_fn
        self.num_features = num_features

    def _values(self, block: Block, name: str) -> Column:
        return self._counts(block, name, self.num_features, lambda token: _bucket(token, self.num_features))


class FeatureHasher(Preprocessor):
    """Adds a column of vectors with ``num_features`` elements.

    Each column of counts is added at the position that the hash of its name chooses.
    """

    _is_fittable = False

    def __init__(self, columns: Sequence[str], num_features: int, output_column: str) -> None:
        check_count("num_features", num_features)
        self.columns = column_names("columns", columns)
        self.num_features = num_features
        self.output_column = output_column

    def get_output_columns(self) -> list[str]:
        return [self.output_column]

    def _transform_arrow(self, block: Block) -> Block:
        counts = {name: arrays.to_numpy(tables.column(block, name)) for name in self.columns}
        vectors: Array = np.zeros((len(block), self.num_features), np.result_type(np.int64, *counts.values()))
        for name, values in counts.items():
            vectors[:, _bucket(name, self.num_features)] += values
        return tables.with_column(block, self.output_column, arrays.to_arrow(vectors))
