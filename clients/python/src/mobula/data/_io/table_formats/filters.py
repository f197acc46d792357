"""The comparisons that can be passed to a format's library, and their form in SQL.

The libraries convert constants and order special floats by rules of their own. So a comparison is passed on only if its
constant has the type of the column, and if no such rule can drop a row that Arrow would keep.
"""

from __future__ import annotations

import datetime
import math
import re

from mobula.data._blocks.unify import FLOAT_EXACT_MAX
from mobula.data._engine.conditions import AllOf, Comparison, Condition
from mobula.data._lazy import pa

_MEMBERS_MAX = 1000
"""The longest "in" list that is passed on. Parsing a longer list costs the libraries more time than it saves."""


def is_portable(comparison: Comparison, kind: pa.DataType) -> bool:
    """Reports whether every library keeps all rows for which a comparison is true, given the type of its column."""
    if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]*", comparison.column):
        return False
    if comparison.operator in ("is_null", "is_not_null"):
        return bool(pa.types.is_primitive(kind) or _is_text(kind))
    if kind == pa.float64() and comparison.operator in ("!=", "in"):  # Statistics say nothing about NaN.
        return False
    if pa.types.is_boolean(kind) and comparison.operator not in ("==", "!="):
        return False
    values = comparison.value if comparison.operator == "in" else [comparison.value]
    return 0 < len(values) <= _MEMBERS_MAX and all(_has_type(value, kind) for value in values)


def _is_text(kind: pa.DataType) -> bool:
    return kind in (pa.string(), pa.large_string())


def _has_type(value: object, kind: pa.DataType) -> bool:
    if type(value) is int and pa.types.is_integer(kind):
        limit: int = 2 ** (kind.bit_width - 1)
        return (-limit if pa.types.is_signed_integer(kind) else -1) < value < limit
    if (type(value) is int or type(value) is float) and kind == pa.float64():
        # Some libraries order -0.0 before 0.0.
        return value != 0 and (math.isfinite(value) if type(value) is float else abs(value) <= FLOAT_EXACT_MAX)
    if type(value) is str:  # The dialects of SQL differ in their escapes, and Delta Lake stores no empty partition.
        return _is_text(kind) and value.isprintable() and "\\" not in value and value != ""
    if type(value) is datetime.datetime and pa.types.is_timestamp(kind):
        # Lance reads a time in the zone of its column. A parser may use nanoseconds, which cover only these years.
        return bool(kind == pa.timestamp("us", "UTC" if value.tzinfo else None)) and 1678 < value.year < 2262
    return (type(value), kind) in ((bool, pa.bool_()), (datetime.date, pa.date32()))


def to_sql(condition: Condition, quote: str) -> str:
    """Returns a condition of portable comparisons as SQL. ``quote`` is the mark around the name of a column."""
    if not isinstance(condition, Comparison):
        word = " AND " if isinstance(condition, AllOf) else " OR "
        return f"({word.join(to_sql(each, quote) for each in condition.conditions)})"
    column = f"{quote}{condition.column}{quote}"
    match condition.operator:
        case "is_null":
            return f"{column} IS NULL"
        case "is_not_null":
            return f"{column} IS NOT NULL"
        case "in":
            return f"{column} IN ({', '.join(map(_literal, condition.value))})"
        case operator:
            return f"{column} {'=' if operator == '==' else operator} {_literal(condition.value)}"


def _literal(value: object) -> str:
    if isinstance(value, datetime.datetime):
        in_utc = value.astimezone(datetime.UTC).replace(tzinfo=None) if value.tzinfo else value
        return f"TIMESTAMP '{in_utc.isoformat(' ')}'"
    if isinstance(value, datetime.date):
        return f"DATE '{value}'"
    return "'" + value.replace("'", "''") + "'" if isinstance(value, str) else repr(value)
