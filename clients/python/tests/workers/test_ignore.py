"""Tests which files a snapshot leaves out."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mobula._runtime_env import snapshot
from mobula._runtime_env.ignore import IgnoreList

VECTORS = Path(__file__).parents[4] / "tests/vectors/gitignore.json"


def sent_files(root: Path, ignore_files: dict[str, str], files: list[str], excludes: Iterable[str] = ()) -> list[str]:
    """Creates a tree with ignore files and empty files, and returns the empty files that a snapshot has."""
    for name, text in (dict.fromkeys(files, "") | ignore_files).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(text.encode())
    return [entry.name for entry in snapshot.walk(str(root), excludes) if entry.name in files]


def may_differ_in_ray(text: str) -> bool:
    """Reports whether a file has a negated pattern, and a pattern for directories that is not after all of those."""
    lines = text.split("\n")
    return any(
        line.rstrip().endswith("/") and any(later.startswith("!") for later in lines[i:])
        for i, line in enumerate(lines)
    )


def test_a_snapshot_has_the_files_that_git_keeps(tmp_path: Path) -> None:
    cases = json.loads(VECTORS.read_text())
    assert cases
    differences = []
    for number, case in enumerate(cases):
        if any(line.rstrip().endswith("/**/") for text in case["patterns"].values() for line in text.split("\n")):
            continue  # Such a pattern follows Ray's rule, which the next test checks.
        sent = sent_files(tmp_path / str(number), case["patterns"], case["kept"] + case["ignored"])
        if any(map(may_differ_in_ray, case["patterns"].values())):
            sent = [name for name in sent if name in case["kept"]]  # The next test says which other files are sent.
        if sent != case["kept"]:
            differences.append((case, sent))
    assert differences == []


@pytest.mark.parametrize(
    ("patterns", "sent", "left_out"),
    [
        ("data/\n!data/keep", ["data/keep"], ["data/a"]),
        ("*.csv\n!data/", ["data/b.csv", "data/d/c.csv"], ["a.csv"]),
        ("*\n!*/\n!*.py", ["a.py", "d/b.py"], ["a.key", "d/b.key"]),
        ("data\n!data/keep", [], ["data/keep"]),
        ("data/**/", ["a"], ["data/.env", "data/d/b"]),
        ("data/**\n!data/**/", ["data/a", "data/d/b"], []),
        ("  secret\t", [], ["secret"]),
    ],
)
def test_a_snapshot_also_follows_rays_rules(
    tmp_path: Path, patterns: str, sent: list[str], left_out: list[str]
) -> None:
    assert sent_files(tmp_path, {".gitignore": patterns}, sent + left_out) == sent


def test_gitignore_overrides_neither_rayignore_nor_excludes(tmp_path: Path) -> None:
    assert sent_files(tmp_path, {".rayignore": "a", "d/.gitignore": "!a\n!b"}, ["d/a", "d/b", "d/c"], ["b"]) == ["d/c"]


@pytest.mark.long
@given(st.lists(st.text("ab*?/![]\\ #-^:&", max_size=8), max_size=4), st.text("ab/.*", max_size=10))
def test_no_pattern_breaks_the_matcher(lines: list[str], path: str) -> None:
    assert IgnoreList(lines).ray_ignores(path) in (True, False)
