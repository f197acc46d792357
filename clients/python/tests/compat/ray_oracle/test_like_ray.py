"""Concurrent actors and streams behave as on Ray from PyPI."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.nodes import environment
from support.seeds import first_seed

PROGRAM = str(Path(__file__).with_name("actors_and_streams.py"))
SEEDS = int(os.environ.get("ORACLE_SEEDS", "120"))


def observe(command, env, seed):
    done = subprocess.run(
        [*command, PROGRAM, str(seed), str(SEEDS)],
        env=env,
        capture_output=True,
        text=True,
        timeout=420,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return [
        json.loads(line.removeprefix("observed ")) for line in done.stdout.splitlines() if line.startswith("observed ")
    ]


@pytest.mark.timeout(900)
def test_random_programs_observe_the_same(binary, tmp_path):
    seed = first_seed()
    python = os.environ.get("MOBULA_RAY_PYTHON")
    assert python, "MOBULA_RAY_PYTHON names no Python that has Ray: run make oracles-test"
    # With this file, Ray does not ask the metadata addresses of clouds.
    (tmp_path / "ray_bootstrap_config.yaml").write_text("{}")
    env = environment(
        HOME=str(tmp_path), RAY_ADDRESS="local", RAY_USAGE_STATS_ENABLED="0", RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER="0"
    )
    env["RAY_raylet_start_wait_time_s"] = "120"  # The default is too short for a busy machine.
    for name in ("PYTHONPATH", "MOBULA_RAY"):
        env.pop(name, None)
    expected = observe([python], env, seed)
    assert len(expected) == SEEDS
    found = observe([sys.executable, "-m", "mobula.ray"], {**os.environ, "MOBULA_BINARY": binary}, seed)
    assert [(ours, theirs) for ours, theirs in zip(found, expected, strict=True) if ours != theirs] == []
