"""Describes what a module has that can be called remotely, for programs in other languages.

``python -m mobula.gen shop.prices -o prices.json`` writes a schema, and ``mobula-gen`` makes typed stubs of it for Go, Python and TypeScript.
"""

from __future__ import annotations

from mobula._schema.module import describe
from mobula._schema.problems import Problem, SchemaError

__all__ = ["Problem", "SchemaError", "describe"]
