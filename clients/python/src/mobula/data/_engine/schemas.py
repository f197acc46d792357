"""The check that ``DataContext.enforce_schemas`` asks for."""

from __future__ import annotations

import logging

from mobula.data._blocks import columns
from mobula.data._engine.stream import Label
from mobula.data._lazy import pa

logger = logging.getLogger("mobula.data")


class SchemaCheck:
    """Compares the schemas of the blocks that one stage gives."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._first: pa.Schema | None = None
        self._common: pa.Schema = pa.schema([])
        self._has_warned = False

    def add(self, label: Label) -> None:
        """Warns about the first block with a different schema. Raises an Arrow error if a column has no common type."""
        if not label.rows:
            return
        # The type of a column without values is a guess. Tensors and Python objects can be joined with any values.
        plain = [
            each for each in label.schema if each.name not in label.null_columns and not columns.special(each.type)
        ]
        try:
            self._common = pa.unify_schemas([self._common, pa.schema(plain)], promote_options="permissive")
        except pa.ArrowException as error:
            raise type(error)(f"enforce_schemas is set, and the blocks of {self._name} conflict: {error}") from None
        if self._first is None:
            self._first = label.schema
        elif label.schema != self._first and not self._has_warned:
            self._has_warned = True
            first, other = (", ".join(f"{each.name}: {each.type}" for each in s) for s in (self._first, label.schema))
            logger.warning("the blocks of %s have different schemas: (%s) and (%s)", self._name, first, other)
