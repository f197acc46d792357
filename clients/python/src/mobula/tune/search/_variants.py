"""Grid and random search."""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics
from mobula.tune.search import _points, _space


@refuse_attributes(
    "CKPT_FILE_TMPL add_configurations get_state has_checkpoint is_finished metric next_trial on_trial_complete "
    "on_trial_result "
    "restore_from_dir save_to_dir set_finished set_search_properties set_state total_samples"
)
@dataclass
class BasicVariantGenerator:
    """Tries the whole grid once for each sample, and draws the other values at random. It is the default searcher.

    Attributes:
        points_to_evaluate: the values of the first samples. Values that a point omits are searched. By default, there
            are no such points.
        max_concurrent: how many trials run at a time. With the default, 0, as many run as fit.
        constant_grid_search: whether all points of a sample's grid have the same random values. The default is False.
        random_state: a seed or a generator, which makes the search repeatable. By default, the seed is drawn from the
            global generator of NumPy or of Python.
    """

    points_to_evaluate: Sequence[Metrics] | None = None
    max_concurrent: int = 0
    constant_grid_search: bool = False
    random_state: object = None

    def count(self, space: Metrics, num_samples: int) -> int | None:
        """Returns the number of configurations, or None if it is unlimited."""
        size = _space.grid_size(space)
        for point in _points.listed(self.points_to_evaluate):
            _points.check(point, space)
        first = self._first(space)
        return None if num_samples < 0 else sum(map(_space.grid_size, first)) + size * max(0, num_samples - len(first))

    def configs(self, space: Metrics, num_samples: int, seed: int) -> Iterator[Metrics]:
        """Yields the configurations, the same ones for the same seed."""
        rng = random.Random(seed)
        first = self._first(space)
        rest = itertools.repeat(space) if num_samples < 0 else itertools.repeat(space, num_samples - len(first))
        for sample in itertools.chain(first, rest):
            seed = rng.getrandbits(64)
            for point in _space.grid_points(sample):
                yield _space.drawn(point, random.Random(seed) if self.constant_grid_search else rng)

    def _first(self, space: Metrics) -> list[Metrics]:
        return [_space.merged(space, point) for point in self.points_to_evaluate or ()]
