"""Finds the Go, Python and TypeScript tests that were added since a commit."""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import repository

_GO_TEST = re.compile(
    r"^func ((?:Test|Fuzz|Example)\w*)\((?!\w+ \*testing\.M\))(.*?)(?=^func |\Z)", re.MULTILINE | re.DOTALL
)
_TYPESCRIPT_TEST = re.compile(r"""(?<![\w.])(?:test|it)\(\s*(["'`])((?:\\.|(?!\1).)*)\1""")


@dataclass(frozen=True, slots=True)
class Test:
    """One test function."""

    file: str
    name: str
    """The name of a Python method starts with "CLASS::". That of a TypeScript test may contain ${...}."""
    long: bool = False
    """Whether it is a Go test that runs only with MOBULA_TEST_LONG."""


def since(revision: str) -> list[Test]:
    """Returns the tests of the working tree that the commit lacks.

    A test that has only moved to another file is not new.
    """
    commit = repository.resolve(revision)
    added: list[Test] = []
    removed: Counter[str] = Counter()
    for path in filter(_has_tests, repository.changed_paths(commit)):
        before = {test.name for test in _tests(path, repository.text_at(commit, path))}
        after = list(_tests(path, Path(path).read_text())) if Path(path).exists() else []
        added += [test for test in after if test.name not in before]
        removed.update(before - {test.name for test in after})
    # If a name was added more often than it was removed, any of these tests can be the new one.
    surplus = Counter(test.name for test in added) - removed
    return [test for test in added if surplus[test.name]]


def _has_tests(path: str) -> bool:
    return "/testdata/" not in path and bool(
        re.search(r"(_test\.go|(^|/)test_\w+\.py|/test/[^/]+\.(test|check)\.ts)$", path)
    )


def _tests(path: str, text: str) -> Iterator[Test]:
    if path.endswith(".go"):
        yield from (Test(path, name, "\n\tlong.Test(" in body) for name, body in _GO_TEST.findall(text))
    elif path.endswith(".py"):
        yield from (Test(path, name) for name in _python_tests(ast.parse(text, path).body))
    else:
        yield from (Test(path, re.sub(r"\\(.)", r"\1", name)) for _, name in _TYPESCRIPT_TEST.findall(text))


def _python_tests(body: list[ast.stmt]) -> Iterator[str]:
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.name.startswith("test"):
            yield node.name
        elif isinstance(node, ast.ClassDef) and node.name.startswith("Test"):
            yield from (f"{node.name}::{name}" for name in _python_tests(node.body))
