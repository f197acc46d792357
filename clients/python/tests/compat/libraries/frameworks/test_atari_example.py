"""The simulator actor of examples/libraries plays an Atari game as a plain environment does.

ale-py is installed once, into .venv-atari.
"""

import os
import subprocess

import pytest
from support.environments import PROJECT, python_with_packages

pytestmark = [pytest.mark.timeout(600), pytest.mark.usefixtures("binary")]

EXAMPLES = PROJECT.parents[1] / "examples" / "libraries"

_COMPARISON = """
import gymnasium, numpy as np, mobula
from simulator import STEPS_MAX, Simulator

NAME = "ale_py:ALE/SpaceInvaders-v5"
actor, plain = Simulator.remote(NAME), gymnasium.make(NAME, max_episode_steps=STEPS_MAX)
assert np.array_equal(mobula.get(actor.reset.remote()), plain.reset(seed=0)[0])
actions = np.random.default_rng(0).integers(6, size=300).tolist()
results = mobula.get([actor.step.remote(action) for action in actions])
for action, (screen, reward, over) in zip(actions, results):
    expected, expected_reward, terminated, truncated, _ = plain.step(action)
    assert screen.shape == (210, 160, 3) and np.array_equal(screen, expected)
    assert (reward, over) == (expected_reward, terminated or truncated)
assert any(reward for _, reward, _ in results)
"""


def run(*arguments, home):
    python = python_with_packages("atari", "ale-py==0.12.1")
    env = {**os.environ, "HOME": str(home)}
    return subprocess.check_output([python, *arguments], cwd=EXAMPLES, env=env, text=True, timeout=300)


def test_the_search_finds_a_policy_that_scores(tmp_path):
    output = run("simulator.py", "--atari", "SpaceInvaders", home=tmp_path)
    assert float(output.partition("gets a reward of ")[2].split()[0]) > 0


def test_the_actor_gives_the_screens_and_rewards_of_a_plain_environment(tmp_path):
    run("-B", "-c", _COMPARISON, home=tmp_path)
