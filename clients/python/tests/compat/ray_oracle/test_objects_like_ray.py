"""The objects that programs hold have Ray's attributes and type names, except as differences.toml says."""

import json
import os
import subprocess
import sys
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from support.nodes import environment

PROGRAM = Path(__file__).resolve().parents[5] / "tools/rayscan/rayscan/objects.py"
DIFFERENCES = tomllib.loads(Path(__file__).with_name("differences.toml").read_text())


def describe(command, env, file, *arguments):
    subprocess.run([*command, PROGRAM, file, *arguments], env=env, timeout=280, check=True)
    return json.loads(file.read_text())


def problems(what, ours, theirs):
    stated = DIFFERENCES.get(what, {})
    patterns = stated.get("missing", "").split()
    missing = set(theirs["attributes"]) - set(ours["attributes"]) - set(DIFFERENCES["all"]["missing"].split())
    if ours["type"] != stated.get("type", theirs["type"]):
        yield f"{what}: the type is {ours['type']}, and in Ray it is {theirs['type']}"
    if ours["values"] != theirs["values"]:
        yield f"{what}: the values are {ours['values']}, and in Ray they are {theirs['values']}"
    for name in sorted(missing):
        if not any(fnmatchcase(name, pattern) for pattern in patterns):
            yield f"{what}: {name} is missing"
    for name in set(patterns) & set(ours["attributes"]):
        yield f"{what}: {name} exists, so remove it from differences.toml"


@pytest.mark.timeout(600)
def test_objects_differ_only_as_stated(binary, tmp_path):
    python = os.environ.get("MOBULA_RAY_PYTHON")
    assert python, "MOBULA_RAY_PYTHON names no Python that has Ray: run make oracles-test"
    # With this file, Ray does not ask the metadata addresses of clouds.
    (tmp_path / "ray_bootstrap_config.yaml").write_text("{}")
    env = environment(HOME=str(tmp_path), RAY_USAGE_STATS_ENABLED="0", RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER="0")
    env["RAY_raylet_start_wait_time_s"] = "120"  # The default is too short for a busy machine.
    for name in ("PYTHONPATH", "MOBULA_RAY"):
        env.pop(name, None)
    theirs = describe([python], env, tmp_path / "ray.json")
    command, env = [sys.executable, "-m", "mobula.ray"], {**os.environ, "MOBULA_BINARY": binary}
    ours = describe(command, env, tmp_path / "mobula.json", tmp_path / "ray.json")
    assert ours.keys() == theirs.keys() >= DIFFERENCES.keys() - {"all"}
    found = [problem for what in theirs for problem in problems(what, ours[what], theirs[what])]
    assert not found, "\n".join(found)
