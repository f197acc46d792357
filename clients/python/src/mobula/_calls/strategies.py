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
    """Runs work in a bundle of a placement group. Pass it as the option ``scheduling_strategy``.

    Args:
        placement_group: the group, or None for no group.
        placement_group_bundle_index: the index of the bundle. The default is -1, which means any bundle with free
            resources.
        placement_group_capture_child_tasks: whether the tasks and actors that the work submits also run in the group.
            By default, they do not.

    Examples:
        >>> import mobula
        >>> from mobula.util import placement_group, remove_placement_group
        >>> from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy
        >>> @mobula.remote
        ... def in_group():
        ...     return mobula.util.get_current_placement_group() is not None
        >>> group = placement_group([{"CPU": 1}])
        >>> bundle = PlacementGroupSchedulingStrategy(group, placement_group_bundle_index=0)
        >>> mobula.get(in_group.options(scheduling_strategy=bundle).remote())
        True
        >>> remove_placement_group(group)
        >>> mobula.shutdown()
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
    """Runs work on one particular node. Pass it as the option ``scheduling_strategy``.

    Args:
        node_id: the node's id in hexadecimal, as ``nodes()`` and ``get_runtime_context().get_node_id()`` return it.
        soft: whether the work runs on another node if that node is gone or can never run it. With False, the work then
            fails with TaskUnschedulableError or ActorUnschedulableError.
        _spill_on_unavailable: has no effect.
        _fail_on_unavailable: not supported. With True, the call raises ValueError.

    Examples:
        >>> import mobula
        >>> from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy
        >>> @mobula.remote
        ... def node_id():
        ...     return mobula.get_runtime_context().get_node_id()
        >>> with mobula.init():
        ...     here = mobula.get_runtime_context().get_node_id()
        ...     strategy = NodeAffinitySchedulingStrategy(here, soft=False)
        ...     mobula.get(node_id.options(scheduling_strategy=strategy).remote()) == here
        True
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
    """Runs work on a node whose labels meet conditions. Pass it as the option ``scheduling_strategy``.

    Args:
        hard: the conditions that the node must meet, by the names of labels. Each is an `In`, a `NotIn`, an `Exists` or
            a `DoesNotExist`. The dict may be empty if ``soft`` is not.
        soft: further conditions. A node that meets them too is preferred. The default is none.

    Examples:
        >>> import mobula
        >>> from mobula.util.scheduling_strategies import DoesNotExist, In, NodeLabelSchedulingStrategy
        >>> @mobula.remote
        ... def zone():
        ...     return mobula.get_runtime_context().get_node_labels()["zone"]
        >>> strategy = NodeLabelSchedulingStrategy({"zone": In("a", "b")}, soft={"spot": DoesNotExist()})
        >>> with mobula.init("local", labels={"zone": "a"}):
        ...     mobula.get(zone.options(scheduling_strategy=strategy).remote())
        'a'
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
"""The values of the option ``scheduling_strategy``."""
