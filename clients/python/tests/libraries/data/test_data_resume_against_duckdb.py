"""Random writes crash at their file operations and resume with other numbers of CPUs.

The output has exactly the rows that DuckDB computes.
"""

import itertools
import random
import subprocess
import sys
import threading

import pytest
import resumed_plans
from resumed_plans import Crash, Plan, crashing
from support.eventually import eventually
from support.nodes import environment, nodes

import mobula


def all_tasks_have_stopped():
    is_cancelling = any(thread.name == "mobula-data-cancel" for thread in threading.enumerate())
    return not is_cancelling and mobula.available_resources().get("CPU") == mobula.cluster_resources()["CPU"]


@pytest.fixture
def attempt(monkeypatch):
    """Runs a plan as the next attempt of a submission, with a crash at a file operation.

    Reports whether the plan has succeeded.
    """
    numbers = itertools.count(1)
    monkeypatch.setenv("MOBULA_SUBMISSION_UID", "uid")

    def run(plan, crash_at, cpus):
        monkeypatch.setenv("MOBULA_SUBMISSION_ATTEMPT", str(next(numbers)))
        try:
            plan.run(crashing(plan.is_local, crash_at), cpus)
        except Crash:
            # On an object store, a task that outlasts the next attempt adds duplicate rows, as the manual says.
            if not plan.is_local:
                eventually(all_tasks_have_stopped, "the tasks of the crashed attempt")
            return False
        return True

    return run


@pytest.mark.parametrize("seed", [pytest.param(seed, marks=pytest.mark.long if seed else []) for seed in range(30)])
def test_random_plans_resume_after_crashes(node, attempt, tmp_path, seed):
    plan = Plan(tmp_path, seed).create()
    draw = random.Random(seed)
    crashes = sum(not attempt(plan, draw.randrange(1, 90), draw.randint(1, 3)) for _ in range(4))
    assert attempt(plan, None, 2)
    plan.check(repeated_max=crashes * (20 + plan.rows // 10))


@pytest.mark.long
@pytest.mark.parametrize("is_local", [True, False])
@pytest.mark.parametrize("stride", [11, pytest.param(1, marks=pytest.mark.long)])
def test_a_write_resumes_after_a_crash_at_each_file_operation(node, attempt, tmp_path, is_local, stride):
    options = {
        "partition_cols": ["g"],
        "filename_provider": resumed_plans.data.datasource.FilenameProvider("n", "parquet"),
    }
    for number in itertools.count(stride, stride):
        chosen = {
            "rows": 4,
            "writer": "parquet",
            "operators": ["mixed types"],
            "mode": "overwrite" if number % 2 else "append",
        }
        plan = Plan(tmp_path / str(number), 0, is_local=is_local, options=options, **chosen).create()
        if attempt(plan, number, 1):
            break
        assert attempt(plan, None, 2)
        plan.check(repeated_max=2)
    assert number > 40


@pytest.mark.long
@pytest.mark.short_lease
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(100, 106))
def test_random_plans_resume_after_kills_of_the_driver_its_node_and_the_cluster(binary, tmp_path, seed):
    plan = Plan(tmp_path, seed, rows=1000).create()
    draw = random.Random(seed)
    with nodes(binary) as group:
        head = member = None
        for number, victim in enumerate([*draw.sample(["driver", "node", "cluster"], 3), "driver", None]):
            head = head or group.start(f"head{number}", "up", "--listen=127.0.0.1")
            member = member or group.start(f"member{number}", *head.join_arguments(), f"--cpus={draw.randint(1, 3)}")
            killed = {"node": [member], "cluster": [member, head]}.get(victim, [])
            # The last kill comes so late that it may hit the phases after the last commit.
            at = draw.randrange(10, 60) if number < 3 else draw.randrange(200, 700) if victim else 0
            crash = " ".join(map(str, [at, *(each.process.pid for each in killed), *[0] * (victim != "node")]))
            variables = {
                "MOBULA_SUBMISSION_UID": "uid",
                "MOBULA_SUBMISSION_ATTEMPT": str(number),
                "MOBULA_RECONNECT": "0",
            }
            env = environment(
                CRASH=crash, MOBULA_ADDRESS=str(member.directory), PYTHONHASHSEED=str(number), **variables
            )
            ran = subprocess.run(
                [sys.executable, resumed_plans.__file__, tmp_path, str(seed)],
                env=env,
                capture_output=True,
                text=True,
                timeout=240,
            )
            assert ran.returncode in (
                [1] if victim == "node" else [-9] if number < 3 else [0, -9] if victim else [0]
            ), ran.stderr
            assert "mobula.data.checkpoint." not in ran.stderr
            head, member = (None if each in killed else each for each in (head, member))
    # Each of four kills can lose a thirtieth of the rows in its commit, and as many in running tasks. Portions are
    # rounded up.
    plan.check(repeated_max=plan.rows * 3 // 10)
