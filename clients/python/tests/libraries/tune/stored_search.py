"""The search that is stored in unfinished_format_2.

Its searcher is pickled by the name of this module, so the sample holds no code and no paths.

The sample is a copy of the directory at the moment when the snapshot had the first checkpoint of the third trial and
the journal did not yet.
"""

import random

from tuning import counting, run

from mobula import tune
from mobula.tune.schedulers import ASHAScheduler
from mobula.tune.search import ConcurrencyLimiter, Searcher


class Climbing(Searcher):
    """Depends on every result that it is told, and on the global random generator."""

    total = 0

    def set_search_properties(self, metric, mode, config, **spec):
        return True

    def suggest(self, trial_id):
        if not self.total:  # not earlier, because Tune draws its own seed from this generator unless NumPy is imported
            random.seed(1)
        return {"x": (self.total + int(random.random() * 100)) % 100}

    def on_trial_result(self, trial_id, result):
        self.total += result["score"]


def search(storage):
    options = {
        "metric": "score",
        "mode": "max",
        "num_samples": 5,
        "reuse_actors": True,
        "stop": tune.stopper.MaximumIterationStopper(4),
    }
    searcher = ConcurrencyLimiter(Climbing(), 1)
    scheduler = ASHAScheduler(max_t=4, reduction_factor=2)
    return tune.ResultGrid(
        run(storage, counting, search_alg=searcher, scheduler=scheduler, keep_checkpoints_num=1, **options)
    )
