"""The option ``--shard 2/4``, which runs the second of four parts of the test files."""

from __future__ import annotations

import argparse
import re

import pytest


def parse(text: str) -> tuple[int, int]:
    """Returns the number of the shard, from 1, and the number of shards."""
    found = re.fullmatch(r"(\d+)/(\d+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"{text!r} is not a shard such as 2/4")
    return int(found[1]), int(found[2])


def keep_one(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselects the tests of the other shards. The tests of a file stay together, because they share their nodes."""
    shard, shards = config.getoption("shard")
    files = set(sorted({item.path for item in items})[shard - 1 :: shards])
    config.hook.pytest_deselected(items=[item for item in items if item.path not in files])
    items[:] = [item for item in items if item.path in files]
