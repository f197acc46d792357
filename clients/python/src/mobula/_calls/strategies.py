"""Scheduling strategies, which say where tasks and actors may run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
    from mobula._calls.ids import PlacementGroupID
    from mobula._calls.placement_group import PlacementGroup


class PlacementGroupBase:
    """The base class of PlacementGroup.

    `options` recognizes a placement group by this class. It cannot import PlacementGroup, which calls a remote function
    that has options.
    """

    id: PlacementGroupID


class PlacementGroupSchedulingStrategy:
    """Runs in a bundle of a placement group.

    Args:
        placement_group: the group, or None for no group.
        placement_group_bundle_index: the index of the bundle, or -1 for any bundle with free resources.
        placement_group_capture_child_tasks: whether the tasks and actors that the task submits also run in the group.
    """

    def __init__(
        self,
        placement_group: PlacementGroup | None,
        placement_group_bundle_index: int = -1,
        placement_group_capture_child_tasks: bool | None = None,
    ) -> None:
        self.placement_group = placement_group
        self.placement_group_bundle_index = placement_group_bundle_index
        self.placement_group_capture_child_tasks = placement_group_capture_child_tasks


class NodeAffinitySchedulingStrategy:
    """Runs on the node with the given hexadecimal id.

    With ``soft``, falls back to another node if that node cannot run the work.
    """

    def __init__(
        self, node_id: str, soft: bool, _spill_on_unavailable: bool = False, _fail_on_unavailable: bool = False
    ) -> None:
        self.node_id = node_id if isinstance(node_id, str) else node_id.hex()
        try:
            bytes.fromhex(self.node_id)
        except ValueError:
            raise ValueError(
                f"Invalid node_id '{node_id}'. Node ID must be a valid hex string: ray.nodes() lists the ids."
            ) from None
        self.soft = soft
        self._spill_on_unavailable = _spill_on_unavailable
        self._fail_on_unavailable = _fail_on_unavailable


class _Condition:
    """A condition on one label."""

    word = ""

    def __init__(self, *values: str) -> None:
        self.values = values

    def expression(self) -> str:
        """Returns the condition in the node's syntax, such as ``in(a,b)``."""
        return f"{self.word}({','.join(self.values)})"


class _OneOf(_Condition):
    """A condition that compares one label with a list of values."""

    def __init__(self, *values: str) -> None:
        name = type(self).__name__
        if not values:
            raise ValueError(
                f'The variadic parameter of the {name} operator must be a non-empty tuple: e.g. {name}("value1", '
                '"value2").'
            )
        for i, value in enumerate(values):
            if not isinstance(value, str):
                raise ValueError(
                    f'Type of value in position {i} for the {name} operator must be str (e.g. {name}("value1", '
                    '"value2")) '
                    f"but got {value!r} of type {type(value)}."
                )
        super().__init__(*values)


class In(_OneOf):
    """The label has one of these values."""

    word = "in"


class NotIn(_OneOf):
    """The label is missing or has none of these values."""

    word = "!in"


class Exists(_Condition):
    """The node has the label."""

    word = "exists"

    def __init__(self) -> None:
        super().__init__()


class DoesNotExist(_Condition):
    """The node does not have the label."""

    word = "!exists"

    def __init__(self) -> None:
        super().__init__()


class NodeLabelSchedulingStrategy:
    """Runs on a node whose labels meet the ``hard`` conditions.

    Prefers nodes that also meet the ``soft`` conditions.
    """

    def __init__(self, hard: Mapping[str, Any], *, soft: Mapping[str, Any] | None = None) -> None:
        if not hard and not soft:
            raise ValueError("The `hard` and `soft` parameter of NodeLabelSchedulingStrategy cannot both be empty.")
        for conditions in (hard, soft or {}):
            if not isinstance(conditions, Mapping):
                raise ValueError(
                    "conditions must be a map of labels to In, NotIn, Exists or DoesNotExist, "
                    f"not a {type(conditions).__name__}"
                )
            for label, condition in conditions.items():
                if not isinstance(label, str) or not isinstance(condition, _Condition):
                    raise ValueError(
                        f"conditions must map labels to In, NotIn, Exists or DoesNotExist, not {label!r}: {condition!r}"
                    )
        self.hard = dict(hard)
        self.soft = dict(soft or {})


SchedulingStrategyT = (
    Literal["DEFAULT", "SPREAD"]
    | PlacementGroupSchedulingStrategy
    | NodeAffinitySchedulingStrategy
    | NodeLabelSchedulingStrategy
    | None
)
