"""Shards, suites and aliases, in a small project and in this repository."""

import subprocess
from pathlib import Path

import plan
import pytest
from project import ROOT, define, run, write

SUITES = """
[groups]
slow = ["go", "python"]
[aliases]
earlier = "fuzz"
[stages.go]
fuzz = { minutes = 1, shards = 2, make = "fuzz TIME=1s" }
[stages.python]
soak = { minutes = 1 }
"""


def chosen(*names):
    return [stage.name for stage in plan.select(Path(".ci/stages.toml"), names)]


def test_each_shard_is_a_stage_that_knows_its_part():
    define({"fuzz": "echo $(SHARD)/$(SHARDS) >>ran; test $(SHARD) != 2"}, fuzz="minutes = 1, shards = 3")
    assert run() == {"fuzz-1": "passed", "fuzz-2": "failed", "fuzz-3": "passed"}
    assert run("fuzz-3") == {"fuzz-3": "passed"}
    assert Path("ran").read_text().split() == ["1/3", "2/3", "3/3", "3/3"]


def test_a_name_chooses_a_shard_a_stage_a_suite_or_a_group():
    write({".ci/stages.toml": SUITES})
    assert chosen("fuzz-2") == ["fuzz-2"]
    assert chosen("fuzz") == chosen("go") == chosen("earlier") == ["fuzz-1", "fuzz-2"]
    assert chosen("python", "slow") == ["soak", "fuzz-1", "fuzz-2"]
    assert chosen() == ["fuzz-1", "fuzz-2", "soak"]
    (shard,) = plan.select(Path(".ci/stages.toml"), ["fuzz-2"])
    assert shard.slow and shard.arguments == ("fuzz", "TIME=1s", "SHARD=2", "SHARDS=2")


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("fuzz-1 = { minutes = 1 }", "'fuzz-1' has two meanings"),
        ("go = { minutes = 1 }", "'go' has two meanings"),
        ("python = { minutes = 1 }", "'python' has two meanings"),
        ("empty = { minutes = 1, shards = 0 }", "at least one shard"),
    ],
)
def test_an_entry_that_would_hide_tests_is_refused(entry, error):
    write({".ci/stages.toml": SUITES + entry})
    with pytest.raises(LookupError, match=error):
        chosen()


def last_command(*arguments):
    return subprocess.check_output(["make", "--dry-run", *arguments], cwd=ROOT, text=True).splitlines()[-1]


@pytest.mark.parametrize("name", ["fuzz", "portable-test-python", "ray-conformance", "simulation"])
def test_the_shards_of_this_repository_run_different_commands(name):
    stages = plan.select(ROOT / ".ci/stages.toml", [name])
    assert len({last_command(*stage.arguments) for stage in stages}) == len(stages) > 1


@pytest.mark.parametrize("name", ["fuzz-3", "portable-test-python-2", "ray-conformance-4"])
def test_the_target_of_a_shard_does_what_its_stage_does(name):
    (stage,) = plan.select(ROOT / ".ci/stages.toml", [name])
    assert last_command(name) == last_command(*stage.arguments)
