"""Expressions and aggregations that version 0.4.0 has pickled, such as those of a stored preprocessor."""

import pickle

import pyarrow as pa
import pytest

from mobula.data import aggregate, expressions

NUMBERS = pa.array([-7, 3])


def loaded(module, name):
    """Loads a pickle that names a definition. A pickled expression also has bytecode, which only one Python can run."""
    return pickle.loads(f"cmobula.data.{module}\n{name}\n.".encode())


@pytest.mark.parametrize("name", ["ApproximateQuantile", "AsList", "CountDistinct", "Quantile", "Unique"])
def test_an_aggregation_is_found_by_its_earlier_name(name):
    assert loaded("aggregate._columns", name) is getattr(aggregate, name)


@pytest.mark.parametrize(
    ("module", "name", "arguments", "expected"),
    [
        ("expressions", "_add", (NUMBERS, pa.scalar(1)), [-6, 4]),
        ("expressions", "_checked", ("abs", NUMBERS), [7, 3]),
        ("expressions", "_floor_divide", (NUMBERS, pa.scalar(2)), [-3, 1]),
        ("expressions", "_is_in", (NUMBERS, pa.array([3, None])), [False, True]),
        ("expressions", "_logical", ("or_kleene", pa.array([True, False]), pa.nulls(2)), [True, None]),
        ("expressions", "_negate", (NUMBERS,), [7, -3]),
        ("expressions", "_remainder", (NUMBERS, pa.scalar(2)), [-1, 1]),
        ("_blocks.categories", "compare", ("(x < 0)", "less", NUMBERS, pa.scalar(0)), [True, False]),
    ],
)
def test_a_function_of_an_expression_takes_its_earlier_arguments(module, name, arguments, expected):
    assert loaded(module, name)(*arguments).to_pylist() == expected


def test_other_names_are_still_missing():
    assert not hasattr(expressions, "_unknown")
