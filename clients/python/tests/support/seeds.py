"""The seeds of the tests that draw new programs in every run."""

import os
import random


def first_seed() -> int:
    """Returns the variable SEED, or else a random seed. The output of a failed test shows it."""
    seed = int(os.environ.get("SEED") or random.SystemRandom().randrange(10**6))
    print(f"SEED={seed}")
    return seed
