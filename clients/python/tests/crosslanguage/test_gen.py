"""Schemas of modules: ``python -m mobula.gen``, and how a function gets what its annotations say."""

from __future__ import annotations

import dataclasses
import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import mobula
from mobula._schema.module import as_served
from mobula._worker.declared import fit
from mobula.gen import SchemaError, describe

FOLDER = Path(__file__).parents[1] / "schemas"


@pytest.fixture(autouse=True)
def _folder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(FOLDER))
    monkeypatch.chdir(FOLDER)


def run(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "mobula.gen", *args], capture_output=True, text=True, check=False, timeout=60
    )


def golden(name: str, text: str) -> None:
    """Compares a text with a file; where that is missing it is written, to be looked at."""
    path = FOLDER / name
    if not path.exists():
        path.write_text(text, encoding="utf-8")
        pytest.fail(f"{path} was missing, and is written: look at it")
    assert text == path.read_text(encoding="utf-8")


def test_a_module_is_described(tmp_path: Path) -> None:
    file = tmp_path / "model.json"
    done = run("model", "-o", str(file))
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    golden("model.json", file.read_text(encoding="utf-8"))
    assert json.loads(run("model", "model").stdout) == [describe("model")] * 2


def test_all_that_cannot_cross_is_refused_at_once() -> None:
    done = run("refused", "nowhere")
    assert (done.returncode, done.stdout) == (2, "")
    golden("refused.txt", done.stderr)
    with pytest.raises(SchemaError) as e:
        describe("refused")
    assert all(p.line > 1 for p in e.value.problems)


def test_an_unwritable_file_is_reported(tmp_path: Path) -> None:
    done = run("model", "-o", str(tmp_path / "missing" / "model.json"))
    assert done.returncode == 3
    assert "cannot be written" in done.stderr


def test_arguments_become_what_is_declared() -> None:
    import model
    from kinds import function

    plain = {"mood": "good", "score": 1, "newer": True}
    args, kwargs = fit(function, [plain | {"next": plain}, ["bad"], {"x": 1}, 2, 1], {"d": plain, "e": {"k": plain}})
    made = model.Judgement(model.Mood.GOOD, 1)
    assert args == [dataclasses.replace(made, next=made), [model.Mood.BAD], {"x": 1}, model.Level.HIGH, model.Level.LOW]
    assert type(args[0].mood) is model.Mood
    assert kwargs == {"d": plain, "e": {"k": made}}
    assert fit(function, [made, None, None], {}) == ([made, [], None], {})
    with pytest.raises(ValueError, match="argument b: 'ugly' is not a valid Mood"):
        fit(function, [plain, ["ugly"]], {})
    with pytest.raises(TypeError, match=r"argument a: .*'score'"):
        fit(function, [{"mood": "good"}], {})


def test_numbers_become_an_array_where_one_is_declared() -> None:
    import model

    args, _ = fit(model.scale._function, [[1, 2.5]], {})
    assert isinstance(args[0], np.ndarray)


def test_functions_without_annotations_get_what_came() -> None:
    for function in (lambda x: x, len, print, test_a_module_is_described.__call__, mobula):
        args: Any = [{"a": 1}]
        assert fit(function, args, {}) == (args, {})  # type: ignore[arg-type]


@pytest.mark.long
def test_generated_packages_call_python_with_keywords(
    binary: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    go = shutil.which("go")
    if go is None:
        pytest.skip("there is no Go to generate the package with")
    root = FOLDER.parents[3]
    subprocess.run(
        [go, "run", "./codegen/cmd/mobula-gen", "-python", str(tmp_path / "typed"), str(FOLDER / "model.json")],
        cwd=root,
        check=True,
    )
    monkeypatch.syspath_prepend(str(tmp_path))
    from typed import model

    with mobula.init(num_cpus=2):
        judgement = mobula.get(model.judge.remote("a good day", limit=2))
        assert judgement == model.Judgement(mood=model.Mood.GOOD, score=0.5, words=["a", "good"])
        counter = model.Counter.remote(3)
        assert mobula.get(counter.add.remote(n=4)) == 7
        assert mobula.get(counter.mood.remote(j=judgement)) == "GOOD"


UNTIDY = """
import dataclasses, functools, typing
import mobula
from elsewhere import moved

class Lazy:
    def __getattribute__(self, name):
        raise RuntimeError("not configured")
settings = Lazy()

class Row(typing.TypedDict):
    frame: "Unknown"

@dataclasses.dataclass
class Tree:
    left: "Tree | int"

@mobula.remote
def odd(bare: typing.List, row: Row, tree: Tree, untyped): ...

@mobula.remote
def prose(rows: "number of rows"): ...

@mobula.remote
class Wrapped:
    @staticmethod
    def static(x: int) -> int: ...
    @functools.cache
    def cached(self, x: int) -> int: ...
"""


def test_a_worker_describes_all_that_can_be_called_as_far_as_it_can(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "elsewhere.py").write_text("import mobula\n@mobula.remote\ndef moved(x: str) -> None: ...")
    (tmp_path / "untidy.py").write_text(UNTIDY)
    monkeypatch.syspath_prepend(str(tmp_path))
    schema = as_served("untidy")
    assert {
        f["id"]: [p["type"]["kind"] for p in f["parameters"]]
        for f in schema["functions"] + schema["actors"][0]["methods"]
    } == {
        "moved": ["KIND_STRING"],
        "odd": ["KIND_LIST", "KIND_ANY", "KIND_DECLARED", "KIND_ANY"],
        "prose": ["KIND_ANY"],
        "Wrapped.cached": ["KIND_INT"],
        "Wrapped.static": ["KIND_INT"],
    }
