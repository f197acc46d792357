"""On Python 3.14 an annotation may name a type that is not defined when the program runs.

This module must not import annotations from __future__: that would turn them into strings.
"""

import dataclasses
import functools
import pickle
import re
import sys
import threading
import typing
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, TypedDict

import pytest

import mobula
from mobula import _cloudpickle

if TYPE_CHECKING:
    import decimal
    from fractions import Fraction

lazy = pytest.mark.skipif(sys.version_info < (3, 14), reason="annotations are lazy from Python 3.14 on")

UNPICKLABLE = threading.Lock()  # pickling fails if a forward reference takes this module's globals along


def test_the_package_reads_signatures_and_pickles_code_in_one_place() -> None:
    package = Path(mobula.__file__).parent
    direct = re.compile(r"\binspect\.(signature|getfullargspec)\(|\bcloudpickle\.(dumps?|Pickler)\(")
    users = {str(path.relative_to(package)) for path in package.rglob("*.py") if direct.search(path.read_text())}
    assert users == {"_annotations.py"}, "use mobula._annotations.read_signature and mobula._cloudpickle"


@lazy
@pytest.mark.usefixtures("node")
def test_tasks_and_actors_run() -> None:
    def logged(function: Any) -> Any:
        @functools.wraps(function)
        def wrapper(*args: Any, **kwargs: Any) -> Any:
            return function(*args, **kwargs)

        return wrapper

    @mobula.remote
    @logged
    def scale(x: Fraction, *, by: decimal.Decimal | None = 2) -> list[Fraction]:
        return [x * by]

    @mobula.remote
    class Account:
        balance: Fraction = 1

        def add(self, x: Fraction) -> Account:  # noqa: F821 - valid from Python 3.14 on
            return self.balance + x

    assert mobula.get(scale.remote(3), timeout=60) == [6]
    assert mobula.get(Account.remote().add.remote(2), timeout=60) == 3
    with pytest.raises(TypeError, match="too many positional"):
        scale.remote(1, 2)


@lazy
@pytest.mark.usefixtures("node")
def test_classes_keep_their_annotations_in_a_worker() -> None:
    @dataclasses.dataclass
    class Point:
        x: int
        y: Fraction

    class Pair(NamedTuple):
        x: int
        y: Fraction

    class Row(TypedDict):
        x: int
        y: Fraction

    class Plain:
        x: int
        y: Fraction

    @mobula.remote
    def hints(cls: type) -> dict[str, Any]:
        return typing.get_type_hints(cls, localns={"Fraction": float})

    for cls in (Point, Pair, Row, Plain):
        assert mobula.get(hints.remote(cls), timeout=60) == {"x": int, "y": float}, cls
    assert mobula.get(mobula.remote(lambda p: p).remote(Point(1, 2)), timeout=60) == Point(1, 2)


@lazy
def test_a_function_with_an_undefined_annotation_has_a_schema() -> None:
    from mobula._schema.module import _vague_hints

    def f(x: Fraction) -> None:
        pass

    assert _vague_hints(f, 1) == {"x": Any, "return": type(None)}


@lazy
def test_pickling_leaves_the_annotations_of_a_function_lazy() -> None:
    def f(x: int, y: Later) -> None:  # noqa: F821 - valid from Python 3.14 on
        pass

    copy = pickle.loads(_cloudpickle.dumps(f))

    class Later:
        pass

    assert f.__annotations__ == {"x": int, "y": Later, "return": None}
    assert copy.__annotations__["x"] is int and copy.__annotations__["y"].__forward_arg__ == "Later"


@lazy
@pytest.mark.usefixtures("node")
def test_the_libraries_take_such_functions(tmp_path: Path) -> None:
    from mobula import serve, train, tune

    @serve.deployment
    class Model:
        @serve.batch
        async def __call__(self, xs: list[Fraction]) -> list[Fraction]:
            return [2 * x for x in xs]

    def objective(config: dict[str, Fraction], factor: Fraction) -> None:
        tune.report({"score": config["x"] * factor})

    def loop(config: dict[str, Fraction]) -> None:
        train.report({"score": config["x"]})

    try:
        assert serve.run(Model.bind(), route_prefix=None).remote(4).result() == 8
    finally:
        serve.shutdown()
    run = tune.RunConfig(storage_path=str(tmp_path), verbose=0)
    results = tune.Tuner(tune.with_parameters(objective, factor=3), param_space={"x": 2}, run_config=run).fit()
    assert results[0].metrics["score"] == 6
    trainer = train.DataParallelTrainer(
        loop, train_loop_config={"x": 5}, run_config=train.RunConfig(storage_path=str(tmp_path))
    )
    assert trainer.fit().metrics["score"] == 5
