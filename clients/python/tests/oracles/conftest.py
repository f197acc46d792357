"""Random programs whose observations must equal those of an independent implementation.

`make oracles-test` runs the long ones.
"""

import os
import random

import pytest


@pytest.fixture
def first_seed() -> int:
    """The first seed of a long test. A failed test shows it."""
    seed = int(os.environ.get("ORACLE_SEED") or random.SystemRandom().randrange(10**6))
    print(f"ORACLE_SEED={seed}")
    return seed
