"""Random functions observe the same in a forked worker and in a fresh interpreter."""

import os
import sys
from pathlib import Path

import pytest
from support.large_packages import run
from support.seeds import first_seed

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="workers are forked on Linux only")


@pytest.mark.timeout(900)
def test_random_functions_observe_the_same(binary, tmp_path):
    program = Path(__file__).with_name("forked_workers.py")
    run(tmp_path, str(program), str(first_seed()), os.environ.get("ORACLE_SEEDS", "150"))
