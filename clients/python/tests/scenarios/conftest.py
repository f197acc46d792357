"""Each scenario has nodes of its own. Together they take minutes, so they run only with MOBULA_SCENARIOS=1."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from support.nodes import nodes

from .rig import Site
from .work import RunLog


def pytest_itemcollected(item: pytest.Item) -> None:
    """Some scenarios wait until a lease has expired."""
    item.add_marker(pytest.mark.short_lease)


@pytest.fixture
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    """A place for nodes, without any."""
    if not os.environ.get("MOBULA_SCENARIOS"):
        pytest.skip("takes minutes: make scenarios")
    with nodes(request.getfixturevalue("binary"), on_disk=True) as group, closing(Site(group)) as made:
        yield made


@pytest.fixture
def one(site: Site) -> Site:
    """A head with four CPUs, to which this process is connected."""
    site.start("--cpus=4").init()
    return site


@pytest.fixture
def two(one: Site) -> Site:
    """That head, and a member with the resource ``far``."""
    one.start_far()
    return one


@pytest.fixture
def served(site: Site) -> Site:
    """Three servers without CPUs, and a member to which this process is connected."""
    site.start("--cpus=0", "--shards=2")
    for _ in range(2):
        site.start("--cpus=0", "--control")
    site.start("--cpus=4").init()
    return site


@pytest.fixture
def runs(tmp_path: Path) -> RunLog:
    """Counts how often something has run."""
    return RunLog(tmp_path / "runs")


@pytest.fixture
def gate(tmp_path: Path) -> RunLog:
    """Holds work until the test adds to it."""
    return RunLog(tmp_path / "gate")
