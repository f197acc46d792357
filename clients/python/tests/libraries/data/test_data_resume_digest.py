"""The fingerprint of a write is the same in another directory and with another hash seed, and differs after any change
of the program.
"""

import abc
import argparse
import collections
import dataclasses
import functools
import http
import json
import re
import subprocess
import sys
import types
from pathlib import Path

import numpy as np
import pandas as pd
import pyarrow as pa
import pydantic
import pytest
from support.nodes import environment

import mobula
from mobula.data._resume.digest import Hasher
from mobula.data.expressions import col

PROGRAM = """
import abc, dataclasses, enum, logging, os, pathlib, re, sys, typing
from random import random
import numpy as np, pandas as pd, pyarrow as pa
import helper, mobula
from mobula import data
from mobula.data.expressions import col

class Colour(enum.Enum):
    RED = 1

class Pair(typing.NamedTuple):
    left: int

@dataclasses.dataclass
class Settings(abc.ABC, typing.Generic[typing.TypeVar("T")]):
    words: set = dataclasses.field(default_factory=lambda: {"a", "b", "c", "d"})
    marker: object = object()

    @property
    def size(self):
        return len(self.words)

@mobula.remote
def task():
    return 1

HERE = pathlib.Path(__file__).parent
VALUES = [Colour.RED, Pair(1), Settings(), HERE / "model", os.getcwd(), re.compile("a"), logging.getLogger("a"), task,
    random]
VALUES += [pd.DataFrame({"a": ["x", None], "b": [1, 2]}), pa.table({"a": ["x", None]}), np.arange(9)[::2],
    mobula.put({"e", "f", "g"}), VALUES]
if "MODELS" in os.environ:
    import pydantic, sklearn.ensemble, torch

    class Answer(pydantic.BaseModel):
        text: str = "a"

    torch.manual_seed(0)
    VALUES += [Answer(), torch.nn.Linear(2, 2).bfloat16(),
        sklearn.ensemble.RandomForestRegressor(2, random_state=0).fit([[0], [1]], [0, 1])]

def work(row):
    import late
    assert row["id"] < 2 or os.path.exists(SHARED + "/repaired"), "not repaired"
    return {"id": row["id"], "y": helper.scale(late.OFFSET) if VALUES and "a" in {"a", "b", "c"} else 0}

SHARED = sys.argv[1]
data.DataContext.get_current().checkpoint_config = data.checkpoint.CheckpointConfig("id", sys.argv[1] + "/checkpoint")
data.read_csv("in.csv").filter(col("id") >= 0, concurrency=1).map(work, concurrency=1).write_csv(sys.argv[1] + "/out")
"""
HELPER = """
import functools, os, random, threading
LOCK, GENERATOR, FACTOR = threading.Lock(), random.Random(), int(os.environ.get("FACTOR", 2))

@functools.cache
def scale(x):
    with LOCK:
        return x * FACTOR + GENERATOR.randrange(1)
"""
FILES = {
    "job.py": PROGRAM,
    "helper.py": HELPER,
    "late.py": "OFFSET = 1",
    "in.csv": "id\n0\n1\n2\n",
    "tool-1.0.dist-info": "",
}


@pytest.mark.long
@pytest.mark.parametrize(
    "variables", [{}, pytest.param({"MODELS": "1"}, marks=pytest.mark.long)], ids=["values", "models"]
)
def test_a_program_resumes_in_another_directory_unless_it_has_changed(binary, tmp_path, variables):
    def attempt(number, files, *arguments, **more):
        directory = tmp_path / f"host{number}/runtime/.submissions/{number}/work"
        directory.mkdir(parents=True)
        for name, text in files.items():
            (directory / name).write_text(text)
        env = environment(PYTHONHASHSEED=str(number), **variables, **more)
        return subprocess.run(
            [sys.executable, "job.py", tmp_path, *arguments],
            cwd=directory,
            env=env,
            capture_output=True,
            text=True,
            timeout=240,
        )

    assert "AssertionError: not repaired" in attempt(1, FILES).stderr
    (tmp_path / "repaired").touch()
    changed = {name.replace("1.0", "1.1"): text for name, text in FILES.items()} | {
        "late.py": "OFFSET = 2",
        "in.csv": "id\n0\n1\n3\n",
    }
    assert set(re.findall(r"(?m)^- (.*)", attempt(2, changed, "--fast", FACTOR="3").stderr)) == {
        "the source file late.py has changed",
        "argument 2 of the command is new",
        "the package tool has changed from 1.0 to 1.1",
        "the variable FACTOR of scale has changed",
        "the variable helper.scale of work has changed",
        "operator 2 (Map) has changed",
        "the input file work/in.csv has changed",
    }
    last = attempt(3, FILES)
    assert last.returncode == 0 and "2 of 3 input rows are done" in last.stderr, last.stderr
    assert [path.read_text().split()[1:] for path in sorted((tmp_path / "out").iterdir())] == [
        ["0,2"],
        ["1,2"],
        ["2,2"],
    ]


def values_with(x):
    """Returns values that each contain a number in a place that is easy to miss."""
    array = np.zeros(5000)
    array[2500] = x

    class Slots:
        __slots__ = ("value",)

    class Constant:
        value = x

    class Static:
        value = staticmethod(lambda: x)

    class Cached:
        value = functools.cached_property(lambda self: x)

    class Default(pydantic.BaseModel):
        value: int | None = x

    class Limited(pydantic.BaseModel):
        value: list[str] = pydantic.Field(max_length=x)

    class Private(pydantic.BaseModel):
        _value: int = x

    slots = Slots()
    cycle = [x]
    slots.value = x
    cycle.append(cycle)
    return [
        *(
            array,
            array[::2],
            array.astype(object),
            array.astype("M8[s]"),
            array.view([("a", "f8")]),
            np.ma.masked_equal(array, 5),
            np.float32(x),
        ),
        *(
            pd.DataFrame({"a": array}),
            pa.array(array),
            pa.table({"a": array}),
            pa.scalar(x),
            col("a").is_in(array.tolist()),
            mobula.put(array),
        ),
        *(Default, Limited, Private),
        *(
            slots,
            cycle,
            Constant,
            Constant(),
            type("Derived", (Static,), {}),
            Cached,
            collections.deque([x]),
            collections.Counter(a=x),
        ),
        *(
            lambda: x,
            lambda y=x: y,
            lambda *, y=x: y,
            functools.partial(max, x),
            functools.cache(lambda: x),
            {x: 1}.get,
            np.vectorize(lambda: x),
        ),
        *(
            eval(f"lambda: {x}"),
            eval("lambda: [y for _ in 'a']", {"y": x}),
            {frozenset([x])},
            bytes([x]),
            np.random.default_rng(x),
            10**5000 + x,
        ),
    ]


@pytest.mark.parametrize(
    ("one", "other"),
    [
        (np.sin, np.cos),
        (np.mean, np.median),
        (np.dtype("U1"), np.dtype("U2")),
        (http.HTTPMethod.GET, http.HTTPMethod.PUT),
        (col("a"), col("b")),
    ],
    ids=["ufunc", "function", "dtype", "enum", "expression"],
)
def test_a_setting_in_an_imported_module_is_compared(tmp_path, monkeypatch, one, other):
    module = types.ModuleType("chosen_settings")
    module.__file__ = str(tmp_path / "chosen_settings.py")
    monkeypatch.setitem(sys.modules, module.__name__, module)

    def digest(value):
        module.CHOICE = value
        return Hasher([]).digest(lambda: module.CHOICE)

    assert digest(one) == digest(one) != digest(other)


def test_equal_values_have_one_digest_and_different_values_have_two(node):
    for number, values in enumerate(zip(values_with(1), values_with(1), values_with(2), strict=True)):
        first, same, other = (Hasher([]).digest(value) for value in values)
        assert first == same != other, number


@pytest.mark.parametrize(
    "kinds", ["plain scikit_learn", pytest.param("torch_modules tokenizers", marks=pytest.mark.long)]
)
def test_a_model_has_one_digest_in_every_process_until_it_changes(kinds):
    command = [sys.executable, Path(__file__).with_name("fitted_models.py"), *kinds.split()]
    one, other = (
        json.loads(subprocess.check_output(command, env=environment(PYTHONHASHSEED=seed, OMP_NUM_THREADS="1")))
        for seed in "12"
    )
    assert one == other
    assert [name for name, (first, same, changed) in one.items() if not first == same != changed] == []


def test_state_that_only_resembles_that_of_a_process_is_compared():
    from sklearn.base import BaseEstimator

    class Remover(BaseEstimator):
        def __init__(self, stop_words):
            self.stop_words = stop_words

    words = [f"w{n}" for n in range(100)]
    pairs = [
        ({"a": 0, "b": 1}, {"b": 1, "a": 0}),
        ({word: at for at, word in enumerate(words)}, {word: at for at, word in enumerate(reversed(words))}),
        ({n: n for n in range(100)}, {n: n for n in reversed(range(100))}),
        *((kind(age=1, height=2), kind(height=2, age=1)) for kind in (types.SimpleNamespace, argparse.Namespace)),
        (Remover(["new york", "new"]), Remover(["new", "new york"])),
        ("<fault at 0x10000000>", "<fault at 0x20000000>"),
        ("<fault at 0xffffffff81000001>", "<fault at 0xffffffff81000002>"),
        ("starts at 0x10000000", "starts at 0x20000000"),
        *(
            (types.SimpleNamespace(**{name: 2**47}), types.SimpleNamespace(**{name: 2**47 + 16}))
            for name in ("pid", "_stop_words_id", "address")
        ),
    ]
    assert [one for one, other in pairs if Hasher([]).digest(one) == Hasher([]).digest(other)] == []


def test_generated_classes_and_modules_are_compared():
    def definitions(number):
        settings = types.ModuleType("loaded_by_path")
        exec(f"FACTOR = {number}\nclass Model:\n    def predict(self): return {number}", vars(settings))
        return {
            "module": lambda: settings.FACTOR,
            "its class": settings.Model(),
            "dataclass": dataclasses.make_dataclass("Settings", [("factor", int, number)]),
            "abstract": type("Model", (abc.ABC,), {"factor": number}),
            "prompt": type("Question", (), {"__doc__": f"Answer in {number} words."}),
            "table": type("Row", (), {"__tablename__": f"sales_{number}"}),
            "set": type("Words", (set,), {"factor": number})(),
        }

    first, same, other = (
        {name: Hasher([]).digest(value) for name, value in definitions(number).items()} for number in (1, 1, 2)
    )
    assert [name for name in first if not first[name] == same[name] != other[name]] == []


def test_the_first_rules_still_give_the_digests_of_format_1():
    value = [types.SimpleNamespace(b={1, 2}, a="<x at 0x7f0000000000>"), {str(n): 99 - n for n in range(100)}]
    assert Hasher([], rules=1).digest(value) == "a612ab68ea07563ca0697974df9471ef"
