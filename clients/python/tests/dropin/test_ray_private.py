"""What programs use of ``ray._private``."""

from __future__ import annotations

import numpy as np
import pytest

import mobula
from mobula.ray._private import utils
from mobula.ray._private.internal_api import memory_summary


def test_the_table_of_objects_says_who_holds_them_and_where_they_were_made(node: None) -> None:
    large = mobula.put(np.zeros(1_000_000, np.uint8))
    small = mobula.put("value")
    text = memory_summary(units="MB")
    (row,) = (line.split() for line in text.splitlines() if large.hex() in line)
    assert "Driver" in row and "READY" in row and any(__file__ in word for word in row)
    assert text.index(large.hex()) < text.index(small.hex())
    assert "Aggregate object store stats" in text
    assert large.hex() not in memory_summary(stats_only=True)
    assert f"Summary for stack trace: {__file__}" in memory_summary(
        group_by="STACK_TRACE", sort_by="PID", num_entries=1
    )
    with pytest.raises(ValueError, match="group_by"):
        memory_summary(group_by="COLOUR")


def test_memory_in_use_is_part_of_what_there_is() -> None:
    assert 0 < utils.get_used_memory() < utils.get_system_memory()
