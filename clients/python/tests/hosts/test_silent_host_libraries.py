"""Data and RL continue while the cable of a host is pulled. ``-s`` shows their times with and without the setting."""

from __future__ import annotations

import json
import subprocess
from typing import Any

import pytest
from support.hosts import Hosts

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

_FLAGS = "--detach --cpus 1 --gpus 0 --store-bytes 256MiB"
_BELOW_THE_LEASE_S = 15

# Each program prints a line when the cable is to be pulled, waits for a line, and ends with a report.
_DATA = """
import json, sys, time
import mobula
from mobula import data

mobula.init(address="auto")
data.DataContext.get_current().speculative_attempts = int(sys.argv[1])
dataset = data.range(24, override_num_blocks=24).map_batches(lambda batch: time.sleep(0.25) or batch)

def timed(pulls_cable):
    began, rows = time.monotonic(), []
    for row in dataset.iter_rows():
        rows.append(row["id"])
        if pulls_cable and len(rows) == 6:
            print("ready", flush=True)
            sys.stdin.readline()
    assert rows == list(range(24)), rows
    return round(time.monotonic() - began, 2)

timed(False)
print(json.dumps({"healthy": timed(False), "cut": timed(True)}))
"""

_RL = """
import json, sys, time
import mobula
from mobula import rl

mobula.init(address="auto")
config = rl.PPOConfig(env="CartPole-v1", num_env_runners=3, train_batch_size=600, num_epochs=2)
algorithm = config.fault_tolerance(ignore_env_runner_failures=sys.argv[1] == "1").build_algo()
left_out = []

def timed():
    began = time.monotonic()
    result = algorithm.train()
    left_out.append(result.get("num_env_runners_left_out"))
    assert result["timesteps_this_iter"] >= 600
    return round(time.monotonic() - began, 2)

timed()
while left_out.pop():  # A runner is still starting.
    timed()
healthy = timed()
print("ready", flush=True)
sys.stdin.readline()
print(json.dumps({"healthy": healthy, "cut": timed(), "next": timed(), "left_out": left_out}))
"""


def report(hosts: Hosts, program: str, *, is_on: bool, spare: bool = False) -> Any:
    """Runs a program on three hosts, of which one is cut off. With ``spare``, a fourth one joins at that time."""
    head, *members = (hosts.add(name) for name in ("head", "first", "second"))
    join = f"{head.must(f'mobula up --listen {head.address} {_FLAGS}').splitlines()[-1]} {_FLAGS}"
    for member in members:
        member.must(join)
    command = [*head.prefix(), "python", "-c", program, str(int(is_on))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == "ready\n"
            if spare:
                hosts.add("spare").must(join)
            members[0].cable.pull()
            output, _ = process.communicate("\n", timeout=120)
        finally:
            process.kill()
    print(output)
    return json.loads(output)


@pytest.mark.parametrize("is_on", [True, False])
def test_a_dataset_waits_for_the_lease_only_without_the_setting(hosts: Hosts, is_on: bool) -> None:
    assert (report(hosts, _DATA, is_on=is_on)["cut"] < _BELOW_THE_LEASE_S) == is_on


@pytest.mark.parametrize("is_on", [True, False])
def test_an_iteration_waits_for_the_lease_only_without_the_setting(hosts: Hosts, is_on: bool) -> None:
    times = report(hosts, _RL, is_on=is_on, spare=not is_on)
    assert (times["cut"] < _BELOW_THE_LEASE_S) == is_on
    assert times["left_out"] == ([0, 1, 1] if is_on else [None] * 3)
