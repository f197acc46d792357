"""Arithmetic of decimals is exact, and does not fail for the precision of its types."""

import decimal
import itertools
import math
import operator
import random
from decimal import Decimal
from fractions import Fraction

import duckdb
import pyarrow as pa
import pyarrow.compute as pc
import pytest

from mobula.data._blocks import unify
from mobula.data.expressions import col, lit

DECIMALS = [
    pa.decimal32(7, 2),
    *itertools.starmap(pa.decimal128, [(15, 2), (20, 0), (38, 2), (38, 10), (38, 18), (38, 30)]),
    pa.decimal256(76, 38),
]
EXACT = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": operator.truediv,
    "//": operator.floordiv,
    "%": operator.mod,
}


def random_column(rng, kind, rows=12):
    """Returns numbers other than zero, with up to four digits before the point and all digits after it."""
    scale = getattr(kind, "scale", 0)
    units = [rng.choice([-1, 1]) * rng.randrange(1, 10 ** (scale + rng.randrange(1, 5))) for _ in range(rows)]
    values = [Decimal(f"{each}e-{scale}") for each in units] if pa.types.is_decimal(kind) else units
    return pa.array([*values, None], kind)


@pytest.mark.parametrize("symbol", EXACT)
def test_each_operator_is_right_for_each_pair_of_types(symbol):
    rng = random.Random(0)
    apply = EXACT[symbol]
    for kinds in itertools.product([*DECIMALS, pa.int64()], repeat=2):
        if kinds == (pa.int64(), pa.int64()):
            continue
        block = pa.table({name: random_column(rng, kind) for name, kind in zip("ab", kinds, strict=True)})
        result = apply(col("a"), col("b")).evaluate(block)
        assert result[-1].as_py() is None
        assert apply(col("a"), col("b")).evaluate(block.slice(0, 0)).type == result.type
        for row, found in zip(block.to_pylist()[:-1], result.to_pylist(), strict=False):
            exact = apply(Fraction(row["a"]), Fraction(row["b"]))
            if pa.types.is_floating(result.type):
                assert symbol == "/" and math.isclose(found, exact, rel_tol=1e-15), (kinds, row)
            elif symbol == "/" or (symbol == "*" and result.type.scale == 38):
                assert abs(Fraction(found) - exact) < Fraction(1, 10**result.type.scale), (kinds, row)
            else:
                assert Fraction(found) == exact, (kinds, row)


def test_a_product_of_prices_has_the_values_and_the_scale_of_duckdb():
    rng = random.Random(1)
    block = pa.table({name: random_column(rng, pa.decimal128(15, 2), 200) for name in ("price", "discount", "tax")})
    found = (col("price") * (1 - col("discount")) * (1 + col("tax"))).evaluate(block)
    query = "price::DECIMAL(38, 2) * (1 - discount) * (1 + tax)"
    assert pa.chunked_array([found]).equals(duckdb.from_arrow(block).project(query).to_arrow_table().column(0))


def test_results_for_which_arrow_has_a_type_keep_it():
    block = pa.table({"a": pa.array([Decimal("7.50")], pa.decimal128(15, 2)), "n": [-7]})
    a, n = block.columns
    for expression, expected in [
        (col("a") * col("a"), pc.multiply(a, a)),
        (col("a") + col("n"), pc.add(a, n)),
        (col("a") / 3, pc.divide(a, 3)),
        (col("a") * 0.5, pa.array([3.75])),
        (col("n") / 2, pa.array([-3])),
        (col("n") % 3, pa.array([-1])),
    ]:
        found = expression.evaluate(block)
        assert (found.type, found.to_pylist()) == (expected.type, expected.to_pylist())


def test_two_constants_are_multiplied():
    product = lit(Decimal("1." + "0" * 20)) * Decimal("2." + "0" * 20)
    assert product.evaluate(pa.table({"a": [1, 2]})).to_pylist() == [2, 2]


@pytest.mark.parametrize("kind", [pa.decimal128(38, 0), pa.decimal256(76, 0)], ids=str)
def test_a_value_that_does_not_fit_is_an_error_that_names_the_expression(kind):
    block = pa.table({"a": pa.array([10**kind.precision - 1], kind)})
    assert (col("a") - 1).evaluate(block).to_pylist() == [10**kind.precision - 2]
    for expression in col("a") + 1, col("a") * col("a"):
        with pytest.raises(OverflowError, match=r"\(a . .\) cannot be computed: a result does not fit decimal"):
            expression.evaluate(block)


@pytest.mark.parametrize("kind", DECIMALS, ids=str)
def test_a_decimal_becomes_the_nearest_float(kind):
    values = random_column(random.Random(2), kind, 500).slice(3)
    expected = [None if value is None else float(value) for value in values.to_pylist()]
    with decimal.localcontext(prec=5):  # The program's own precision must not matter.
        for expression in col("a").cast("double"), col("a") * 1.0:
            assert expression.evaluate(pa.table({"a": values})).to_pylist() == expected
    assert unify.convert("a", values, pa.float64()).to_pylist() == expected
