"""The types of the columns of CSV files.

A column gets the first of the types in `Fits` that all its values in all files fit.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import cache, cached_property
from typing import Any

from mobula.data._blocks.columns import Column
from mobula.data._blocks.unify import FLOAT_EXACT_MAX
from mobula.data._io.text import has_match
from mobula.data._lazy import np, pa, pc


class Fits(enum.Flag):
    """The types that values can be converted to without loss, in the order in which Arrow prefers them.

    Every value fits text.
    """

    TEXT = 0
    NULL = enum.auto()
    INTEGER = enum.auto()
    BOOLEAN = enum.auto()
    DATE = enum.auto()
    TIME = enum.auto()
    SECONDS = enum.auto()
    NANOSECONDS = enum.auto()
    ZONED_SECONDS = enum.auto()
    ZONED_NANOSECONDS = enum.auto()
    POINT_FLOAT = enum.auto()
    COMMA_FLOAT = enum.auto()


ANY = ~Fits.TEXT
FLOAT = Fits.POINT_FLOAT | Fits.COMMA_FLOAT
_FINER_TIMES = {
    Fits.DATE: Fits.SECONDS | Fits.NANOSECONDS,
    Fits.SECONDS: Fits.NANOSECONDS,
    Fits.ZONED_SECONDS: Fits.ZONED_NANOSECONDS,
}


@cache
def _arrow_types() -> dict[Fits, pa.DataType]:
    return {
        Fits.NULL: pa.null(),
        Fits.INTEGER: pa.int64(),
        Fits.BOOLEAN: pa.bool_(),
        Fits.DATE: pa.date32(),
        Fits.TIME: pa.time32("s"),
        Fits.SECONDS: pa.timestamp("s"),
        Fits.NANOSECONDS: pa.timestamp("ns"),
        Fits.ZONED_SECONDS: pa.timestamp("s", "UTC"),
        Fits.ZONED_NANOSECONDS: pa.timestamp("ns", "UTC"),
        Fits.POINT_FLOAT: pa.float64(),
        Fits.COMMA_FLOAT: pa.float64(),
    }


@dataclass(frozen=True)
class CsvFindings:
    """What is known about the columns.

    Attributes:
        declared: the types that the program has given.
        encodes_text: whether columns of text are dictionaries.
        fits: for each column, the types that all its values fit.
        has_commas: a file with semicolons has a number that can only have a decimal comma.
        has_points: a file with semicolons has a number that can only have a decimal point.
    """

    declared: Mapping[str, pa.DataType]
    encodes_text: bool
    fits: Mapping[str, Fits] = field(default_factory=dict)
    has_commas: bool = False
    has_points: bool = False

    def merged(self, later: CsvFindings) -> CsvFindings:
        """Returns the findings for these rows and the later rows together."""
        fits = {**self.fits, **{name: self.fits.get(name, ANY) & each for name, each in later.fits.items()}}
        return replace(
            self,
            fits=fits,
            has_commas=self.has_commas or later.has_commas,
            has_points=self.has_points or later.has_points,
        )

    @property
    def uses_decimal_commas(self) -> bool:
        """Whether the files with semicolons are read with decimal commas."""
        return self.has_commas and not self.has_points

    def doubts(self) -> list[str]:
        """Returns a warning for each column in which every point could also be a thousands separator."""
        unsure = [
            name
            for name, fits in self.fits.items()
            if fits == Fits.POINT_FLOAT and not (self.has_points or self.has_commas)
        ]
        remedy = 'decimal_point="." confirms this, and decimal_point="," keeps them as text'
        return [
            f"read_csv reads numbers like 1.500 in column {name!r} as 1.5, although the file has semicolons: {remedy}"
            for name in unsure
        ]

    def schema(self) -> pa.Schema:
        """Returns the narrowest schema that holds all the rows."""
        types = _arrow_types()
        text = pa.dictionary(pa.int32(), pa.string()) if self.encodes_text else pa.string()
        usable = ~(Fits.POINT_FLOAT if self.uses_decimal_commas else Fits.COMMA_FLOAT)
        inferred = {name: next((types[each] for each in fits & usable), text) for name, fits in self.fits.items()}
        return pa.schema({name: self.declared.get(name, kind) for name, kind in inferred.items()})


def _cell(number: str) -> str:
    return f'(^|[;\r\n])"? *[-+]?({number}) *"?[;\r\n]'


def _decimal(mark: str) -> str:
    """Returns the pattern of numbers with a decimal mark.

    It excludes those like 1,500 and 1.500, where the mark may separate thousands.
    """
    return rf"\d*{mark}(\d{{1,2}}|\d{{4,}}|\d+[eE][-+]?\d+)|(0\d*|\d{{4,}})?{mark}\d{{3}}"


def has_decimal_comma(data: bytes) -> bool:
    """Reports whether rows with semicolons have a number such as 1,5 or 1.234,5."""
    return has_match(data, _cell(_decimal(",") + r"|\d+((\.| |\xc2\xa0|\xe2\x80\xaf)\d{3})+,\d+"))


def has_decimal_point(data: bytes) -> bool:
    """Reports whether rows with semicolons have a number such as 1.5."""
    return has_match(data, _cell(_decimal(r"\.")))


class Examiner:
    """Finds the types that some columns of one chunk fit.

    ``convert`` parses the named columns. Its keyword arguments override fields of ConvertOptions.
    """

    def __init__(
        self, data: bytes, quote: bytes, convert: Callable[..., pa.Table], names: list[str], options: Any
    ) -> None:
        self._data = data
        self._quote = quote
        self._convert = convert
        self._table = convert(names)
        self._bits = {bit for bit in (0, 1) if str(bit) in (*options.true_values, *options.false_values)}

    def fits(self) -> dict[str, Fits]:
        """Returns the types that each column fits. For floats it says FLOAT, whatever the decimal mark is."""
        return {
            name: self._column_fits(name, values)
            for name, values in zip(self._table.column_names, self._table.columns, strict=True)
        }

    def _column_fits(self, name: str, values: Column) -> Fits:
        kind = next((fits for fits, kind in _arrow_types().items() if kind == values.type), Fits.TEXT)
        if kind == Fits.NULL:
            return ANY
        if kind in (Fits.INTEGER, Fits.POINT_FLOAT):
            if self._has_quoted_leading_zero(name):
                return Fits.TEXT
            return (
                self._integer_fits(name, values)
                if kind == Fits.INTEGER
                else Fits.TEXT
                if self._has_long_integer(name, values)
                else FLOAT
            )
        if kind not in _FINER_TIMES:
            return kind
        seconds = _range(values.cast(pa.timestamp("s")).cast(pa.int64()))
        # Nanoseconds in 64 bits reach from the year 1677 to 2262.
        too_fine = Fits.NANOSECONDS | Fits.ZONED_NANOSECONDS if max(map(abs, seconds)) >= 2**63 // 10**9 else Fits.TEXT
        return kind | (_FINER_TIMES[kind] & ~too_fine)

    def _integer_fits(self, name: str, values: Column) -> Fits:
        least, most = _range(values)
        if self._may_have_hexadecimals and _any(pc.match_substring(self._texts[name], "0x", ignore_case=True)):
            # Arrow reads 0xFFFFFFFFFFFFFFFF as -1.
            wraps_around = _matching(self._texts[name], "(?i)0x[89a-f][0-9a-f]{15}")
            return Fits.TEXT if wraps_around else Fits.INTEGER
        fits = Fits.INTEGER | Fits.BOOLEAN if {least, most} <= self._bits else Fits.INTEGER
        return fits | FLOAT if max(-least, most) <= FLOAT_EXACT_MAX else fits

    def _has_long_integer(self, name: str, values: Column) -> bool:
        """Reports whether a column of floats has an integer that a float may not hold exactly.

        If such integers are ids, different ids would become equal as floats.
        """
        least, most = _range(values)
        if not max(-least, most) >= FLOAT_EXACT_MAX:
            return False
        return any(
            abs(Decimal(text)) > FLOAT_EXACT_MAX for text in _matching(self._texts[name], r"^\s*[-+]?\d{16,}\s*$")
        )

    def _has_quoted_leading_zero(self, name: str) -> bool:
        """Reports whether a column has a code such as "007" in quotes, which is how write_csv writes text."""
        if not self._may_have_quoted_zeros or not (codes := _matching(self._texts[name], r"^0\d+$")):
            return False
        # With these options, only the codes without quotes become null.
        unquoted_as_null = {"null_values": codes, "strings_can_be_null": True, "quoted_strings_can_be_null": False}
        quoted = self._convert([name], column_types={name: pa.string()}, **unquoted_as_null)[name]
        return _any(pc.match_substring_regex(quoted, r"^0\d+$"))

    @cached_property
    def _texts(self) -> pa.Table:
        numeric = [field.name for field in self._table.schema if field.type in (pa.int64(), pa.float64())]
        return self._convert(numeric, column_types=dict.fromkeys(numeric, pa.string()))

    @cached_property
    def _may_have_hexadecimals(self) -> bool:
        # NumPy is faster than a pattern, which stops at each of the many zeros in a table of numbers.
        text = np.frombuffer(self._data, np.uint8)
        return any(letter in self._data and ((text[:-1] == ord("0")) & (text[1:] == letter)).any() for letter in b"xX")

    @cached_property
    def _may_have_quoted_zeros(self) -> bool:
        quote = rf"\x{self._quote.hex()}"
        return bool(self._quote) and self._quote in self._data and has_match(self._data, rf"{quote}0\d+{quote}")


def _range(values: Column) -> tuple[Any, Any]:
    least, most = pc.min_max(values).values()
    return least.as_py(), most.as_py()


def _any(flags: Column) -> bool:
    return bool(pc.any(flags).as_py())


def _matching(texts: Column, pattern: str) -> list[str]:
    return list(texts.filter(pc.match_substring_regex(texts, pattern)).unique().to_pylist())
