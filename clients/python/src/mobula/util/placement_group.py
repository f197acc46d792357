"""Placement groups: bundles of resources that are reserved atomically."""

from __future__ import annotations

from mobula._calls.ids import PlacementGroupID
from mobula._calls.placement_group import (
    VALID_PLACEMENT_GROUP_STRATEGIES,
    PlacementGroup,
    check_placement_group_index,
    get_placement_group,
    placement_group,
    placement_group_table,
    remove_placement_group,
)
from mobula._program.context import get_runtime_context

__all__ = [
    "PlacementGroup",
    "VALID_PLACEMENT_GROUP_STRATEGIES",
    "check_placement_group_index",
    "get_current_placement_group",
    "get_placement_group",
    "placement_group",
    "placement_group_table",
    "remove_placement_group",
]


def get_current_placement_group() -> PlacementGroup | None:
    """Returns the group in which the calling task or actor runs. Returns None outside a group, and in a driver."""
    group = get_runtime_context().get_placement_group_id()
    return None if group is None else PlacementGroup(PlacementGroupID(bytes.fromhex(group)))
