"""The schema of a dataset."""

from __future__ import annotations

from dataclasses import dataclass

from mobula.data._lazy import pa


@dataclass(frozen=True, slots=True, repr=False)
class Schema:
    """The names and types of columns; ``base_schema`` is Arrow's."""

    base_schema: pa.Schema

    @property
    def names(self) -> list[str]:
        """The names of the columns."""
        return list(self.base_schema.names)

    @property
    def types(self) -> list[pa.DataType]:
        """The types of the columns."""
        return list(self.base_schema.types)

    def __repr__(self) -> str:
        rows = [("Column", "Type"), ("------", "----"), *zip(self.names, self.types, strict=True)]
        width = max(len(name) for name, _ in rows)
        return "\n".join(f"{name:{width}}  {kind}" for name, kind in rows)
