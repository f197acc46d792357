"""Decides which nodes a deployment asks the cluster's autoscaler for. The functions are pure."""

from __future__ import annotations

from collections.abc import Iterable

from mobula._library_api.capacity import Capacity
from mobula._library_api.node_demand import Need, other_nodes
from mobula.serve._specs import DeploymentSpec


def need_of(spec: DeploymentSpec, count: int, node_ids: Iterable[str], capacity: Capacity) -> Need:
    """Returns what some replicas need, for which the present nodes have no room."""
    config = spec.config
    options = spec.config.ray_actor_options
    if bundles := config.placement_group_bundles:
        selectors = config.placement_group_bundle_label_selector or []
        return Need(
            bundles,
            count,
            selectors * len(bundles) if len(selectors) == 1 else selectors,
            config.placement_group_strategy,
        )
    demand = spec.demand()
    # The autoscaler sees only sums of free resources, so it would find room on the present nodes.
    common = other_nodes(node_ids) if config.max_replicas_per_node or demand["GPU"] % 1 else {}
    if kind := options.get("accelerator_type"):
        common["ray.io/accelerator-type"] = kind
    choices = [
        common | dict(choice.get("label_selector") or {})
        for choice in (options, *(options.get("fallback_strategy") or ()))
    ]
    selector = next(
        (choice for choice in choices if any(node.room(demand, choice) for node in capacity.possible)), choices[0]
    )
    return Need([dict(demand)], count, [selector])
