"""Placement group handles, and the functions that create, find and remove groups."""

from __future__ import annotations

import os
from typing import Any

from mobula._calls.api import get
from mobula._calls.bundles import check_bundles, decode_bundle, encode_bundles
from mobula._calls.decorator import remote
from mobula._calls.ids import PlacementGroupID
from mobula._calls.labels import check_selectors
from mobula._calls.strategies import PlacementGroupBase, PlacementGroupSchedulingStrategy
from mobula._gen import session_pb2, value_pb2
from mobula._session.ask import ask
from mobula._session.process import process
from mobula.exceptions import GetTimeoutError, RaySystemError

VALID_PLACEMENT_GROUP_STRATEGIES = frozenset({"PACK", "SPREAD", "STRICT_PACK", "STRICT_SPREAD"})

_PREFIX = "PLACEMENT_GROUP_STRATEGY_"
_STATES = {0: "PENDING", 1: "PENDING", 2: "CREATED", 3: "REMOVED"}


class PlacementGroup(PlacementGroupBase):
    """A handle of a placement group.

    Handles can be passed to tasks, actors and other jobs. They do not keep the group alive.
    """

    @staticmethod
    def empty() -> PlacementGroup:
        """Returns a handle that refers to no group."""
        return PlacementGroup(PlacementGroupID(PlacementGroupID.nil().binary()))

    def __init__(self, id: PlacementGroupID, bundle_cache: list[dict[str, float]] | None = None) -> None:
        self.id = id
        self.bundle_cache = bundle_cache

    @property
    def is_empty(self) -> bool:
        """Whether this handle refers to no group."""
        return self.id.is_nil()

    @property
    def bundle_specs(self) -> list[dict[str, float]]:
        """The resources of each bundle, as quantities by name."""
        if self.bundle_cache is None:
            self.bundle_cache = _find(self.id.binary()).bundles
        return self.bundle_cache

    @property
    def bundle_count(self) -> int:
        """The number of bundles."""
        return len(self.bundle_specs)

    def ready(self) -> Any:
        """Returns a ref that resolves to this group when its resources are reserved.

        If the group is removed first, the ref resolves to the error of a task whose placement group was removed.
        """
        strategy = PlacementGroupSchedulingStrategy(placement_group=self)
        return _same.options(num_cpus=0, scheduling_strategy=strategy).remote(self)

    def wait(self, timeout_seconds: float = 30) -> bool:
        """Waits for the resources, and reports whether they were reserved within ``timeout_seconds``.

        Raises:
            TaskPlacementGroupRemoved: if the group has been removed.
        """
        try:
            get(self.ready(), timeout=timeout_seconds)
        except GetTimeoutError:
            return bool(_find(self.id.binary()).table["state"] == "CREATED")  # the task of `ready` may still be running
        return True

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PlacementGroup) and self.id == other.id

    def __hash__(self) -> int:
        return hash(self.id)

    def __repr__(self) -> str:
        return f"PlacementGroup({self.id.hex()})"


@remote
def _same(group: PlacementGroup) -> PlacementGroup:
    """The task behind ``PlacementGroup.ready``."""
    return group


def placement_group(
    bundles: list[dict[str, float]],
    strategy: str | None = None,
    name: str = "",
    lifetime: str | None = None,
    _soft_target_node_id: str | None = None,
    bundle_label_selector: list[dict[str, str]] | None = None,
    topology_strategy: dict[str, str] | None = None,
) -> PlacementGroup:
    """Reserves bundles of resources atomically.

    It returns immediately, and ``PlacementGroup.ready`` reports when they are reserved. To run work in the group, give
    it a `PlacementGroupSchedulingStrategy`.

    Args:
        bundles: the resources of each bundle, as quantities by name: ``[{"CPU": 1}, {"CPU": 1, "GPU": 1}]``. Each
            bundle must fit on one node.
        strategy: how the bundles are placed. ``"PACK"``, the default, uses few nodes, and ``"STRICT_PACK"`` uses one.
            ``"SPREAD"`` prefers a different node for each bundle, and ``"STRICT_SPREAD"`` requires that.
        name: a name within the namespace, for ``get_placement_group``. By default, the group has no name.
        lifetime: ``"detached"`` for a group that outlives its job. By default, the group is removed when its job ends.
        bundle_label_selector: for each bundle, the conditions on the labels of its node: ``[{"zone": "a"}, {}]``. The
            resources ``node:ADDRESS`` and ``node:__internal_head__`` in a bundle choose its node too. By default, any
            node will do.
        topology_strategy: not supported. It must be None.

    Raises:
        ValueError: an argument is invalid.
        RaySystemError: the name is taken.

    Examples:
        >>> from mobula.util import placement_group, remove_placement_group
        >>> group = placement_group([{"CPU": 0.5}, {"CPU": 0.5}], strategy="STRICT_PACK")
        >>> group.wait(timeout_seconds=60)
        True
        >>> group.bundle_count
        2
        >>> remove_placement_group(group)
    """
    if _soft_target_node_id is not None or topology_strategy:
        raise ValueError("_soft_target_node_id and topology_strategy are not supported by this version of Mobula")
    if strategy is None:
        strategy = "PACK"
    check_bundles(bundles)
    if bundle_label_selector:
        check_selectors("bundle_label_selector", bundle_label_selector, len(bundles))
    if strategy not in VALID_PLACEMENT_GROUP_STRATEGIES:
        raise ValueError(
            f"Invalid placement group strategy {strategy}. Supported strategies are: "
            f"{sorted(VALID_PLACEMENT_GROUP_STRATEGIES)}."
        )
    if lifetime not in (None, "detached"):
        raise ValueError(f"Placement group `lifetime` argument must be either `None` or 'detached'. Got {lifetime}.")
    request = session_pb2.CreatePlacementGroup(
        placement_group_id=os.urandom(16),
        strategy=_PREFIX + strategy,
        name=name,
        detached=lifetime == "detached",
        bundles=encode_bundles(bundles, bundle_label_selector),
    )
    ask(create_placement_group=request, refused=lambda e: RaySystemError(e.message))
    group = PlacementGroup(PlacementGroupID(request.placement_group_id), [dict(bundle) for bundle in bundles])
    if process.created_groups is not None and not request.detached:
        process.created_groups.append(group)
    return group


def _wrong(e: value_pb2.ErrorValue) -> ValueError:
    return ValueError(e.message)


class Info:
    """The node's record of a placement group."""

    def __init__(self, info: session_pb2.PlacementGroupInfo) -> None:
        self.id = info.placement_group_id
        self.bundles = [decode_bundle(bundle) for bundle in info.bundles]
        self.table: dict[str, Any] = {
            "placement_group_id": info.placement_group_id.hex(),
            "name": info.name,
            "bundles": dict(enumerate(self.bundles)),
            "bundles_to_node_id": {
                i: info.bundle_nodes[i].hex() if i < len(info.bundle_nodes) else "" for i in range(len(self.bundles))
            },
            "strategy": session_pb2.PlacementGroupStrategy.Name(info.strategy).removeprefix(_PREFIX),
            "state": _STATES[info.state],
            "stats": {"scheduling_state": info.reason},
        }


def _list(id: bytes = b"", name: str = "") -> list[Info]:
    request = session_pb2.ListPlacementGroups(placement_group_id=id, name=name)
    return [Info(info) for info in ask(list_placement_groups=request, refused=_wrong).placement_groups]


def _find(id: bytes) -> Info:
    for info in _list(id=id):
        return info
    raise ValueError(f"there is no placement group {id.hex()}")


def remove_placement_group(placement_group: PlacementGroup) -> None:
    """Releases a group's resources, and stops the tasks and actors in it. Removing a group again does nothing."""
    assert isinstance(placement_group, PlacementGroup), (
        f"expected a placement group, got a {type(placement_group).__name__}"
    )
    request = session_pb2.RemovePlacementGroup(placement_group_id=placement_group.id.binary())
    ask(remove_placement_group=request, refused=_wrong)


def get_placement_group(placement_group_name: str) -> PlacementGroup:
    """Returns the group of that name in the namespace. Raises ``ValueError`` when there is none."""
    if not placement_group_name:
        raise ValueError("Please supply a non-empty value to get_placement_group")
    for info in _list(name=placement_group_name):
        if info.table["state"] != "REMOVED":
            return PlacementGroup(PlacementGroupID(info.id), info.bundles)
    raise ValueError(f"Failed to look up placement group with name: {placement_group_name}")


def placement_group_table(placement_group: PlacementGroup | None = None) -> dict[str, Any]:
    """Returns the state of a group, or the states of all groups by id.

    Those are the job's own groups, and the named or detached groups of its namespace.
    """
    if placement_group is not None:
        return _find(placement_group.id.binary()).table
    return {info.table["placement_group_id"]: info.table for info in _list()}


def check_placement_group_index(placement_group: PlacementGroup, bundle_index: int) -> None:
    """Raises ``ValueError`` for an index that the group does not have."""
    if placement_group.is_empty:
        if bundle_index != -1:
            raise ValueError("a bundle index needs a placement group")
    elif not -1 <= bundle_index < placement_group.bundle_count:
        raise ValueError(f"bundle index {bundle_index} is not between -1 and {placement_group.bundle_count - 1}")
