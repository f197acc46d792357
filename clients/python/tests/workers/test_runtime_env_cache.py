"""A cache of snapshots or environments never gives out a directory that lacks files."""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from mobula._runtime_env import snapshot, venv

FILES = ["first.py", "second.py"]


def fill(path: str) -> None:
    for name in FILES:
        Path(path, name).write_text(name)


def modules(path: str) -> list[str]:
    return sorted(file.name for file in Path(path).glob("*.py"))


def folders(store: Path) -> list[str]:
    return sorted(path.name for path in store.iterdir() if path.is_dir())


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "store"
    path.mkdir()
    monkeypatch.setattr(venv, "cache_directory", lambda: str(path))
    return path


@pytest.fixture(params=["snapshot", "environment"])
def fetch(request: pytest.FixtureRequest, tmp_path: Path, store: Path) -> Callable[[], str]:
    """A function that returns one directory of the cache, and creates it if necessary."""
    if request.param == "environment":
        return lambda: venv.build_once("environment", fill)
    (tmp_path / "project").mkdir()
    fill(str(tmp_path / "project"))
    return lambda: snapshot.take(str(tmp_path / "project"), str(store))


def test_a_directory_whose_removal_was_interrupted_is_created_again(
    fetch: Callable[[], str], store: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted(path: str, **_: object) -> None:
        Path(path, FILES[0]).unlink()
        raise KeyboardInterrupt

    os.utime(fetch(), (1, 1))
    (store / "newest").mkdir()
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(shutil, "rmtree", interrupted)
        snapshot.sweep(str(store), 0)

    path = fetch()
    assert modules(path) == FILES
    snapshot.sweep(str(store), 1 << 20)
    assert folders(store) == sorted([Path(path).name, "newest"])


def test_the_later_of_two_equal_snapshots_leaves_the_earlier_in_place(store: Path) -> None:
    digest = hashlib.sha256(b"equal")
    earlier: list[os.stat_result] = []

    def overtaken(work: str) -> None:
        fill(work)
        earlier.append(os.stat(snapshot.into(str(store), fill, digest)))

    path = snapshot.into(str(store), overtaken, digest)
    assert os.path.samestat(os.stat(path), earlier[0])  # Workers may already run in that directory.
    assert modules(path) == FILES
    assert folders(store) == [Path(path).name]


def test_the_files_of_a_build_that_was_killed_are_not_kept(store: Path) -> None:
    (store / "environment").mkdir()
    (store / "environment" / "half.py").touch()
    assert modules(venv.build_once("environment", fill)) == FILES
