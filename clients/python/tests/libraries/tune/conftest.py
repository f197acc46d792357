"""Gives trials time to stop on a busy machine."""

import pytest


@pytest.fixture(autouse=True)
def _time_to_unwind(monkeypatch):
    monkeypatch.setattr("mobula.tune._runner._UNWIND_S", 60)
