"""Two random programs on separate hosts.

``make hosts-programs`` runs any range of seeds, also with outages that outlast the lease.
"""

import tempfile
from contextlib import closing
from pathlib import Path

import pytest
from random_programs.on_hosts import HostCluster
from random_programs.program import HOST_FAULTS, generate
from random_programs.rounds import run_round
from random_programs.steps import HOME, SERVERS, SLOTS
from support.hosts import unavailable

_SEEDS = (10, 3)


@pytest.mark.long(ci=True)
@pytest.mark.timeout(1200)
def test_programs_give_the_results_of_a_sequential_run_despite_outages(binary):
    if reason := unavailable():
        pytest.skip(reason)
    programs = {seed: generate(seed, ["long_faults", "restart"], HOST_FAULTS) for seed in _SEEDS}
    assert {step.op for steps in programs.values() for step in steps} >= {"cable", "power", "delay"}
    binaries = dict.fromkeys((SERVERS[0], HOME, *SLOTS), binary)
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as directory,
        closing(HostCluster(Path(directory), binaries)) as cluster,
    ):
        for seed, steps in programs.items():
            assert run_round(cluster, f"seed {seed}", steps, last=seed == _SEEDS[-1])["correct"] > 20
