"""The forms of starting points, which every searcher must pass whole to its trials."""

import functools
import math
import random
import re

import pytest

from mobula import tune
from mobula.tune.search import BasicVariantGenerator, _space
from mobula.tune.search._searcher import introduce

X = tune.uniform(0, 1)
# Each case has a space and a point. An optional third item is what the trial must get, if that is not the point itself.
NUMERIC = {
    "flat": ({"x": X, "n": tune.randint(1, 9)}, {"x": 0.25, "n": 8}),
    "nested dict": ({"a": {"x": X, "y": X}}, {"a": {"x": 0.25, "y": 0.5}}),
    "list": ({"w": [tune.randint(16, 1024), tune.randint(16, 1024)]}, {"w": [512, 64]}),
    "tuple": ({"w": (X, X)}, {"w": (0.25, 0.5)}),
    "dict in a list": ({"layers": [{"p": X}, {"p": X}]}, {"layers": [{"p": 0.25}, {"p": 0.5}]}),
    "names of paths": ({"a": {"x": X}, "w": [X]}, {"a/x": 0.25, "w/0": 0.5}, {"a": {"x": 0.25}, "w": [0.5]}),
    "partial": ({"x": X, "y": X}, {"x": 0.25}),
    "logarithmic": ({"x": tune.loguniform(1e-5, 1), "n": tune.lograndint(1, 99)}, {"x": 3e-4, "n": 7}),
    "on a step": ({"x": tune.quniform(0, 1, 0.1), "n": tune.qrandint(0, 8, 4)}, {"x": 0.3, "n": 8}),
    "between steps": ({"x": tune.quniform(0, 1, 0.1)}, {"x": 0.33}),
    "constant": ({"x": X, "epochs": 10}, {"x": 0.25, "epochs": 2}),
    "function": ({"x": X, "y": tune.sample_from(lambda config: 0)}, {"x": 0.25, "y": 3}),
}
CHOICES = {
    "choice": ({"x": X, "c": tune.choice(["a", None, 2])}, {"x": 0.25, "c": None}),
    "choice of numbers": ({"c": tune.choice([2, 0, 1])}, {"c": 1}),
    "choice of one": ({"x": X, "c": tune.choice(["a"])}, {"x": 0.25, "c": "a"}),
    "choice of lists": ({"c": tune.choice([[1], [1, 2], [3]])}, {"c": [1, 2]}),
    "choice of dicts": ({"c": tune.choice([{"a": 1}, {"a": 2}, {"b": 1}])}, {"c": {"a": 2}}),
    "choice in a list": ({"w": [tune.choice("abcdefgh"), tune.choice("abcdefgh")]}, {"w": ["g", "c"]}),
    "domain in a choice": ({"c": tune.choice([{"lr": X}, {"beta": X}])}, {"c": {"beta": 0.25}}),
}
CASES = NUMERIC | CHOICES


def first_config(create, space, point):
    """Returns the configuration of the first trial, as an experiment would build it, and lets the search continue."""
    searcher = create(points_to_evaluate=[point])
    if isinstance(searcher, BasicVariantGenerator):
        assert searcher.count(space, 1) == 1
        return next(searcher.configs(space, 1, 0))
    introduce(searcher, "loss", "min", _space.copied(space), num_samples=2)
    config = _space.drawn(_space.merged(space, searcher.suggest("first")), random.Random(0))
    searcher.on_trial_complete("first", {"loss": 1, "training_iteration": 1})
    assert isinstance(searcher.suggest("second"), dict)
    return config


def assert_whole(create, case, capsys):
    space, point, *wanted = CASES[case]
    config = first_config(create, space, point)
    expected = wanted[0] if wanted else point
    assert config.keys() == space.keys()
    assert {name: config[name] for name in expected} == expected
    assert "points_to_evaluate" not in capsys.readouterr().err


def assert_checked(create, capsys):
    with pytest.warns(UserWarning, match="the name 'lr', which the search space lacks"):
        assert first_config(create, {"x": X}, {"x": 1.5, "lr": 1}) == {"x": 1.5, "lr": 1}
    assert "x=1.5, which is outside Float(0, 1)" in capsys.readouterr().err


_RANGES = {
    "uniform": X,
    "quniform": tune.quniform(1, 9, 2),
    "loguniform": tune.loguniform(1e-3, 1),
    "qloguniform": tune.qloguniform(1, 9, 0.5),
    "randint": tune.randint(1, 9),
    "qrandint": tune.qrandint(2, 8, 2),
    "lograndint": tune.lograndint(1, 9),
    "qlograndint": tune.qlograndint(2, 8, 2),
}
_NORMAL = {"randn": tune.randn(), "qrandn": tune.qrandn(0, 1, 0.5)}
_NO_NUMBERS = {"None": None, "text": "a", "list": [1], "dict": {"a": 1}, "NaN": math.nan, "infinity": math.inf}
_OUTSIDE = {"negative": -1, "large": 99}
_SHAPES = {
    "list of two": (
        [X, X],
        {"None": None, "number": 1, "empty": [], "short": [0.5], "long": [0.5, 0.5, 0.5], "dict": {"a": 1}},
    ),
    "tuple of two": ((X, X), {"None": None, "short": (0.5,), "long": (0.5, 0.5, 0.5)}),
    "dict": ({"a": X, "b": X}, {"None": None, "number": 1, "list": [0.5, 0.5]}),
    "list of dicts": ([{"a": X}, {"a": X}], {"short": [{"a": 0.5}], "numbers": [0.5, 0.5]}),
}
# Each case has what the space has under the name "p", and a value that does not fit it.
MISFITS = {
    f"{kind}: {name}": (domain, value)
    for kind, (domain, values) in {
        **{
            kind: (domain, _NO_NUMBERS | _OUTSIDE | ({"zero": 0} if domain.lower else {}))
            for kind, domain in _RANGES.items()
        },
        **{kind: (domain, _NO_NUMBERS) for kind, domain in _NORMAL.items()},
        "integer": (tune.randint(1, 9), {"fraction": 2.5, "upper bound": 9}),
        "choice": (tune.choice([1, 2]), _NO_NUMBERS | _OUTSIDE),
        "choice of lists": (tune.choice([[1, 2], [3, 4]]), {"None": None, "short": [1], "long": [1, 2, 3]}),
        **_SHAPES,
    }.items()
    for name, value in values.items()
}


def misfits(*, without=()):
    """Returns the names of the cases, except for those of some kinds of domains."""
    return [case for case in MISFITS if not case.startswith(without)]


def assert_misfit_is_reported(create, case, capsys, is_own):
    """Checks that a value gives one warning and a search that continues, or a clear error if a choice lacks it.

    ``is_own`` says whether the searcher gets the space as an argument, instead of from the experiment.
    """
    domain, value = MISFITS[case]
    space, point = {"p": domain, "other": X}, {"p": value}
    if is_own:
        create = functools.partial(create, space=space)
    if case.startswith("choice") and create is not BasicVariantGenerator:
        with pytest.raises(ValueError, match=f"has p=.*which is none of.*{re.escape(str(point))}"):
            first_config(create, space, point)
        assert "points_to_evaluate" not in capsys.readouterr().err
        return
    config = first_config(create, space, point)
    assert config.keys() == space.keys()
    if case.endswith(("short", "empty")) and create is not BasicVariantGenerator:
        assert len(config["p"]) == 2 and config["p"][: len(value)] == value
    else:
        assert repr(config["p"]) == repr(value)
    warnings = [line for line in capsys.readouterr().err.splitlines() if line.startswith("tune:")]
    assert len(warnings) == (2 if case.endswith("numbers") else 1)
    assert all("points_to_evaluate has p" in line for line in warnings)
