"""Calls functions and actors of all languages, and prints a line for each thing that it has tried.

See languages_test.go.
"""

import functools
import math
import sys
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest

import mobula
import tools
from mobula.exceptions import GetTimeoutError, TaskCancelledError, WorkerCrashedError

PACKAGE = "github.com/mobula-dev/mobula/tests/languages/tools."
ONCE = {"max_retries": 0}


class Go:
    name = "go"

    def function(self, name, **options):
        return mobula.go_function(PACKAGE + name.capitalize(), executable="./tools", **options)

    def counter(self, n):
        counter = mobula.go_actor(PACKAGE + "Counter", executable="./tools").remote(n)
        return counter.Add.remote


class Python:
    name = "python"

    def function(self, name, **options):
        function = getattr(tools, name)
        return mobula.remote(**options)(function) if options else mobula.remote(function)

    def counter(self, n):
        return mobula.remote(tools.Counter).remote(n).add.remote


class TypeScript:
    name = "typescript"

    def function(self, name, **options):
        return mobula.typescript_function("./tools.js#" + name, **options)

    def counter(self, n):
        return mobula.typescript_actor("./tools.js#Counter").remote(n).add.remote


def fails(ref, kind, text="", **options):
    try:
        got = mobula.get(ref, **options)
    except kind as e:
        assert text in str(e), e
        return
    raise AssertionError(f"got {got!r}, want {kind.__name__}")


def task(lang, _):
    assert mobula.get(lang.function("add").remote(2, 3)) == 5


def actor(lang, _):
    add = lang.counter(10)
    add(1)
    assert mobula.get(add(5)) == 16


def ref(lang, other):
    assert mobula.get(other.function("add").remote(lang.function("add").remote(2, 3), 7)) == 12


def stream(lang, _):
    items = lang.function("count", num_returns="streaming").remote(5)
    assert [mobula.get(item) for item in items] == [0, 1, 2, 3, 4]


def cancel(lang, _):
    waiting = lang.function("wait").remote()
    mobula.cancel(waiting)
    fails(waiting, TaskCancelledError)


def deadline(lang, _):
    waiting = lang.function("wait").remote()
    fails(waiting, GetTimeoutError, timeout=0.1)
    mobula.cancel(waiting)


def error(lang, _):
    fails(lang.function("fail").remote("no luck"), mobula.exceptions.RayTaskError, "no luck")


def crash(lang, _):
    fails(lang.function("die", **ONCE).remote(), WorkerCrashedError)


def array(lang, _):
    xs = np.zeros(1_000_000)
    xs[-1] = 21
    ys = mobula.get(lang.function("double").remote(xs))
    assert ys.shape == xs.shape and ys[-1] == 42, ys


def values(lang, _):
    def echo(value):
        return mobula.get(lang.function("echo").remote(value))

    deep = functools.reduce(lambda inner, _: [inner], range(100), "bottom")
    numbers = [-(2**63), 2**63 - 1, 2**64 - 1, 10**30, math.nan, math.inf, -math.inf, -0.0, 5e-324, 1 - 2j]
    arrays = [np.zeros(0), np.array([-(2**63)]), np.arange(6, dtype=np.float32).reshape(2, 3)]
    for value in [*numbers, *arrays, None, True, [], {"": [None]}, {1: 2}, deep]:
        assert repr(echo(value)) == repr(value), value
    for value in [
        "",
        "Zoë \0 🐟",
        "é" * 100_000,
        b"",
        b"abc" * (5 << 20),
        datetime(2001, 9, 9, 1, 2, 3, 4, UTC),
        timedelta(microseconds=1),
    ]:
        assert echo(value) == value, type(value)
    assert mobula.get(echo([lang.function("add").remote(1, 2)])[0]) == 3
    if lang.name != "python":  # whose pickles have cycles
        cycle = []
        cycle.append(cycle)
        with pytest.raises(TypeError):
            echo(cycle)


def misspelt(lang, _):
    if lang.name == "python":  # the program has the function itself, and no name of it
        with pytest.raises(AttributeError):
            lang.function("dooble")
    else:
        fails(lang.function("dooble").remote(), mobula.exceptions.RayError, "ouble")


mobula.init()
languages = [Go(), Python(), TypeScript()]
if sys.argv[1:] == ["trace"]:
    for language in languages:
        task(language, None)
    sys.stdin.read()
    sys.exit()
for i, language in enumerate(languages):
    for what in (task, actor, ref, stream, cancel, deadline, error, crash, array, values, misspelt):
        verdict = "ok"
        try:
            what(language, languages[(i + 1) % 3])
        except Exception as e:
            verdict = f"{type(e).__name__}: {e}".replace("\n", " ")
        print(language.name, what.__name__, verdict)
sys.stdout.flush()
mobula.shutdown()
