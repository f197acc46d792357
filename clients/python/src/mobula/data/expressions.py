"""Expressions over columns, which Arrow evaluates for a whole block at a time: ``(col("price") * col("count") > 100) & col("paid")``."""

from __future__ import annotations

import ast
import builtins
import functools
import operator
import reprlib
from collections.abc import Callable, Iterable
from typing import Any, NoReturn

from mobula.data._blocks import columns, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa, pc

__all__ = ["DataType", "Expr", "col", "lit", "parse", "udf"]

Kernel = str | Callable[..., Column]
"""A function of columns and scalars, or the name of one in pyarrow.compute."""


def _call(text: str, kernel: Kernel, operands: Iterable[object], /, *args: object, **kwargs: object) -> Expr:
    """Returns the expression ``kernel(*operands, *args, **kwargs)``."""
    inputs = [each if isinstance(each, Expr) else lit(each) for each in operands]
    return Expr(text, functools.partial(_evaluate, text, kernel, inputs, args, kwargs))


def _evaluate(text: str, kernel: Kernel, inputs: list[Expr], args: tuple[object, ...], kwargs: dict[str, object], block: Block) -> Column:
    values = [each._value(block) for each in inputs]
    try:
        return (getattr(pc, kernel) if isinstance(kernel, str) else kernel)(*values, *args, **kwargs)
    except (pa.ArrowNotImplementedError, pa.ArrowTypeError) as error:
        if any(pa.types.is_null(value.type) for value in values):  # a block in which a column has no values to show its type
            return pa.nulls(len(block))
        raise TypeError(f"{text} cannot be computed for {' and '.join(str(value.type) for value in values)}") from error


def _operator(symbol: str, kernel: Kernel, reflected: bool = False) -> Callable[[Expr, object], Expr]:
    def method(self: Expr, other: object) -> Expr:
        left, right = (other, self) if reflected else (self, other)
        return _call(f"({left!r} {symbol} {right!r})", kernel, (left, right))

    return method


def _method(kernel: str) -> Callable[..., Expr]:
    """Returns a method whose arguments are the options of one of Arrow's functions."""

    def method(self: Expr | _Namespace, *args: object, **kwargs: object) -> Expr:
        operand = self if isinstance(self, Expr) else self._expr
        return _call(f"{kernel}({', '.join(map(repr, (operand, *args)))})", kernel, [operand], *args, **kwargs)

    return method


def _add(left: Column, right: Column) -> Column:
    if all(value.type in (pa.string(), pa.large_string()) for value in (left, right)):
        return pc.binary_join_element_wise(left, right.cast(left.type), pa.scalar("", left.type))
    return pc.add_checked(left, right)


def _floor_divide(left: Column, right: Column) -> Column:
    quotient = pc.divide(left, right)
    return quotient if pa.types.is_integer(quotient.type) else pc.floor(quotient)


def _remainder(left: Column, right: Column) -> Column:
    return pc.subtract(left, pc.multiply(_floor_divide(left, right), right))


def _logical(kernel: str, *values: Column) -> Column:
    return pc.call_function(kernel, [value.cast(pa.bool_()) if pa.types.is_null(value.type) else value for value in values])


def _is_in(values: Column, members: Column) -> Column:
    members = members.cast(values.type) if pa.types.is_null(members.type) else members
    return pc.is_in(values.cast(members.type) if pa.types.is_null(values.type) else values, members)


_and, _or = functools.partial(_logical, "and_kleene"), functools.partial(_logical, "or_kleene")


class Expr:
    """An expression, made by `col`, `lit` and operators. A division of two integers gives an integer, rounded toward zero, as in SQL."""

    def __init__(self, text: builtins.str, value: Callable[[Block], Column], name: builtins.str | None = None) -> None:
        self._text, self._value = text, value
        self.name = name or text

    def evaluate(self, block: Block) -> Column:
        """Returns the value for each row of an Arrow table."""
        value = self._value(block)
        return pa.repeat(value, len(block)) if isinstance(value, pa.Scalar) else value

    def __repr__(self) -> builtins.str:
        return self._text

    def __bool__(self) -> NoReturn:
        raise TypeError("an expression is neither true nor false: write &, | and ~ for and, or and not, with each comparison in parentheses")

    __add__, __radd__ = _operator("+", _add), _operator("+", _add, True)
    __sub__, __rsub__ = _operator("-", "subtract_checked"), _operator("-", "subtract_checked", True)
    __mul__, __rmul__ = _operator("*", "multiply_checked"), _operator("*", "multiply_checked", True)
    __truediv__, __rtruediv__ = _operator("/", "divide"), _operator("/", "divide", True)
    __floordiv__, __rfloordiv__ = _operator("//", _floor_divide), _operator("//", _floor_divide, True)
    __mod__, __rmod__ = _operator("%", _remainder), _operator("%", _remainder, True)
    __and__, __or__ = _operator("&", _and), _operator("|", _or)
    __lt__, __le__ = _operator("<", "less"), _operator("<=", "less_equal")
    __gt__, __ge__ = _operator(">", "greater"), _operator(">=", "greater_equal")
    __eq__, __ne__ = _operator("==", "equal"), _operator("!=", "not_equal")  # type: ignore[assignment]
    power = __pow__ = _operator("**", "power")
    negate = __neg__ = _method("negate")
    abs = __abs__ = _method("abs")
    __invert__, is_null, is_not_null, cast = map(_method, ("invert", "is_null", "is_valid", "cast"))
    ceil, floor, round, trunc, sign = map(_method, ("ceil", "floor", "round", "trunc", "sign"))
    exp, ln, log2, log10 = map(_method, ("exp", "ln", "log2", "log10"))
    sin, cos, tan, asin, acos, atan = map(_method, ("sin", "cos", "tan", "asin", "acos", "atan"))

    def is_in(self, values: Iterable[object]) -> Expr:
        """Whether the value is one of these."""
        members = list(values)
        return _call(f"({self} in {reprlib.repr(members)})", _is_in, [self], pa.array(members))

    def not_in(self, values: Iterable[object]) -> Expr:
        """Whether the value is none of these."""
        return ~self.is_in(values)

    def alias(self, name: builtins.str) -> Expr:
        """The same expression, with the name that `Dataset.with_columns` gives its column."""
        return Expr(self._text, self._value, name)

    @property
    def str(self) -> _Text:
        """Functions of text."""
        return _Text(self)

    @property
    def dt(self) -> _Time:
        """Functions of dates and times."""
        return _Time(self)

    @property
    def list(self) -> _List:
        """Functions of lists."""
        return _List(self)

    @property
    def struct(self) -> _Struct:
        """The fields of structs."""
        return _Struct(self)


class _Namespace:
    def __init__(self, expr: Expr) -> None:
        self._expr = expr


def _trim(kernel: str) -> Callable[..., Expr]:
    def method(self: _Namespace, characters: str | None = None) -> Expr:
        return _method(f"{kernel}_whitespace")(self) if characters is None else _method(kernel)(self, characters)

    return method


class _Text(_Namespace):
    len, byte_len, reverse, slice = map(_method, ("utf8_length", "binary_length", "utf8_reverse", "utf8_slice_codeunits"))
    upper, lower, capitalize, title, swapcase = map(_method, ("utf8_upper", "utf8_lower", "utf8_capitalize", "utf8_title", "utf8_swapcase"))
    is_alpha, is_alnum, is_digit, is_numeric = map(_method, ("utf8_is_alpha", "utf8_is_alnum", "utf8_is_digit", "utf8_is_numeric"))
    is_lower, is_upper, is_space, is_ascii = map(_method, ("utf8_is_lower", "utf8_is_upper", "utf8_is_space", "string_is_ascii"))
    starts_with, ends_with, contains = map(_method, ("starts_with", "ends_with", "match_substring"))
    match, match_regex, extract = map(_method, ("match_like", "match_substring_regex", "extract_regex"))
    find, find_regex, count, count_regex = map(_method, ("find_substring", "find_substring_regex", "count_substring", "count_substring_regex"))
    replace, replace_regex, repeat = map(_method, ("replace_substring", "replace_substring_regex", "binary_repeat"))
    split, split_regex, split_whitespace = map(_method, ("split_pattern", "split_pattern_regex", "utf8_split_whitespace"))
    center, lpad, rpad = map(_method, ("utf8_center", "utf8_lpad", "utf8_rpad"))
    strip, lstrip, rstrip = map(_trim, ("utf8_trim", "utf8_ltrim", "utf8_rtrim"))


def _rounding(kernel: str) -> Callable[[_Namespace, str], Expr]:
    return lambda self, unit: _method(kernel)(self, 1, unit)


class _Time(_Namespace):
    year, month, day, hour, minute, second, strftime = map(_method, ("year", "month", "day", "hour", "minute", "second", "strftime"))
    floor, ceil, round = map(_rounding, ("floor_temporal", "ceil_temporal", "round_temporal"))


class _List(_Namespace):
    len, get, slice = map(_method, ("list_value_length", "list_element", "list_slice"))

    def __getitem__(self, at: int | builtins.slice) -> Expr:
        return self.slice(at.start or 0, at.stop, at.step or 1) if isinstance(at, slice) else self.get(at)


class _Struct(_Namespace):
    field = __getitem__ = _method("struct_field")


def col(name: str) -> Expr:
    """The values of a column."""
    return Expr(name, lambda block: columns.decoded(tables.column(block, name)))


def lit(value: object) -> Expr:
    """One value for all rows."""
    scalar = pa.scalar(value)
    return Expr(repr(value), lambda block: scalar)


class _Types:
    """Arrow's types: ``DataType.int64()`` is ``pyarrow.int64()``."""

    def __getattr__(self, name: str) -> Callable[..., pa.DataType]:
        make: Callable[..., pa.DataType] = getattr(pa, {"bool": "bool_", "list": "list_"}.get(name, name))
        return make

    def from_arrow(self, arrow_type: pa.DataType) -> pa.DataType:
        return arrow_type


DataType = _Types()


def udf(return_dtype: pa.DataType) -> Callable[[Callable[..., object]], Callable[..., Expr]]:
    """Makes of a function of Arrow arrays one of expressions, whose result has this type."""

    def decorate(function: Callable[..., object]) -> Callable[..., Expr]:
        if isinstance(function, type):
            raise TypeError("udf takes a function; map_batches takes a class")

        @functools.wraps(function)
        def call(*args: object, **kwargs: object) -> Expr:
            def value(block: Block) -> Column:
                def given(argument: object) -> object:
                    return argument.evaluate(block) if isinstance(argument, Expr) else argument

                return columns.to_arrow(function(*map(given, args), **{name: given(each) for name, each in kwargs.items()})).cast(return_dtype)

            return Expr(f"{function.__name__}({', '.join(map(repr, args))})", value)

        return call

    return decorate


_OPERATORS: dict[type[ast.AST], Callable[..., Any]] = {
    ast.Add: operator.add, ast.Sub: operator.sub, ast.Mult: operator.mul, ast.Div: operator.truediv, ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod, ast.Eq: operator.eq, ast.NotEq: operator.ne, ast.Lt: operator.lt, ast.LtE: operator.le, ast.Gt: operator.gt,
    ast.GtE: operator.ge, ast.And: operator.and_, ast.BitAnd: operator.and_, ast.Or: operator.or_, ast.BitOr: operator.or_,
    ast.Not: operator.invert, ast.Invert: operator.invert, ast.USub: operator.neg,
}  # fmt: skip


def parse(text: str) -> Expr:
    """Returns the expression of a text in Python's syntax, in which names are columns: ``"1 < n <= 5 and kind in ['a', 'b']"``."""
    try:
        return _parsed(ast.parse(text.strip(), mode="eval").body)
    except (SyntaxError, ValueError) as error:
        raise ValueError(f"{text!r} is no expression over columns: {error}") from None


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
