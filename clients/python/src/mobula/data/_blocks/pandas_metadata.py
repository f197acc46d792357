"""The description of its columns that a table from pandas carries.

In pandas, each column is converted to the type that the description names.
"""

from __future__ import annotations

import json
from collections.abc import Collection

from mobula.data._lazy import pa

_KEY = b"pandas"


def without(block: pa.Table, names: Collection[str]) -> pa.Table:
    """Returns a block whose description leaves out some columns."""
    metadata = block.schema.metadata or {}
    if _KEY not in metadata or not names:
        return block
    description = json.loads(metadata[_KEY])
    description["columns"] = [
        each for each in description["columns"] if each.get("field_name", each["name"]) not in names
    ]
    description["index_columns"] = [
        each for each in description["index_columns"] if not isinstance(each, str) or each not in names
    ]
    # If the former names were numbers, pandas would convert a new name to a number too.
    description["column_indexes"] = []
    return block.replace_schema_metadata({**metadata, _KEY: json.dumps(description)})


def updated(block: pa.Table, former: pa.Schema) -> pa.Table:
    """Removes columns from the description that a block has inherited from a former schema.

    It removes those that are new or have another type.
    """
    inherited = (former.metadata or {}).get(_KEY)
    if inherited is None or inherited != (block.schema.metadata or {}).get(_KEY):
        return block
    types = dict(zip(former.names, former.types, strict=True))
    return without(block, [field.name for field in block.schema if types.get(field.name) != field.type])
