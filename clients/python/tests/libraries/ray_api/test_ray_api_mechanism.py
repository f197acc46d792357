"""Hints and refusals behave as declared, and the comparison with Ray finds each kind of gap."""

import dataclasses
import inspect

import pytest
from compare_ray_api import Comparison
from read_ray_api import describe

from mobula._library_api.ray_options import ray_keywords, refuse_attributes


class Theirs:
    def __init__(self, path, buffer=1, mode="append", codec=None): ...
    def write(self, rows, retries=0): ...
    def seek(self, offset=0, origin=0): ...
    def close(self, **options): ...
    def copy(self, deep=False, **options): ...
    def read(self, limit=0): ...
    def flush(self): ...
    def to_spark(self): ...


@refuse_attributes("to_spark")
@ray_keywords(hints="buffer", refused={"mode": "append"})
@dataclasses.dataclass
class Ours:
    path: str

    def write(self, rows, **options): ...
    def seek(self, origin=0, *, offset=0): ...
    def read(self, limit=0):
        return self.path

    def close(self): ...
    @ray_keywords(refuse_others=True)
    def copy(self, *, name=""): ...


def test_hints_and_neutral_values_are_accepted_and_other_values_are_refused():
    assert Ours("a", buffer=9, mode="append") == Ours("a", mode=None) == Ours("a")
    with pytest.raises(TypeError, match=r"mode of Ours.*MOBULA_RAY_LIBRARIES=ray"):
        Ours("a", mode="overwrite")
    with pytest.raises(TypeError, match="unexpected keyword argument 'bufer'"):
        Ours("a", bufer=9)
    Ours("a").copy(name="b")
    with pytest.raises(TypeError, match=r"deep of Ours\.copy"):
        Ours("a").copy(deep=True)


def test_a_refused_attribute_is_absent_for_probes():
    assert not hasattr(Ours, "to_spark") and getattr(Ours("a"), "to_spark", 1) == 1
    assert inspect.getmembers(Ours)
    with pytest.raises(AttributeError, match=r"Ours\.to_spark.*MOBULA_RAY_LIBRARIES=ray"):
        Ours("a").to_spark()


def test_the_comparison_finds_each_kind_of_gap():
    comparison = Comparison()
    comparison.value("File", Ours, describe(Theirs, package=__name__.partition(".")[0]))
    assert comparison.refused == ["File.to_spark"]
    assert comparison.problems == [
        "File(codec): raises a bare TypeError",
        "File.write(retries): may be swallowed by **options",
        "File.seek(offset): a positional argument would become origin",
        "File.close(**options): raises a bare TypeError",
        "File.read(limit): accepted and never read",
        "File.flush: absent, and the error does not name the bridge",
    ]


def test_a_refused_attribute_hides_no_mixin_and_is_not_listed():
    mixed = type("Mixed", (Ours, Theirs), {})("a")
    assert mixed.to_spark() is None and "to_spark" in dir(mixed)
    assert "to_spark" not in dir(Ours("a"))
