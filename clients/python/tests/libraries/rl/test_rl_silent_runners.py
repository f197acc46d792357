"""With ignore_env_runner_failures, an algorithm continues without a runner that does not answer."""

import contextlib
import os
import signal
import time

import numpy as np
import pytest
from rl_worlds import ALGORITHMS, Count, small, weights
from support.eventually import eventually
from support.freezing import frozen

import mobula
from mobula.exceptions import ActorDiedError
from mobula.rl._rollouts import attendance

LEFT_OUT = "num_env_runners_left_out"
BELOW_THE_LEASE_S = 15


@pytest.fixture
def build(cluster):
    """Builds algorithms whose runners have a CPU on each of two nodes. The second node is ``build.member``."""
    cluster.add_node(num_cpus=1)
    built = []

    def build(name="PPO", **settings):
        built.append(small(name, **{"num_env_runners": 2, "ignore_env_runner_failures": True, **settings}).build())
        return built[-1]

    build.member = cluster.add_node(num_cpus=1)
    mobula.init(address=cluster.address)
    yield build
    for algorithm in built:
        algorithm.stop()


def ask_all(group, question):
    """Returns the answers of both runners, once both answer."""

    def both():
        answers = group.foreach_env_runner(question, local_env_runner=False)
        group.take_left_out()
        return answers if len(answers) == 2 else None

    return eventually(both, "the answers of both runners", seconds=60)


@contextlib.contextmanager
def quickly():
    began = time.monotonic()
    yield
    assert time.monotonic() - began < BELOW_THE_LEASE_S


@pytest.mark.parametrize("name", ["PPO", *(pytest.param(name, marks=pytest.mark.long) for name in ALGORITHMS[1:])])
def test_an_iteration_finishes_without_a_silent_runner_which_rejoins_later(build, name, tmp_path):
    algorithm = build(name, min_time_s_per_iteration=3 if name == "A3C" else 0)
    ask_all(algorithm.workers, lambda runner: None)
    with frozen(build.member), quickly():
        for _ in range(2):
            result = algorithm.train()
            assert result[LEFT_OUT] == 1
            assert result["timesteps_this_iter"] >= 100
        algorithm.save(tmp_path)
    for seen in ask_all(algorithm.workers, lambda runner: runner.get_policy().network.weights):
        np.testing.assert_array_equal(seen, weights(algorithm))
    assert algorithm.train()[LEFT_OUT] == 0


@pytest.mark.long
@pytest.mark.parametrize("name", ["PPO", "DQN", "A3C"])
def test_a_late_sample_is_dropped_and_no_calls_pile_up(build, name, tmp_path):
    """Runner 2 stops its own process in its first step. The rewards of that call are marked."""
    stop, log = tmp_path / "stop", tmp_path / "steps"

    def at_step(env):
        if env.config.worker_index == 2 and stop.exists():
            if not log.exists():
                env.config["pay"] = 1000
                log.touch()
                os.kill(os.getpid(), signal.SIGSTOP)
            with log.open("a") as file:
                file.write(".")

    def unmark(runner):
        stop.unlink(missing_ok=True)
        runner.forget()
        runner.foreach_env(lambda env: env.config.update(pay=1))

    config = {"at_step": at_step, "length": 1}
    seconds = 3 if name == "A3C" else 0
    algorithm = build(name, env=Count, env_config=config, rollout_fragment_length=10, min_time_s_per_iteration=seconds)
    pid = ask_all(algorithm.workers, lambda runner: os.getpid())[1]
    stop.touch()
    try:
        results = [algorithm.train() for _ in range(2)]
    finally:
        os.kill(pid, signal.SIGCONT)
    assert [result[LEFT_OUT] for result in results] == [1, 1]
    eventually(lambda: len(algorithm.workers._attendance.present()) == 2)
    assert log.read_text() == "." * 10
    ask_all(algorithm.workers, unmark)
    assert {result["episode_reward_max"] for result in [*results, algorithm.train()]} == {1}


@pytest.mark.long
def test_es_learns_the_same_without_a_runner(build):
    alone = build("ES", num_env_runners=0, adam_epsilon=0.01)
    algorithm = build("ES", adam_epsilon=0.01)
    ask_all(algorithm.workers, lambda runner: None)
    alone.set_state(algorithm.get_state())
    with frozen(build.member), quickly():
        assert algorithm.train()["timesteps_total"] == alone.train()["timesteps_total"]
    np.testing.assert_allclose(weights(algorithm), weights(alone), atol=1e-5)


@pytest.mark.long
def test_an_evaluation_has_all_its_episodes_without_some_or_all_runners(build):
    algorithm = build(num_env_runners=0, evaluation_num_env_runners=2, evaluation_duration=7, evaluation_interval=1)
    places = ask_all(
        algorithm.eval_env_runner_group, lambda runner: (mobula.get_runtime_context().get_node_id(), os.getpid())
    )
    (pid,) = (pid for node, pid in places if node != build.member.node_id)
    with frozen(build.member), quickly():
        result = algorithm.train()["evaluation"]
        assert (result["episodes_this_iter"], result[LEFT_OUT]) == (7, 1)
        os.kill(pid, signal.SIGSTOP)
        try:
            result = algorithm.evaluate()
        finally:
            os.kill(pid, signal.SIGCONT)
        assert (result["episodes_this_iter"], result[LEFT_OUT]) == (7, 2)
        algorithm.stop()


@pytest.mark.long
def test_a_busy_runner_is_not_left_out(build):
    def at_step(env):
        time.sleep(2 * attendance.SILENCE_S if env.config.worker_index == 2 else 0)

    algorithm = build(env=Count, env_config={"at_step": at_step}, train_batch_size=2)
    ask_all(algorithm.workers, lambda runner: None)
    assert algorithm.train()[LEFT_OUT] == 0


@pytest.mark.long
@pytest.mark.parametrize("name", ["PPO", "A3C", "ES"])
def test_dead_runners_are_left_out_until_none_is_left(build, name):
    algorithm = build(name, restart_failed_env_runners=False)
    ask_all(algorithm.workers, lambda runner: None)
    mobula.kill(algorithm.workers._actors[0])
    eventually(lambda: algorithm.train()[LEFT_OUT] == 1)
    mobula.kill(algorithm.workers._actors[1])
    with pytest.raises(ActorDiedError):
        eventually(lambda: not algorithm.train())


@pytest.mark.long
def test_hanging_environments_are_left_out_until_none_is_left(build, tmp_path):
    def at_step(env):
        if (tmp_path / "raise").exists():
            raise ZeroDivisionError
        time.sleep(60 if (tmp_path / str(env.config.worker_index)).exists() else 0)

    algorithm = build(env=Count, env_config={"at_step": at_step})
    ask_all(algorithm.workers, lambda runner: None)
    algorithm.config.sample_timeout_s = 2
    (tmp_path / "1").touch()
    assert algorithm.train()[LEFT_OUT] == 1
    (tmp_path / "raise").touch()
    with pytest.raises(ZeroDivisionError):
        algorithm.train()
    (tmp_path / "raise").rename(tmp_path / "2")
    with pytest.raises(TimeoutError, match="no runner has answered for 2 s"):
        algorithm.train()


def test_the_setting_is_validated_and_changes_no_result_while_it_is_off():
    assert LEFT_OUT not in small().build().train()
    assert small(ignore_worker_failures=True).build().train()[LEFT_OUT] == 0
    with pytest.raises(ValueError, match="ignore_env_runner_failures must be False or True"):
        small(ignore_env_runner_failures="yes").build()
    with pytest.raises(ValueError, match="tree_fan_out with ignore_env_runner_failures"):
        small("ES", ignore_env_runner_failures=True, tree_fan_out=2).build()
