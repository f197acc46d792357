"""Comparisons of columns of each type with constants of each kind, and the rows that DuckDB gives for them."""

import math
import operator
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import NamedTuple
from zoneinfo import ZoneInfo

import duckdb
import pyarrow as pa

OPERATORS = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
BERLIN = ZoneInfo("Europe/Berlin")
NIGHT = datetime(2024, 10, 27, 0, 30)  # Berlin's clocks go back half an hour later, in UTC.
TIMES = [datetime(1969, 12, 31, 23, 59, 59), datetime(2024, 10, 27), NIGHT, NIGHT + timedelta(hours=1)]
PRICES = [Decimal(text) for text in ("-19.99", "-1", "0", "0.1", "0.35", "1", "19.99", "20", "999.99")]
FLOATS = [-math.inf, -19.99, -0.0, 0.0, 0.1, 0.35, 1.0, 19.99, 2.0**24, 2.0**53, 3e38, math.inf, math.nan]

NUMBERS = [
    *(0, 1, -1, 20, 127, 128, 255, 256, -129, 2**24 + 1, 2**31, 2**32, 2**53 + 1),
    *(2**63 - 1, 2**63, -(2**63), -(2**63) - 1, 2**64 - 1, 2**64, 10**30),
    *(0.0, 0.1, 0.35, 0.5, -0.5, 1.0, 19.99, -19.99, 19.995, 0.1 + 0.2, 255.5, 1e-50, 1e39, -1e39, math.inf, -math.inf),
    *map(Decimal, ("0.1", "0.35", "0.350", "1", "19.99", "19.991", "-19.989", "1000", "18446744073709551614.5")),
]
DAYS = [date(1, 1, 1), date(1969, 12, 31), date(2024, 10, 27), date(9999, 12, 31)]
NAIVE = [*TIMES, NIGHT + timedelta(microseconds=1), NIGHT - timedelta(milliseconds=1), datetime(9999, 12, 31, 1)]
IN_UTC = [each.replace(tzinfo=UTC) for each in NAIVE]
ZONED = [each.astimezone(zone) for each in IN_UTC for zone in (BERLIN, timezone(timedelta(hours=-5)))]
SPANS = [timedelta(seconds=-1), timedelta(0), timedelta(seconds=1), timedelta(days=1)]
CLOCK = [time(0), time(0, 0, 1), time(23, 59, 59)]


def _integers(kind: pa.DataType) -> list[int]:
    least = -(2 ** (kind.bit_width - 1)) if pa.types.is_signed_integer(kind) else 0
    most = least + 2**kind.bit_width - 1
    return sorted({least, most - 1, most, *(n for n in (-1, 0, 1, 20, 2**53, 2**53 + 1, 2**63) if least <= n <= most)})


def _columns() -> dict[pa.DataType, tuple[list, list]]:
    """Returns the values of a column of each type, and the constants to compare it with."""
    found = {}
    for bits in 8, 16, 32, 64:
        for kind in map(pa.type_for_alias, (f"int{bits}", f"uint{bits}")):
            found[kind] = _integers(kind), NUMBERS
    for kind in pa.decimal128(5, 2), pa.decimal128(15, 2), pa.decimal128(38, 6), pa.decimal256(50, 2):
        found[kind] = PRICES, NUMBERS
    found[pa.decimal32(5, 2)] = found[pa.decimal64(15, 2)] = PRICES, NUMBERS
    found[pa.float32()] = found[pa.float64()] = FLOATS, NUMBERS
    found[pa.date32()] = found[pa.date64()] = DAYS, [*DAYS, *NAIVE, *IN_UTC, *ZONED]
    for unit in "s", "ms", "us", "ns":
        found[pa.timestamp(unit)] = TIMES, [*DAYS, *NAIVE, *IN_UTC]
        found[pa.timestamp(unit, "UTC")] = TIMES, [*DAYS, *NAIVE, *IN_UTC, *ZONED]
        found[pa.timestamp(unit, "Europe/Berlin")] = TIMES, [*DAYS, *IN_UTC, *ZONED]
    found[pa.duration("s")] = found[pa.duration("ns")] = SPANS, [*SPANS, timedelta(milliseconds=1), timedelta(10**6)]
    found[pa.time32("s")] = found[pa.time64("us")] = CLOCK, [*CLOCK, time(0, 0, 0, 500)]
    return found


COLUMNS = _columns()


class Case(NamedTuple):
    """A comparison of the column x. The operator "in" has a list of constants."""

    symbol: str
    constant: object
    rows: list[int]

    def of(self, column: object) -> object:
        """Builds the comparison for a column of Data or a field of Arrow."""
        if self.symbol != "in":
            return OPERATORS[self.symbol](column, self.constant)
        return (column.is_in if hasattr(column, "is_in") else column.isin)(self.constant)


def table_of(kind: pa.DataType) -> pa.Table:
    """Returns the rows of a type, with their numbers in the column row."""
    values = pa.array([*COLUMNS[kind][0], None], kind)
    return pa.table({"row": range(len(values)), "x": values})


def _literal(constant: object) -> str:
    if isinstance(constant, datetime):
        return f"{'TIMESTAMPTZ' if constant.tzinfo else 'TIMESTAMP'} '{constant}'"
    if isinstance(constant, date | time):
        return f"{type(constant).__name__} '{constant}'"
    if isinstance(constant, timedelta):
        return f"to_microseconds({constant // timedelta(microseconds=1)})"
    if isinstance(constant, float) and (math.isinf(constant) or "e" in repr(constant)):
        return f"'{constant}'::DOUBLE"
    return str(constant)


def _sql(symbol: str, constant: object, kind: pa.DataType) -> str:
    if symbol == "in":
        return " OR ".join(_sql("==", each, kind) for each in constant)
    condition = f"x {symbol} {_literal(constant)}"
    # DuckDB takes NaN for the greatest number. In Data it is unordered, as in Python.
    return f"{condition} AND NOT isnan(x)" if pa.types.is_floating(kind) and symbol in (">", ">=") else condition


def _for_duckdb(kind: pa.DataType) -> pa.DataType:
    """Returns a type with the same values, in which DuckDB has room for every constant."""
    if pa.types.is_decimal(kind):
        return pa.decimal128(38, kind.scale)
    return pa.timestamp("us", kind.tz) if pa.types.is_timestamp(kind) else kind


def cases(kind: pa.DataType) -> list[Case]:
    """Returns each operator with each constant of a type, and "in" with each constant and each adjacent pair."""
    constants = COLUMNS[kind][1]
    pairs = [(symbol, each) for symbol in OPERATORS for each in constants]
    pairs += [("in", constants[at : at + size]) for size in (1, 2) for at in range(len(constants))]
    rows = table_of(kind)
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
        database.sql("SET TimeZone = 'UTC'")
        database.register("given", rows.set_column(1, "x", rows["x"].cast(_for_duckdb(kind))))
        answers = database.sql(f"SELECT {', '.join(_sql(*pair, kind) for pair in pairs)} FROM given ORDER BY row")
        by_case = zip(*answers.fetchall(), strict=True)
    return [Case(*pair, [at for at, it in enumerate(found) if it]) for pair, found in zip(pairs, by_case, strict=True)]
