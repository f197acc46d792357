"""Describes the remote functions and actors of a module, so that programs in other languages can call them.

``python -m mobula.gen shop.prices -o prices.json`` writes a schema. From the schema, ``mobula-gen`` generates typed
stubs for Go, Python and TypeScript.
"""

from __future__ import annotations

from mobula._schema.module import describe
from mobula._schema.problems import Problem, SchemaError

__all__ = ["Problem", "SchemaError", "describe"]
