"""Expressions over columns, which Arrow evaluates for a whole block at a time.

An example is ``(col("price") * col("count") > 100) & col("paid")``.
"""

from __future__ import annotations

import ast
import builtins
import functools
import inspect
import operator
import reprlib
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Literal, NoReturn, Self

from mobula._library_api.ray_options import refuse_attributes, unsupported
from mobula.data import _earlier_names
from mobula.data._blocks import (
    arithmetic,
    branches,
    categories,
    columns,
    comparisons,
    constants,
    decimals,
    lists,
    tables,
)
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._engine import evaluation, shapes
from mobula.data._engine.evaluation import Dependency, FewRows, Generated
from mobula.data._engine.functions import Function, awaited
from mobula.data._engine.sampling import Purpose, RandomSeedConfig, Seeds
from mobula.data._engine.shapes import Shape
from mobula.data._engine.task import choose
from mobula.data._io.download import FILES_AT_ONCE, contents
from mobula.data._lazy import np, pa, pc
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from numpy.typing import DTypeLike
    from pyarrow.fs import FileSystem

__all__ = [
    "DataType",
    "Expr",
    "Then",
    "When",
    "col",
    "download",
    "lit",
    "monotonically_increasing_id",
    "parse",
    "pyarrow_udf",
    "random",
    "star",
    "udf",
    "unnest",
    "uuid",
    "when",
]

Kernel = str | Callable[..., Column]
"""A function of columns and scalars, or the name of one in pyarrow.compute."""


def _call(text: str, kernel: Kernel, operands: Iterable[object], /, *args: object, **kwargs: object) -> Expr:
    """Returns the expression ``kernel(*operands, *args, **kwargs)``."""
    inputs = list(map(_operand, operands))
    return _of_parts(text, functools.partial(_evaluate, text, kernel, inputs, args, kwargs), inputs)


def _operand(value: object) -> Expr:
    return value if isinstance(value, Expr) else lit(value)


def _of_parts(text: str, value: Callable[[Block], Column], parts: Sequence[Expr]) -> Expr:
    """Returns an expression that depends on nothing but other expressions."""
    needs = [need for each in parts for need in each._needs]
    return Expr(text, value, needs=needs)._with_shape(shapes.of_function(each._shape for each in parts))


def _shape_of(operand: object) -> Shape:
    return operand._shape if isinstance(operand, Expr) else shapes.of_constant(operand)


def _evaluate(
    text: str, kernel: Kernel, inputs: list[Expr], args: tuple[object, ...], kwargs: dict[str, object], block: Block
) -> Column:
    values = [each._value(block) for each in inputs]
    try:
        return (getattr(pc, kernel) if isinstance(kernel, str) else kernel)(*values, *args, **kwargs)
    except (pa.ArrowNotImplementedError, pa.ArrowTypeError) as error:
        if any(map(_has_no_values, values)):
            return pa.nulls(len(block))
        kinds = " and ".join(str(value.type) for value in values)
        raise TypeError(
            f"{text} cannot be computed for {kinds}{_advice_on_text(values)}{_advice_on_zones(values)}"
        ) from error
    except OverflowError as error:
        raise OverflowError(f"{text} cannot be computed: {error}") from None


def _advice_on_zones(values: list[Column]) -> str:
    """Returns the end of the error for times of which only some have a zone."""
    if not all(pa.types.is_timestamp(value.type) for value in values):
        return ""
    if len(values) != 2 or (values[0].type.tz is None) == (values[1].type.tz is None):
        return ""
    return ". Only one side has a time zone. Give a datetime a tzinfo exactly if its column has a zone"


def _advice_on_text(values: list[Column]) -> str:
    """Returns the end of the error for two operands of which one is text and the other a number or a time."""
    texts = [value for value in values if value.type in (pa.string(), pa.large_string())]
    if len(values) != 2 or len(texts) != 1:
        return ""
    other = next(value.type for value in values if value is not texts[0])
    is_time = pa.types.is_timestamp(other) or pa.types.is_date(other)
    if not (is_time or pa.types.is_integer(other) or pa.types.is_floating(other) or pa.types.is_decimal(other)):
        return ""
    if isinstance(texts[0], pa.Scalar):
        wanted = "a datetime.datetime or a datetime.date" if is_time else "a number"
        return f". Give {wanted} in place of the text {texts[0].as_py()!r}"
    return (
        f'. Convert the text with cast("{other}"). A partition column is text unless the reader is given its type, '
        'with partitioning=Partitioning("hive", field_types=...)'
    )


def _has_no_values(value: Column) -> bool:
    """Reports whether a column has no values in a block, so that its type there may be a guess."""
    return bool(pa.types.is_null(value.type) or (not isinstance(value, pa.Scalar) and len(value) == value.null_count))


def _operator(symbol: str, kernel: Kernel, reflected: bool = False) -> Callable[[Expr, object], Expr]:
    def method(self: Expr, other: object) -> Expr:
        left, right = (other, self) if reflected else (self, other)
        result = _call(f"({left!r} {symbol} {right!r})", kernel, (left, right))
        result._operation = symbol, left, right
        return result._with_shape(shapes.of_operator(symbol, _shape_of(left), _shape_of(right)))

    return method


def _arithmetic(symbol: str, kernel: Callable[..., Column], reflected: bool = False) -> Callable[[Expr, object], Expr]:
    return _operator(symbol, functools.partial(decimals.calculate, symbol, kernel), reflected)


def _comparison(symbol: str, kernel: str) -> Callable[[Expr, object], Expr]:
    def method(self: Expr, other: object) -> Expr:
        text = f"({self!r} {symbol} {other!r})"
        if _has_too_many_digits(other):
            result = _call(text, comparisons.compare_with_number, [self], kernel, other)
        elif symbol in ("==", "!="):
            result = _call(text, functools.partial(comparisons.compare, kernel), (self, other))
            result._operation = symbol, self, other
        else:
            sides = [Expr(text, side.with_order) if isinstance(side, _Column) else side for side in (self, other)]
            result = _call(text, functools.partial(comparisons.compare_in_order, text, kernel), sides)
        return result._with_shape(shapes.of_operator(symbol, self._shape, _shape_of(other)))

    return method


def _has_too_many_digits(operand: object) -> bool:
    """Reports whether an operand is a number that no type of Arrow holds."""
    if not isinstance(operand, int | Decimal):
        return False
    try:
        constants.scalar(operand)
    except pa.ArrowInvalid:
        return True
    return False


def _division(
    symbol: str, kernel: Callable[[Column, Column], Column], reflected: bool = False
) -> Callable[[Expr, object], Expr]:
    def method(self: Expr, other: object) -> Expr:
        left, right = (other, self) if reflected else (self, other)
        text = f"({left!r} {symbol} {right!r})"
        divide = functools.partial(decimals.calculate, symbol, kernel)
        return _call(text, functools.partial(_divide_alike, text, divide), (left, right))

    return method


def _divide_alike(text: str, kernel: Callable[[Column, Column], Column], left: Column, right: Column) -> Column:
    """Divides, and has the run fail if one block was rounded as integers are while another has floats."""
    result = kernel(left, right)
    choices = evaluation.choices.get()
    if choices is None or isinstance(result, pa.Scalar) or result.null_count == len(result):
        return result
    if not pa.types.is_integer(result.type):
        choose(choices, text, "fractions")
    elif choices.get(text) != "integers":
        left, right, rounded = (each.cast(pa.float64(), safe=False) for each in (left, right, result))
        if pc.any(pc.not_equal(kernel(left, right), rounded)).as_py():
            choose(choices, text, "integers")
    return result


def _method(kernel: str) -> Callable[..., Expr]:
    """Returns a method whose arguments are the options of one of Arrow's functions."""

    def method(self: Expr | _Namespace, *args: object, **kwargs: object) -> Expr:
        operand = self if isinstance(self, Expr) else self._expr
        result = _call(f"{kernel}({', '.join(map(repr, (operand, *args)))})", kernel, [operand], *args, **kwargs)
        if kernel in _TESTS and not args and not kwargs:
            return result._with_shape(_TESTS[kernel](operand._shape))
        return result

    return method


_TESTS: dict[str, Callable[[Shape], Shape]] = {
    "invert": shapes.of_negation,
    "is_null": functools.partial(shapes.of_test, operator="is_null"),
    "is_valid": functools.partial(shapes.of_test, operator="is_not_null"),
}


@refuse_attributes(
    "data_type expand_projection get_type is_idempotent nullable structurally_equals to_field to_pyarrow"
)
class Expr:
    """An expression, built from `col`, `lit` and operators.

    Expressions have Python's arithmetic and comparisons. For "and", "or" and "not", write ``&``, ``|`` and ``~``, with
    each comparison in parentheses. A division of two integers gives an integer, rounded toward zero, as in SQL.
    ``//`` and ``%`` of two integers follow that division, so ``-7 % 3`` is -1.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import col
        >>> data.range(10).filter((col("id") > 5) & (col("id") % 4 == 0)).take_all()
        [{'id': 8}]
    """

    _shape = Shape()

    def __init__(
        self,
        text: builtins.str,
        value: Callable[[Block], Column],
        name: builtins.str | None = None,
        *,
        needs: Sequence[Dependency] = (),
    ) -> None:
        self._text = text
        self._value = value
        self._needs = needs
        self.name = name or text
        # the symbol and the operands, if an operator has built it
        self._operation: tuple[builtins.str, object, object] | None = None

    def _with_shape(self, shape: Shape) -> Self:
        self._shape = shape
        return self

    def __getstate__(self) -> dict[builtins.str, object]:
        # Checkpoints store a digest of this state, which the shape must not change. A plan keeps what it needs of it.
        return {name: value for name, value in vars(self).items() if name != "_shape"}

    def _equal_columns(self) -> builtins.list[tuple[builtins.str, builtins.str]]:
        """Returns the pairs of columns that the condition of a join requires to be equal."""
        match self._operation:
            case "&", Expr() as left, Expr() as right:
                return left._equal_columns() + right._equal_columns()
            case "==", _Column() as first, _Column() as second:
                return [(first._text, second._text)]
        raise ValueError(
            f'the condition of a join must consist of comparisons such as col("a") == col("b"), joined by &, not {self}'
        )

    def evaluate(self, block: Block) -> Column:
        """Returns the value for each row of an Arrow table."""
        value = self._value(block)
        return pa.repeat(value, len(block)) if isinstance(value, pa.Scalar) else value

    def _columns(self, name: builtins.str, block: Block) -> dict[builtins.str, Column]:
        """Returns the columns that `Dataset.with_columns` sets for this expression."""
        return {name: self.evaluate(block)}

    def __repr__(self) -> builtins.str:
        return self._text

    def __bool__(self) -> NoReturn:
        raise TypeError(
            "an expression is neither true nor false: write &, | and ~ for and, or and not, "
            "with each comparison in parentheses"
        )

    __add__ = _arithmetic("+", arithmetic.add)
    __radd__ = _arithmetic("+", arithmetic.add, True)
    __sub__ = _arithmetic("-", arithmetic.subtract)
    __rsub__ = _arithmetic("-", arithmetic.subtract, True)
    __mul__ = _arithmetic("*", arithmetic.multiply)
    __rmul__ = _arithmetic("*", arithmetic.multiply, True)
    __truediv__ = _division("/", arithmetic.divide)
    __rtruediv__ = _division("/", arithmetic.divide, True)
    __floordiv__ = _division("//", arithmetic.floor_divide)
    __rfloordiv__ = _division("//", arithmetic.floor_divide, True)
    __mod__ = _division("%", arithmetic.remainder)
    __rmod__ = _division("%", arithmetic.remainder, True)
    __and__ = _operator("&", arithmetic.logical_and)
    __or__ = _operator("|", arithmetic.logical_or)
    __lt__ = _comparison("<", "less")
    __le__ = _comparison("<=", "less_equal")
    __gt__ = _comparison(">", "greater")
    __ge__ = _comparison(">=", "greater_equal")
    __eq__, __ne__ = _comparison("==", "equal"), _comparison("!=", "not_equal")  # type: ignore[assignment]
    __pow__ = _arithmetic("**", functools.partial(arithmetic.checked, "power"))
    __invert__, is_null, is_not_null = map(_method, ("invert", "is_null", "is_valid"))
    ceil, floor, round, trunc, sign = map(_method, ("ceil", "floor", "round", "trunc", "sign"))
    exp, ln, log2, log10 = map(_method, ("exp", "ln", "log2", "log10"))
    sin, cos, tan, asin, acos, atan = map(_method, ("sin", "cos", "tan", "asin", "acos", "atan"))

    def cast(self, *args: object, **kwargs: object) -> Expr:
        """The value with another type. The arguments are those of Arrow's function: ``target_type`` and ``safe``.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.from_items(["3"]).with_column("half", col("item").cast("double") / 2).take_all()
            [{'item': '3', 'half': 1.5}]
        """
        return _call(f"cast({', '.join(map(repr, (self, *args)))})", arithmetic.cast, [self], *args, **kwargs)

    def power(self, other: object = None, *, exponent: object = None) -> Expr:
        """The value raised to a power, which has either name."""
        if (other is None) == (exponent is None):
            raise TypeError("power needs one exponent")
        return self ** (other if exponent is None else exponent)

    def is_nan(self) -> Expr:
        """Whether the value is NaN."""
        return _method("is_nan")(self)

    def is_inf(self) -> Expr:
        """Whether the value is infinite."""
        return _method("is_inf")(self)

    def is_finite(self) -> Expr:
        """Whether the value is neither infinite nor NaN."""
        return _method("is_finite")(self)

    def negate(self, *args: object, **kwargs: Any) -> Expr:
        """The negated value. The arguments are passed to Arrow's function."""
        return _call(f"negate({self})", arithmetic.negate, [self], *args, **kwargs)

    def abs(self, *args: object, **kwargs: Any) -> Expr:
        """The absolute value. The arguments are passed to Arrow's function."""
        return _call(f"abs({self})", functools.partial(arithmetic.checked, "abs"), [self], *args, **kwargs)

    __neg__ = negate
    __abs__ = abs

    def is_in(self, values: Iterable[object]) -> Expr:
        """Whether the value is one of these.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.range(10).filter(col("id").is_in([2, 3])).take_all()
            [{'id': 2}, {'id': 3}]
        """
        members = list(values)
        result = _call(f"({self} in {reprlib.repr(members)})", comparisons.Members(members).contain, [self])
        return result._with_shape(shapes.of_membership(self._shape, members))

    def not_in(self, values: Iterable[object]) -> Expr:
        """Whether the value is none of these."""
        return ~self.is_in(values)

    def fill_null(self, value: object) -> Expr:
        """The value, or another value where it is null. NaN is not null.

        Args:
            value: a constant or an expression. The types are joined as in `when`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.from_items([2, None]).with_column("item", col("item").fill_null(0)).take_all()
            [{'item': 2}, {'item': 0}]
        """
        other = _operand(value)
        text = f"fill_null({self}, {other})"
        return _of_parts(text, functools.partial(branches.fill, text, self.evaluate, _for_rows(other)), [self, other])

    def alias(self, name: builtins.str) -> Expr:
        """The same expression, with the name that `Dataset.with_columns` gives its column."""
        return Expr(self._text, self._value, name, needs=self._needs)._with_shape(self._shape)

    @property
    def str(self) -> _Text:
        """Functions of text, such as ``len``, ``lower``, ``strip``, ``contains``, ``replace`` and ``split``.

        ``match_regex``, ``replace_regex`` and ``extract`` take a regular expression. ``extract`` needs named groups,
        and gives a struct with a text for each group, or null if the value does not match.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.from_items([" Tea "]).with_column("item", col("item").str.strip().str.lower()).take_all()
            [{'item': 'tea'}]
            >>> number = col("item").str.extract("(?P<ms>[0-9]+) ms").struct["ms"].cast("int64")
            >>> data.from_items(["took 12 ms", "failed"]).with_column("item", number).take_all()
            [{'item': 12}, {'item': None}]
        """
        return _Text(self)

    @property
    def dt(self) -> _Time:
        """Functions of dates and times, such as ``year``, ``month``, ``day``, ``hour``, ``strftime`` and ``floor``.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> from datetime import date
            >>> data.from_items([date(2024, 5, 17)]).with_column("item", col("item").dt.month()).take_all()
            [{'item': 5}]
        """
        return _Time(self)

    @property
    def list(self) -> _List:
        """Functions of lists: ``len``, ``get``, ``slice``, ``sort`` and ``flatten``.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.from_items([{"tags": ["a", "b"]}]).with_column("count", col("tags").list.len()).take_all()
            [{'tags': ['a', 'b'], 'count': 2}]
        """
        return _List(self)

    @property
    def struct(self) -> _Struct:
        """The fields of structs.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.from_items([{"user": {"name": "Ada"}}]).with_column("user", col("user").struct["name"]).take_all()
            [{'user': 'Ada'}]
        """
        return _Struct(self)

    @property
    def map(self) -> _Map:
        """The keys and values of maps."""
        return _Map(self)

    @property
    def arr(self) -> _FixedList:
        """Functions of lists of a fixed size."""
        return _FixedList(self)


class _Column(Expr):
    """A column. Functions get its plain values. Comparisons and copies get its ordered categories."""

    def __init__(self, source: str, name: str) -> None:
        super().__init__(source, lambda block: columns.decoded(tables.column(block, source)), name)
        self._shape = shapes.of_column(source)

    def with_order(self, block: Block) -> Column:
        return categories.decoded_unless_ordered(tables.column(block, self._text))

    def _columns(self, name: str, block: Block) -> dict[str, Column]:
        return {name: self.with_order(block)}

    def alias(self, name: str) -> Expr:
        return _Column(self._text, name)


class _Unnested(Expr):
    def _columns(self, name: str, block: Block) -> dict[str, Column]:
        values = self.evaluate(block)
        if not pa.types.is_struct(values.type):
            raise TypeError(f"{self} needs a struct, but has values of type {values.type}")
        return {field.name: pc.struct_field(values, at) for at, field in enumerate(values.type)}


class _Star(Expr):
    def _columns(self, name: str, block: Block) -> dict[str, Column]:
        return {} if name == self.name else super()._columns(name, block)


class _Namespace:
    def __init__(self, expr: Expr) -> None:
        self._expr = expr

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            raise unsupported(f"the function {name} of expressions", error=AttributeError)


def _trim(kernel: str) -> Callable[..., Expr]:
    def method(self: _Namespace, characters: str | None = None) -> Expr:
        return _method(f"{kernel}_whitespace")(self) if characters is None else _method(kernel)(self, characters)

    return method


class _Text(_Namespace):
    len, byte_len, reverse, slice = map(
        _method, ("utf8_length", "binary_length", "utf8_reverse", "utf8_slice_codeunits")
    )
    upper, lower, capitalize, title, swapcase = map(
        _method, ("utf8_upper", "utf8_lower", "utf8_capitalize", "utf8_title", "utf8_swapcase")
    )
    is_alpha, is_alnum, is_digit, is_numeric = map(
        _method, ("utf8_is_alpha", "utf8_is_alnum", "utf8_is_digit", "utf8_is_numeric")
    )
    is_lower, is_upper, is_space, is_ascii = map(
        _method, ("utf8_is_lower", "utf8_is_upper", "utf8_is_space", "string_is_ascii")
    )
    starts_with, ends_with, contains = map(_method, ("starts_with", "ends_with", "match_substring"))
    match, match_regex, extract = map(_method, ("match_like", "match_substring_regex", "extract_regex"))
    find, find_regex, count, count_regex = map(
        _method, ("find_substring", "find_substring_regex", "count_substring", "count_substring_regex")
    )
    replace, replace_regex, repeat = map(_method, ("replace_substring", "replace_substring_regex", "binary_repeat"))
    split, split_regex, split_whitespace = map(
        _method, ("split_pattern", "split_pattern_regex", "utf8_split_whitespace")
    )
    center, lpad, rpad = map(_method, ("utf8_center", "utf8_lpad", "utf8_rpad"))
    strip, lstrip, rstrip = map(_trim, ("utf8_trim", "utf8_ltrim", "utf8_rtrim"))
    is_decimal, is_printable, is_title = map(_method, ("utf8_is_decimal", "utf8_is_printable", "utf8_is_title"))
    replace_slice = _method("utf8_replace_slice")

    def pad(self, width: int, fillchar: str = " ", side: Literal["left", "right", "both"] = "right") -> Expr:
        kernels = {"left": "utf8_lpad", "right": "utf8_rpad", "both": "utf8_center"}
        if side not in kernels:
            raise ValueError(f'side must be "left", "right" or "both", not {side!r}')
        return _method(kernels[side])(self, width, fillchar)


def _rounding(kernel: str) -> Callable[[_Namespace, str], Expr]:
    return lambda self, unit: _method(kernel)(self, 1, unit)


class _Time(_Namespace):
    year, month, day, hour, minute, second, strftime = map(
        _method, ("year", "month", "day", "hour", "minute", "second", "strftime")
    )
    floor, ceil, round = map(_rounding, ("floor_temporal", "ceil_temporal", "round_temporal"))


class _List(_Namespace):
    len, get = map(_method, ("list_value_length", "list_element"))

    def __getitem__(self, at: int | builtins.slice) -> Expr:
        return self.slice(at.start, at.stop, at.step) if isinstance(at, slice) else self.get(at)

    def slice(
        self, start: int | None = None, stop: int | None = None, step: int | None = None, **options: object
    ) -> Expr:
        return _method("list_slice")(self, start or 0, stop, 1 if step is None else step, **options)

    def sort(
        self,
        order: Literal["ascending", "descending"] = "ascending",
        null_placement: Literal["at_start", "at_end"] = "at_end",
    ) -> Expr:
        if order not in ("ascending", "descending") or null_placement not in ("at_start", "at_end"):
            raise ValueError('order must be "ascending" or "descending", and null_placement "at_start" or "at_end"')
        return _call(f"list_sort({self._expr})", lists.sort, [self._expr], order, null_placement)

    def flatten(self) -> Expr:
        return _call(f"list_flatten({self._expr})", lists.flatten, [self._expr])


class _FixedList(_Namespace):
    def to_list(self) -> Expr:
        return _call(f"to_list({self._expr})", lists.to_variable, [self._expr])


class _Map(_Namespace):
    def keys(self) -> Expr:
        return _call(f"map_keys({self._expr})", lists.map_part, [self._expr], 0)

    def values(self) -> Expr:
        return _call(f"map_values({self._expr})", lists.map_part, [self._expr], 1)


class _Struct(_Namespace):
    field = __getitem__ = _method("struct_field")

    def field_by_index(self, index: int) -> Expr:
        return self.field(index)


def col(name: str) -> Expr:
    """The values of a column.

    Args:
        name: the name of the column.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import col
        >>> data.range(2).with_column("next", col("id") + 1).take_all()
        [{'id': 0, 'next': 1}, {'id': 1, 'next': 2}]
    """
    return _Column(name, name)


def lit(value: object) -> Expr:
    """One value for all rows.

    Args:
        value: a value that Arrow can store.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import lit
        >>> data.range(1).with_column("source", lit("web")).take_all()
        [{'id': 0, 'source': 'web'}]
    """
    scalar = constants.scalar(value)
    return Expr(repr(value), lambda block: scalar)._with_shape(shapes.of_constant(value))


def when(condition: Expr) -> When:
    """Begins a choice between values, as ``CASE`` does in SQL: ``when(a).then(x).when(b).then(y).otherwise(z)``.

    Each row gets the value of the first condition that is true for it. A null condition is not true. Without
    ``otherwise``, the remaining rows get null. A value is computed only for its own rows, so a condition can prevent a
    division by zero.

    The result has a type that holds all values. A constant takes the type of the other values if it fits.

    Args:
        condition: an expression whose values are booleans.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import col, when
        >>> size = when(col("item") > 9).then("large").when(col("item") > 3).then("medium").otherwise("small")
        >>> [row["size"] for row in data.from_items([1, 5, 10]).with_column("size", size).take_all()]
        ['small', 'medium', 'large']
    """
    return When((), condition)


class When:
    """A condition of `when` that still needs its value."""

    def __init__(self, earlier: Sequence[tuple[Expr, Expr]], condition: Expr) -> None:
        if not isinstance(condition, Expr):
            raise TypeError(f'when needs a condition such as col("a") > 1, not {condition!r}')
        self._earlier = earlier
        self._condition = condition

    def then(self, value: object) -> Then:
        """Gives the rows that meet the condition a constant or an expression. A text is a constant."""
        return Then([*self._earlier, (self._condition, _operand(value))])

    def __repr__(self) -> str:
        return f"when({self._condition}) without then()"


class Then(Expr):
    """A choice of `when`, which is null for the rows that meet none of its conditions."""

    def __init__(self, cases: Sequence[tuple[Expr, Expr]]) -> None:
        choice = _choice(cases, None)
        super().__init__(choice._text, choice._value, needs=choice._needs)
        self._shape = choice._shape
        self._cases = cases

    def when(self, condition: Expr) -> When:
        """Adds a condition for the remaining rows."""
        return When(self._cases, condition)

    def otherwise(self, value: object) -> Expr:
        """Gives the remaining rows a constant or an expression."""
        return _choice(self._cases, value)


def _choice(cases: Sequence[tuple[Expr, Expr]], default: object) -> Expr:
    text = ".".join(f"when({condition}).then({value})" for condition, value in cases)
    text += "" if default is None else f".otherwise({default!r})"
    parts = [*(each for case in cases for each in case), _operand(default)]
    return _of_parts(text, functools.partial(branches.choose, text, list(map(_for_rows, parts))), parts)


def _for_rows(expr: Expr) -> branches.Part:
    reads = expr._shape.reads
    # The hidden columns that an expression needs are not among those that it reads.
    return branches.Part(expr._text, expr._value, None if reads is None or expr._needs else sorted(reads))


def _generated(text: str, make: Callable[[int, int, int], Column], seeds: Seeds) -> Expr:
    column = Generated(make, seeds)
    return Expr(text, column.values, needs=[column])._with_shape(Shape(frozenset()))


def monotonically_increasing_id() -> Expr:
    """The index of each row in its dataset, from 0 and without gaps.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import monotonically_increasing_id
        >>> data.from_items(["a", "b"]).with_column("id", monotonically_increasing_id()).take_all()
        [{'item': 'a', 'id': 0}, {'item': 'b', 'id': 1}]
    """
    return _generated("monotonically_increasing_id()", evaluation.row_numbers, Seeds(0))


def random(*, seed: int | None = None, reseed_after_execution: bool = True) -> Expr:
    """A random number from 0 to below 1 for each row. The arguments are those of `RandomSeedConfig`."""
    return _generated(
        "random()", evaluation.random_numbers, Seeds(RandomSeedConfig(seed, reseed_after_execution), Purpose.COLUMN)
    )


def uuid() -> Expr:
    """A random UUID of version 4 for each row, as text. Each run gives new ones."""
    return _generated("uuid()", evaluation.uuids, Seeds(None))


def unnest(expr: Expr) -> Expr:
    """Marks a struct, so that `Dataset.with_columns` turns each of its fields into a column.

    Args:
        expr: an expression whose values are structs.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import col, unnest
        >>> data.from_items([{"point": {"x": 1, "y": 2}}]).with_columns(unnest(col("point"))).take_all()
        [{'point': {'x': 1, 'y': 2}, 'x': 1, 'y': 2}]
    """
    return _Unnested(f"unnest({expr})", expr._value, needs=expr._needs)


def star() -> Expr:
    """All columns as they are, for `Dataset.with_columns`.

    It is not a value, so it cannot have a name or be an operand.
    """

    def value(block: Block) -> NoReturn:
        raise TypeError(
            "star() stands for all columns, so it can only be an argument of with_columns: use col() for one column"
        )

    return _Star("star()", value)


def download(uri_column_name: str, *, filesystem: FileSystem | None = None) -> Expr:
    """The bytes of the file whose path or URI is in a column.

    If there is no such file, the value is null, and a warning is logged.

    Args:
        uri_column_name: a column of text.
        filesystem: an Arrow or fsspec file system. By default it is chosen from each path or URI.

    Examples:
        >>> from pathlib import Path
        >>> from mobula import data
        >>> from mobula.data.expressions import download
        >>> _ = Path("message.txt").write_text("hello")
        >>> files = data.from_items([{"path": str(Path("message.txt").resolve())}])
        >>> files.with_column("content", download("path")).take(1)[0]["content"]
        b'hello'
    """
    paths = col(uri_column_name)
    retried = tuple(DataContext.get_current().retried_io_errors)
    return Expr(
        f"download({paths})",
        lambda block: contents(paths.evaluate(block), filesystem, retried),
        needs=[FewRows(FILES_AT_ONCE)],
    )._with_shape(Shape(paths._shape.reads))


class _Types:
    """Arrow's types: ``DataType.int64()`` is ``pyarrow.int64()``."""

    def __getattr__(self, name: str) -> Callable[..., pa.DataType]:
        arrow_name = {"bool": "bool_", "list": "list_", "fixed_size_list": "list_", "map": "map_"}.get(name, name)
        make: Callable[..., pa.DataType] | None = getattr(pa, arrow_name, None)
        if make is None:
            raise unsupported(f"DataType.{name}", error=AttributeError)
        return make

    def from_arrow(self, arrow_type: pa.DataType) -> pa.DataType:
        return arrow_type

    def from_numpy(self, numpy_dtype: DTypeLike) -> pa.DataType:
        return pa.from_numpy_dtype(np.dtype(numpy_dtype))


DataType = _Types()


def udf(return_dtype: pa.DataType) -> Callable[[Callable[..., object]], Callable[..., Any]]:
    """Turns a function of Arrow arrays into a function of expressions.

    A class with ``__call__`` is called twice: ``Model(path)(col("text"))``. It runs in a pool of actors, each of which
    creates one instance.

    Args:
        return_dtype: the Arrow type of the function's result.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import DataType, col, udf
        >>> @udf(DataType.string())
        ... def binary(numbers):
        ...     return [format(number, "b") for number in numbers.to_pylist()]
        >>> data.from_items([5]).with_column("bits", binary(col("item"))).take_all()
        [{'item': 5, 'bits': '101'}]
    """

    def decorate(function: Callable[..., object]) -> Callable[..., Any]:
        def of_class(*args: object, **kwargs: object) -> Callable[..., Expr]:
            instance = Function("udf", function, {"fn_constructor_args": args, "fn_constructor_kwargs": kwargs})
            return functools.partial(_udf_call, function.__name__, instance.prepare, [instance], return_dtype)

        def of_function(*args: object, **kwargs: object) -> Expr:
            return _udf_call(function.__name__, lambda: function, [], return_dtype, *args, **kwargs)

        return functools.wraps(function, updated=())(of_class if isinstance(function, type) else of_function)

    return decorate


pyarrow_udf = udf


def _udf_call(
    name: str,
    prepare: Callable[[], Callable[..., object]],
    needs: list[Dependency],
    kind: pa.DataType,
    /,
    *args: object,
    **kwargs: object,
) -> Expr:
    def value(block: Block) -> Column:
        def given(argument: object) -> object:
            return argument.evaluate(block) if isinstance(argument, Expr) else argument

        if not len(block):
            return columns.nulls(0, kind)
        result = prepare()(*map(given, args), **{keyword: given(each) for keyword, each in kwargs.items()})
        if inspect.iscoroutine(result):
            (result,) = awaited(iter([result]))
        # the function may fill the same array in its next call
        return columns.copied(columns.to_arrow(result).cast(kind))

    operands = [each for each in (*args, *kwargs.values()) if isinstance(each, Expr)]
    inherited = [need for each in operands for need in each._needs]
    result = Expr(f"{name}({', '.join(map(repr, args))})", value, needs=[*needs, *inherited])
    return result._with_shape(shapes.of_function((each._shape for each in operands), is_pure=False))


_OPERATORS: dict[type[ast.AST], Callable[..., Any]] = {
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.truediv,
    ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod,
    ast.Eq: operator.eq,
    ast.NotEq: operator.ne,
    ast.Lt: operator.lt,
    ast.LtE: operator.le,
    ast.Gt: operator.gt,
    ast.GtE: operator.ge,
    ast.And: operator.and_,
    ast.BitAnd: operator.and_,
    ast.Or: operator.or_,
    ast.BitOr: operator.or_,
    ast.Not: operator.invert,
    ast.Invert: operator.invert,
    ast.USub: operator.neg,
}


def parse(text: str) -> Expr:
    """Parses an expression in Python's syntax, in which names are columns: ``"1 < n <= 5 and kind in ['a', 'b']"``."""
    try:
        return _parsed(ast.parse(text.strip(), mode="eval").body)
    except (SyntaxError, ValueError) as error:
        raise ValueError(f"{text!r} is not a valid column expression: {error}") from None


def _operate(op: ast.AST, *operands: Expr) -> Expr:
    if type(op) not in _OPERATORS:
        raise ValueError(f"the operator {type(op).__name__} is not supported")
    result: Expr = _OPERATORS[type(op)](*operands)
    return result


def _parsed(node: ast.expr) -> Expr:
    match node:
        case ast.Name() | ast.Attribute():
            return col(ast.unparse(node))
        case ast.Constant(value):
            return lit(value)
        case ast.UnaryOp(ast.USub(), ast.Constant(int() | float() as value)) if not isinstance(value, bool):
            return lit(-value)
        case ast.UnaryOp(op, operand):
            return _operate(op, _parsed(operand))
        case ast.BinOp(left, op, right):
            return _operate(op, _parsed(left), _parsed(right))
        case ast.BoolOp(op, values):
            return functools.reduce(functools.partial(_operate, op), map(_parsed, values))
        case ast.Compare(left, ops, others):
            return functools.reduce(operator.and_, map(_compared, [left, *others], ops, others))
        case ast.Call(ast.Name("is_null" | "is_valid" | "is_nan" as name), [operand], []):
            return _method(name)(_parsed(operand))
    raise ValueError(f"{ast.unparse(node)} is not supported")


def _compared(left: ast.expr, op: ast.cmpop, right: ast.expr) -> Expr:
    match op, right:
        case ast.In() | ast.NotIn(), ast.List() | ast.Tuple() | ast.Set():
            found = _parsed(left).is_in(ast.literal_eval(right))
        case ast.Is() | ast.IsNot(), ast.Constant(None):
            found = _parsed(left).is_null()
        case _:
            return _operate(op, _parsed(left), _parsed(right))
    return ~found if isinstance(op, ast.NotIn | ast.IsNot) else found


if not TYPE_CHECKING:  # A type checker would accept every name.
    __getattr__ = functools.partial(_earlier_names.find, __name__)
