"""The comparison fails when a feature is removed, and passes when one is added."""

import importlib
import inspect
import itertools
import sys
import textwrap
from pathlib import Path

import check
import pytest
import python_api

CHECKOUT = Path(__file__).resolve().parents[2]

BEFORE = """
from dataclasses import dataclass

LIMIT = 3

def run(a, b=1, *, c=2): ...

@dataclass
class Row:
    name: str

    def show(self, width): ...
"""


@pytest.fixture
def package(tmp_path, monkeypatch):
    """Returns a function that writes a package of the given source and makes it the one that is imported."""
    versions = itertools.count()

    def forget():
        for name in ("sample", "sample.extra"):
            sys.modules.pop(name, None)

    def write(source, extra=True):
        folder = tmp_path / str(next(versions)) / "sample"
        folder.mkdir(parents=True)
        (folder / "__init__.py").write_text(textwrap.dedent(source))
        if extra:
            (folder / "extra.py").write_text("")
        forget()
        monkeypatch.syspath_prepend(folder.parent)
        importlib.invalidate_caches()

    yield write
    forget()


def problems(features):
    return {feature: why for feature in features if (why := python_api.problem(feature))}


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("LIMIT = 3", "", {"sample:LIMIT": "it is gone"}),
        ("def show(", "def display(", {"sample:Row.show(self, /, width)": "it is gone"}),
        ("name: str", "title: str", {"sample:Row(name)": "it no longer takes name=", "sample:Row.name": "it is gone"}),
        ("*, c=2", "*, d=2", {"sample:run(a, b=, *, c=)": "it no longer takes c="}),
        ("a, b=1, *", "a, b, *", {"sample:run(a, b=, *, c=)": "it now requires b"}),
        ("a, b=1, *", "a, new=0, b=1, *", {"sample:run(a, b=, *, c=)": "new has the position that b had"}),
        ("a, b=1, *", "a, b=1, new=0, *", {}),
        ("*, c=2", "c=2, **more", {}),
    ],
)
def test_a_change_of_a_python_module_is_judged(package, old, new, expected):
    package(BEFORE)
    features = python_api.features("sample")
    assert old in BEFORE
    package(BEFORE.replace(old, new))
    assert problems(features) == expected


def test_a_removed_python_module_is_found(package):
    package(BEFORE)
    features = python_api.features("sample")
    package(BEFORE, extra=False)
    assert problems(features) == {"sample.extra": "it is gone"}


def test_a_name_that_only_getattr_offers_is_recorded(package):
    package(
        "def __getattr__(name):\n    import sample.extra\n    return getattr(sys.modules['sample.extra'], name)\n"
        "import sys"
    )
    Path(importlib.import_module("sample").__path__[0], "extra.py").write_text("class Late: ...")
    assert "sample:Late()" in python_api.features("sample")


def test_a_member_that_only_refuses_is_not_recorded(package):
    package(
        "class _Refusal:\n    def __get__(self, *_):\n        raise AttributeError\nclass Row:\n    kept = 1\n"
        "    refused = _Refusal()"
    )
    assert python_api.features("sample") == ["sample", "sample.extra", "sample:Row()", "sample:Row.kept"]


SIGNATURES = [
    "", "a", "a=", "a, b", "a, b=", "b, a", "a=, b=", "a, /", "a, /, b=", "a, *, b", "a, *, b=", "*, a", "*args",
    "a, *args", "**kw", "a, **kw", "*args, **kw",
]  # fmt: skip


@pytest.mark.parametrize("before", SIGNATURES)
def test_no_signature_passes_that_refuses_a_call_which_was_valid(before):
    def accepts(text, count, names):
        try:
            inspect.Signature(python_api._parse(text)).bind(*range(count), **dict.fromkeys(names))
        except TypeError:
            return False
        return True

    # A function that takes **kw and gains a named parameter is compatible, although that name can now collide with a
    # position.
    keywords = ["", "z"] if "**" in before and "a," not in before else ["", "a", "b", "ab", "z"]
    calls = [call for call in itertools.product(range(4), keywords) if accepts(before, *call)]
    assert python_api._incompatibility(python_api._parse(before), python_api._parse(before), frozenset()) is None
    for now in SIGNATURES:
        if python_api._incompatibility(python_api._parse(before), python_api._parse(now), frozenset()) is None:
            assert all(accepts(now, *call) for call in calls), now


@pytest.mark.parametrize(
    ("surface", "kept", "removed"),
    [
        ("commands", "mobula up --cpus VALUE", "mobula up --cores VALUE"),
        ("go", "clients/go/mobula.Takeover func()", "clients/go/mobula.Takeover func(int)"),
        ("typescript", "type mobula:TaskOptions.numCpus", "type mobula:TaskOptions.numCores"),
    ],
)
def test_a_recorded_feature_that_the_checkout_lacks_is_reported(tmp_path, surface, kept, removed):
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / f"{surface}.txt").write_text(f"{kept}\n{removed}\n")
    assert check.removals(surface, CHECKOUT, tmp_path) == [
        f"{surface}: old offered `{removed}`, but it is gone or has changed"
    ]


def test_a_missing_record_is_a_failure(tmp_path):
    assert check.removals("go", CHECKOUT, tmp_path) == [f"go: {tmp_path} has no record to compare with"]
