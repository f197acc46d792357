"""The resources that one trial or one training run needs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from mobula._library_api.calls import check_selectors
from mobula._library_api.ray_options import ray_keywords, refuse_attributes


@refuse_attributes("to_placement_group")
class PlacementGroupFactory:
    """The resources of a trial that starts tasks or actors of its own.

    Args:
        bundles: dicts of resources. The first is for the trial's own process, and the others are for the tasks and
            actors that it starts.
        strategy: the strategy of the trial's placement group. The default is "PACK".
        bundle_label_selector: for each bundle, the conditions on the labels of its node. By default, there are none.

    Examples:
        >>> from mobula import tune
        >>> tune.PlacementGroupFactory([{"CPU": 1}, {"CPU": 2, "GPU": 1}]).required_resources
        {'CPU': 3.0, 'GPU': 1.0}
    """

    bundle_label_selector: list[dict[str, str]] | None = None
    """For each of ``bundles``, the conditions on the labels of its node. It is None if there are no conditions."""

    @ray_keywords(refuse_others=True)
    def __init__(
        self,
        bundles: Sequence[Mapping[str, float]],
        strategy: str = "PACK",
        *,
        bundle_label_selector: list[dict[str, str]] | None = None,
    ) -> None:
        if not bundles or not all(isinstance(bundle, Mapping) for bundle in bundles):
            raise ValueError(f'bundles must be a list of dicts, such as [{{"CPU": 1}}, {{"GPU": 1}}], not {bundles!r}')
        for bundle in bundles:
            for name, amount in bundle.items():
                if not hasattr(amount, "__float__") or not amount >= 0:
                    raise ValueError(f"the amount of {name} must be a number that is not negative, not {amount!r}")
        needed = [{name: float(amount) for name, amount in bundle.items() if amount} for bundle in bundles]
        self.head_bundle_is_empty = not needed[0]
        self.bundles = [bundle for bundle in needed if bundle]
        self.strategy = strategy
        if bundle_label_selector:
            check_selectors("bundle_label_selector", bundle_label_selector, len(needed))
            pairs = list(zip(needed, bundle_label_selector, strict=True))
            if any(selector and not bundle for bundle, selector in pairs):
                raise ValueError("a bundle without resources cannot have a label selector")
            if any(bundle_label_selector):
                self.bundle_label_selector = [dict(selector) for bundle, selector in pairs if bundle]

    @property
    def head_cpus(self) -> float:
        """The CPUs of the trial's own process."""
        return 0.0 if self.head_bundle_is_empty else self.bundles[0].get("CPU", 0.0)

    @property
    def required_resources(self) -> dict[str, float]:
        """The sum of all bundles."""
        total: dict[str, float] = {}
        for bundle in self.bundles:
            for name, amount in bundle.items():
                total[name] = total.get(name, 0.0) + amount
        return total

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PlacementGroupFactory) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash(tuple(frozenset(bundle.items()) for bundle in self.bundles))

    def __repr__(self) -> str:
        selectors = (
            f", bundle_label_selector={[{}] * self.head_bundle_is_empty + self.bundle_label_selector}"
            if self.bundle_label_selector
            else ""
        )
        return (
            f"PlacementGroupFactory({[{}] * self.head_bundle_is_empty + self.bundles}, "
            f"strategy={self.strategy!r}{selectors})"
        )
