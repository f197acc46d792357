"""The code that the tests share works, and no test has its own copy of it."""

import ast
import os
import re
from pathlib import Path

import pytest

from support.eventually import eventually
from support.nodes import logs, nodes

_TESTS = Path(__file__).parents[1]


def _polls_a_parameter(function: ast.FunctionDef) -> bool:
    loops = [ast.unparse(node) for node in function.body if isinstance(node, ast.While)]
    return any(
        "sleep(" in loop and re.search(rf"(?<![\w.]){parameter.arg}\(\)", loop)
        for loop in loops
        for parameter in function.args.args
    )


def test_there_is_only_one_function_that_polls_a_condition() -> None:
    found = [
        f"{path.relative_to(_TESTS)}: {node.name}"
        for path in _TESTS.rglob("*.py")
        if "sleep(" in (source := path.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.FunctionDef) and _polls_a_parameter(node)
    ]
    assert found == ["support/eventually.py: eventually"]


def test_a_timeout_describes_the_last_state() -> None:
    polls: list[int] = []
    with pytest.raises(AssertionError, match="waited 0 s for more than 1 poll"):
        eventually(lambda: polls.append(1), lambda: f"more than {len(polls)} poll", seconds=0)


@pytest.mark.parametrize("lease", ["", pytest.param("5s", marks=pytest.mark.short_lease)])
def test_the_lease_is_long_unless_a_test_asks_for_a_short_one(lease: str) -> None:
    assert os.environ["MOBULA_LEASE"] == lease


def test_a_failure_shows_the_logs_of_the_nodes(binary: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(KeyError), nodes(binary) as group:
        group.start("head", "up")
        assert "Mobula is ready" in logs()
        raise KeyError
    assert "Mobula is ready" in capsys.readouterr().out
