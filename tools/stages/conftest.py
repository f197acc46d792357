"""Gives each test an empty project as its directory, and its own cache directory."""

import subprocess

import pytest
from project import write


@pytest.fixture(scope="session")
def go_cache():
    """The user's cache of compiled Go packages. With a new cache, a test would compile the standard library."""
    return subprocess.check_output(["go", "env", "GOCACHE"], text=True).strip()


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch, go_cache):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    monkeypatch.setenv("GOCACHE", go_cache)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.delenv("MOBULA_TEST_REPORTS", raising=False)
    write({".ci/allowed-skips.toml": "skip = []"})
