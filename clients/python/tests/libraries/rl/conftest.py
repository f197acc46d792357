"""Keeps what a test registers from the sessions of later tests."""

import pytest

from mobula.rl._registry import registry


@pytest.fixture(autouse=True)
def _own_registry(monkeypatch):
    for name, empty in (("_makers", {}), ("_pickled", {}), ("_actor", None)):
        monkeypatch.setattr(registry, name, empty)
