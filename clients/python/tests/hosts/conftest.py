"""Tests on separate hosts. ``make hosts-test`` runs them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import support.hosts


@pytest.fixture
def hosts(binary: str) -> Iterator[support.hosts.Hosts]:
    """A way to add hosts. The report of a failed test has the logs of their nodes."""
    if reason := support.hosts.unavailable():
        pytest.skip(reason)
    with support.hosts.hosts(binary) as group:
        yield group
        print(group.logs())
