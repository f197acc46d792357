"""Which preloaded packages the processes of trials get."""

import os

import pytest

from mobula import tune
from mobula._calls.slow_imports import NO_OTHERS
from mobula.tune._pool import imports_for


def sets_first(config):
    os.environ["SETTING"] = "trial"
    import scipy  # noqa: F401


class SetsFirst(tune.Trainable):
    def setup(self, config):
        sets_first(config)


@pytest.mark.parametrize("trainable", [sets_first, SetsFirst])
def test_a_trainable_that_sets_a_variable_before_an_import_gets_no_preloaded_package(trainable):
    assert imports_for(trainable) == imports_for(tune.with_resources(trainable, {"cpu": 2})) == (NO_OTHERS,)


def test_other_trainables_wait_for_no_import():
    assert imports_for(lambda config: config) == ()
